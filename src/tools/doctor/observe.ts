/**
 * Collects what `raftmq doctor` needs to know about a cluster. It only reads, and a failed request is an observation.
 */
import { Admin } from '../../client/admin/admin.ts'
import { clusterHealth, leaderlessIn } from '../../client/admin/cluster-health.ts'
import { readConfig } from '../../client/admin/base/config-text.ts'
import { AdminConnection } from '../../client/admin/base/connection.ts'
import type { HealthProblem } from '../../client/admin/health-report.ts'
import { MirrorAdmin, type MirrorListing } from '../../client/admin/migration/mirrors.ts'
import { NameServers } from '../../client/admin/base/name-servers.ts'
import { type NodeWithStatus, readNodes, readStatus } from '../../client/admin/base/node-statuses.ts'
import { moveProgress } from '../../client/admin/topics/static-topics.ts'
import { succeeded } from '../../client/core/broker-client.ts'
import type { ClientOptions } from '../../client/core/options.ts'
import { retentionContracts } from '../../domain/contracts/retention.ts'
import type { MoveProgress } from '../../domain/contracts/static-topics.ts'
import type { Clock } from '../../lib/clock.ts'
import { errorMessage } from '../../lib/errors.ts'
import { leadersAmong } from '../../net/status/group-view.ts'
import type { NamesrvReport } from '../../remoting/bodies/namesrv.ts'
import { RequestCode } from '../../remoting/codes.ts'
import { diagnosesIn } from '../../client/admin/consumer-groups/group-diagnoses.ts'
import { type ClockOffset, clockOffsetOf } from '../faults/clock-offset.ts'
import { type IdleGroups, observeIdleGroups } from './idle-groups.ts'
import type { ObservedRetention } from './retention.ts'
import type { ObservedDiagnoses } from './consumer-groups.ts'

interface ObservedServer {
  readonly address: string
  /** Undefined if the server did not return its configuration. */
  readonly config: ReadonlyMap<string, string> | undefined
  /** Whether it answered an administrative request that had no credentials. */
  readonly isOpen: boolean
}

export interface ObservedNamesrv extends ObservedServer {
  /** Why it could not be queried. */
  readonly error: string | undefined
  /** The number of registered nodes by broker group. */
  readonly groups: ReadonlyMap<string, number>
  readonly rejected: NamesrvReport['rejected']
  readonly tls?: NamesrvReport['tls']
}

export interface ObservedNode extends NodeWithStatus, ObservedServer {
  readonly clockOffset: ClockOffset | undefined
  /** The broker group that answers at the node's `stableAddress`; undefined if none does. */
  readonly stableAddressGroup?: string | undefined
}

export interface Observation {
  readonly nowMs: number
  readonly namesrvs: readonly ObservedNamesrv[]
  readonly nodes: readonly ObservedNode[]
  readonly problems: readonly HealthProblem[]
  readonly moves: readonly MoveProgress[]
  readonly retention?: readonly ObservedRetention[]
  readonly diagnoses?: readonly ObservedDiagnoses[]
  readonly idle?: readonly IdleGroups[]
  readonly mirrors?: MirrorListing['mirrors'] | undefined
}

/** A node that lacks CPU time can take longer than the client's default to respond. */
const REQUEST_TIMEOUT_MS = 10_000
/** The report may read a record of every queue in which a consumer group is behind. */
const REPORT_TIMEOUT_MS = 30_000

type Options = ClientOptions & { readonly clock: Clock }

const nodeCount = ({ groups }: ObservedNamesrv): number => groups.values().reduce((sum, count) => sum + count, 0)

export async function observe(given: Options): Promise<Observation> {
  const options = { requestTimeoutMs: REQUEST_TIMEOUT_MS, ...given }
  using connection = new AdminConnection(options)
  const nowMs = options.clock.nowMs()
  using anonymous = new AdminConnection({ namesrv: options.namesrv, clock: options.clock, tls: options.tls })
  const inspect = async (address: string, code: number): Promise<ObservedServer> => {
    const [config, open] = await Promise.all([configOf(connection, address, code), configOf(anonymous, address, code)])
    return { address, config, isOpen: open !== undefined }
  }
  const namesrvs = await Promise.all(
    connection.options.namesrv.map(async (address) => {
      const [server, routes] = await Promise.all([
        inspect(address, RequestCode.GET_NAMESRV_CONFIG),
        observeRoutes({ ...options, namesrv: address }),
      ])
      return { ...server, ...routes }
    }),
  )
  const [fullest] = namesrvs.filter((namesrv) => nodeCount(namesrv) > 0).toSorted((a, b) => nodeCount(b) - nodeCount(a))
  if (fullest === undefined) return { nowMs, namesrvs, nodes: [], problems: [], moves: [] }
  using admin = new Admin({ ...options, namesrv: fullest.address })
  const observeNode = async (node: NodeWithStatus): Promise<ObservedNode> => {
    if (node.status === undefined) return { ...node, config: undefined, isOpen: false, clockOffset: undefined }
    const server = await inspect(node.address, RequestCode.GET_BROKER_CONFIG)
    const stableAddress = server.config?.get('stableAddress') ?? ''
    const balanced =
      stableAddress === '' ? undefined : await configOf(connection, stableAddress, RequestCode.GET_BROKER_CONFIG)
    return {
      ...node,
      ...server,
      stableAddressGroup: balanced?.get('brokerName'),
      clockOffset: await clockOffset(admin, node.address, options.clock),
    }
  }
  const nodes = await Promise.all((await readNodes(admin)).map(observeNode))
  const clusters = [...new Set(nodes.map(({ cluster }) => cluster))]
  const [{ problems, groups }, ...moves] = await Promise.all([
    clusterHealth(connection, leaderlessIn(nodes)),
    ...clusters.map((cluster) => moveProgress(connection, cluster).catch(() => [])),
  ])
  const [retention, diagnoses, idle] = await Promise.all([
    observeRetention(connection, nodes),
    observeGroups(connection, nodes),
    observeIdleGroups(connection, groups),
  ])
  const listing = await new MirrorAdmin(connection).list().catch(() => undefined)
  return {
    nowMs,
    namesrvs,
    nodes,
    problems,
    retention,
    diagnoses,
    idle,
    mirrors: listing?.mirrors,
    moves: moves.flat(),
  }
}

/** Only the leaders of RaftMQ groups that have reported their status are asked. Other checks report the rest. */
const leadersOf = (nodes: readonly NodeWithStatus[]): NodeWithStatus[] =>
  leadersAmong(nodes).filter(({ status }) => !status.isStock)

function observeGroups(connection: AdminConnection, nodes: readonly NodeWithStatus[]): Promise<ObservedDiagnoses[]> {
  const reportOf = async (broker: string): Promise<ObservedDiagnoses['report']> =>
    diagnosesIn(connection, await connection.brokerOf(broker), {})
  return Promise.all(
    leadersOf(nodes).map(async ({ brokerName: broker }) => ({
      broker,
      report: await reportOf(broker).catch(errorMessage),
    })),
  )
}

function observeRetention(connection: AdminConnection, nodes: readonly NodeWithStatus[]): Promise<ObservedRetention[]> {
  const reportOf = (broker: string) =>
    connection.call(broker, retentionContracts.getRetentionReport, {}, { timeoutMs: REPORT_TIMEOUT_MS })
  return Promise.all(
    leadersOf(nodes).map(async ({ brokerName: broker }) => ({
      broker,
      report: await reportOf(broker).catch(errorMessage),
    })),
  )
}

function configOf({ invoke }: AdminConnection, address: string, code: number): Promise<ObservedServer['config']> {
  return invoke(address, { code })
    .then((response) => readConfig(succeeded(response).body))
    .catch(() => undefined)
}

async function observeRoutes(options: Options): Promise<Omit<ObservedNamesrv, keyof ObservedServer>> {
  using connection = new AdminConnection(options)
  try {
    const [brokers, { rejected, tls }] = await Promise.all([connection.brokers(), new NameServers(connection).report()])
    const groups = new Map(brokers.map(({ brokerName, addresses }) => [brokerName, addresses.size]))
    return { error: undefined, groups, rejected, tls }
  } catch (error) {
    return { error: errorMessage(error), groups: new Map(), rejected: [] }
  }
}

async function clockOffset(admin: Admin, address: string, clock: Clock): Promise<ClockOffset | undefined> {
  const sentMs = clock.nowMs()
  const status = await readStatus(admin, address).catch(() => undefined)
  return clockOffsetOf(status?.nowMs, sentMs, clock.nowMs())
}
