/**
 * Compares the broker groups and name servers that should exist with those that respond (docs/operations/scaling.md).
 */
import { clusterContracts } from '../../domain/contracts/cluster.ts'
import { sleep, withKeepAlive } from '../../lib/clock.ts'
import { errorMessage } from '../../lib/errors.ts'
import { groupViews } from '../../net/status/group-view.ts'
import { ResponseCode } from '../../remoting/codes.ts'
import { responseCodeOf } from '../core/errors.ts'
import { compareText } from '../core/message-queue.ts'
import { type BrokerGroup, leaderOf } from '../core/topic-route.ts'
import { askAnyNode, type ClusterDescription, clustersOf, type NodeView, viewOf } from './base/cluster.ts'
import type { AdminConnection } from './base/connection.ts'
import { problemsOf } from './health-problems.ts'
import { unreachableLeaderOf } from './leader-reach.ts'
import { listingAt, listingsOf, registeredIn } from './listings.ts'
import { LEADER_ID } from '../../domain/rocketmq-constants.ts'
import type { GroupHealth, ClusterHealth } from './health-report.ts'
import type { NodeWithStatus } from './base/node-statuses.ts'

const { describeHealth } = clusterContracts

/** A change normally reaches all groups within milliseconds. */
const PROPAGATION_MS = 1_000

/** A registered group, and what it has answered. */
interface Answer {
  readonly group: BrokerGroup
  readonly view?: NodeView
  readonly error?: unknown
}

/** Never rejects because of an outage. `leaderless` names the groups whose registered leader is known not to lead. */
export async function clusterHealth(
  connection: AdminConnection,
  leaderless: readonly string[] = [],
): Promise<ClusterHealth> {
  const listings = await listingsOf(connection)
  const answers = await Promise.all(registeredIn(listings).map((group) => ask(connection, group)))
  const clusters = clustersOf(answers.flatMap(({ view }) => view ?? []))
  const stale = await staleGroups(connection, clusters, answers)
  const groups = await Promise.all(
    groupsOf(clusters, answers, { leaderless, stale }).map(async (group) => {
      const registered = answers.find((answer) => answer.group.brokerName === group.name)?.group
      const isDown = group.status === 'missing' || group.status === 'leaderless'
      const unreachableLeader =
        registered && isDown ? await unreachableLeaderOf(connection.options, registered) : undefined
      return unreachableLeader === undefined ? group : { ...group, status: 'unreachable' as const, unreachableLeader }
    }),
  )
  const namesOf = groups.flatMap(({ name, status }) => (status === 'missing' || status === 'leaderless' ? name : []))
  const details = await Promise.all(
    clusters.map(async ({ clusterId, version, groups: members }) => {
      const source = answers.find(({ view }) => view?.clusterId === clusterId && view.version === version)
      const request = { namesOf: namesOf.filter((name) => members.some((member) => member.name === name)) }
      const health =
        source && (await askAnyNode(connection, source.group, describeHealth, request).catch(() => undefined))
      return { nameServers: health?.nameServers ?? [], topics: members.length > 1 ? (health?.topics ?? []) : [] }
    }),
  )
  const topics = new Map(details.flatMap((detail) => detail.topics.map((row) => [row.brokerName, row])))
  // Brokers may reach a name server at an address that the caller cannot use.
  const reached = new Set(
    details.flatMap(({ nameServers }) => nameServers.flatMap((one) => (one.isReachable ? one.address : []))),
  )
  const given = new Set(listings.map(({ address }) => canonical(address)))
  const others = await Promise.all(
    [...new Set(clusters.flatMap(({ nameServers }) => nameServers))]
      .filter((address) => !given.has(canonical(address)))
      .map(async (address) => (reached.has(address) ? { address, error: undefined } : listingAt(connection, address))),
  )
  const observed = {
    groups: groups.map((group) => ({
      ...group,
      topicCount: topics.get(group.name)?.count,
      topics: topics.get(group.name)?.names ?? [],
    })),
    nameServers: [...listings, ...others].map(({ address, error }) => ({ address, error })),
  }
  return { ...observed, problems: problemsOf(observed) }
}

/**
 * The groups that have no leader, or whose node with brokerId 0 does not respond, so that routes do not lead to one.
 * If that node rejects the request, nothing is known, and its group is not counted.
 */
export function leaderlessIn(readings: readonly NodeWithStatus[]): string[] {
  return [...groupViews(readings)].flatMap(([name, { nodes, leader }]) => {
    const routed = nodes.find(({ brokerId }) => brokerId === LEADER_ID)
    const isLed = routed?.status === undefined ? routed?.responseCode !== undefined : leader !== undefined
    return isLed ? [] : name
  })
}

const canonical = (address: string): string => address.replace(/^localhost:/, '127.0.0.1:')

function ask(connection: AdminConnection, group: BrokerGroup): Promise<Answer> {
  return viewOf(connection, group).then(
    (view) => ({ group, view }),
    (error: unknown) => ({ group, error }),
  )
}

async function staleGroups(
  connection: AdminConnection,
  clusters: readonly ClusterDescription[],
  answers: readonly Answer[],
): Promise<string[]> {
  const behind = answers.flatMap(({ group, view }) => {
    const cluster = clusters.find(({ clusterId }) => clusterId === view?.clusterId)
    const member = cluster?.groups.find(({ name }) => name === group.brokerName)
    return cluster === undefined || member?.isCurrent !== false || member.state === 'joining' ? [] : { group, cluster }
  })
  if (behind.length === 0) return []
  const { clock } = connection.options
  await withKeepAlive(clock, () => sleep(clock, PROPAGATION_MS))
  const names = behind.map(async ({ group, cluster }) => {
    const { view } = await ask(connection, group)
    return view !== undefined && (view.epoch - cluster.epoch || view.version - cluster.version) < 0
      ? group.brokerName
      : []
  })
  return (await Promise.all(names)).flat()
}

function groupsOf(
  clusters: readonly ClusterDescription[],
  answers: readonly Answer[],
  { leaderless, stale }: { readonly leaderless: readonly string[]; readonly stale: readonly string[] },
): Omit<GroupHealth, 'topics' | 'topicCount'>[] {
  const answerOf = new Map(answers.map((answer) => [answer.group.brokerName, answer]))
  const names = new Set([...answerOf.keys(), ...clusters.flatMap(({ groups }) => groups.map(({ name }) => name))])
  return [...names].sort(compareText).map((name) => {
    const answer = answerOf.get(name)
    const view = answer?.view
    const listing = clusters.filter(({ groups }) => groups.some((group) => group.name === name))
    const own = listing.find(({ clusterId }) => clusterId === view?.clusterId) ?? listing[0]
    const member = own?.groups.find((group) => group.name === name)
    // Of the clusters with one name, the largest is listed first.
    const main = clusters.find(({ clusterName }) => clusterName === own?.clusterName)
    return {
      name,
      cluster: own?.clusterName ?? answer?.group.cluster ?? '',
      state: member?.state ?? (view === undefined ? undefined : 'joining'),
      status: statusOf(answer, leaderless.includes(name)),
      isMetadataGroup: own?.metadataGroup === name,
      isStale: stale.includes(name),
      separateFrom: main === own ? undefined : main?.metadataGroup,
      reason:
        view?.problem ??
        (responseCodeOf(answer?.error) === ResponseCode.NO_PERMISSION ? errorMessage(answer?.error) : undefined),
      members: member?.members ?? [],
    }
  })
}

function statusOf(answer: Answer | undefined, isLeaderless: boolean): GroupHealth['status'] {
  // A stock broker responds that it does not support the request.
  const responseCode = responseCodeOf(answer?.error)
  if (answer === undefined || (answer.view === undefined && responseCode === undefined)) return 'missing'
  if (responseCode === ResponseCode.NO_PERMISSION) return 'denied'
  return isLeaderless || leaderOf(answer.group) === undefined ? 'leaderless' : 'available'
}
