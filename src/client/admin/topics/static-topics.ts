/**
 * Static topics: a fixed number of queues, each of which can move between broker groups (docs/operations/scaling.md).
 */

import {
  type MoveProgress,
  type QueueMove,
  staticTopicContracts,
  type StaticTopicDescription,
  type StaticTopicUpdate,
} from '../../../domain/contracts/static-topics.ts'
import { errorMessage } from '../../../lib/errors.ts'
import { ResponseCode } from '../../../remoting/codes.ts'
import { clientErrors, responseCodeOf } from '../../core/errors.ts'
import { type BrokerGroup, leaderOf } from '../../core/topic-route.ts'
import { describeClusters } from '../base/cluster.ts'
import type { AdminConnection } from '../base/connection.ts'

/** One queue of a static topic. */
export interface StaticQueue {
  /** The queue's number within its topic. */
  readonly queueId: number
  /** The broker group that is its home. */
  readonly brokerName: string
  /** The broker group to which it is moving. */
  readonly movingTo?: string | undefined
}

/** A static topic and where its queues are. */
export interface StaticTopic {
  /** The topic name. */
  readonly topic: string
  /** Sorted by queue ID. */
  readonly queues: readonly StaticQueue[]
}

const MOVES_PER_REQUEST = 1_000

const withIds = ({ topic, queues }: StaticTopicDescription): StaticTopic => ({
  topic,
  queues: queues.map((queue, queueId) => ({ queueId, ...queue })),
})

/** The groups with a leader. The metadata group is first, because it has the latest view. */
async function groupsToAsk(connection: AdminConnection, cluster: string | undefined): Promise<BrokerGroup[]> {
  const registered = (await connection.brokersOf({ cluster })).filter((group) => leaderOf(group) !== undefined)
  const names = new Set(registered.map((group) => group.cluster))
  // A tenant may not describe the cluster, but any group serves its requests.
  const described = await describeClusters(connection, cluster).catch((error: unknown) => {
    if (responseCodeOf(error) !== ResponseCode.NO_PERMISSION) throw error
  })
  const clusters = described === undefined ? names : new Set(described.map(({ clusterName }) => clusterName))
  if (clusters.size > 1) {
    throw clientErrors.create(
      'CLIENT_OPTION',
      `the name servers know the clusters ${[...clusters].join(' and ')}; select one`,
    )
  }
  if (described === undefined) return registered
  const [first] = described
  if (first === undefined) throw clientErrors.create('CLIENT_NO_LEADER', 'no group of a RaftMQ cluster responds')
  const members = new Set(first.groups.flatMap(({ name, state }) => (state === 'removed' ? [] : name)))
  const rank = ({ brokerName }: BrokerGroup): number => Number(brokerName !== first.metadataGroup)
  return registered.filter(({ brokerName }) => members.has(brokerName)).sort((a, b) => rank(a) - rank(b))
}

async function groupToAsk(connection: AdminConnection, cluster: string | undefined): Promise<BrokerGroup> {
  const [group] = await groupsToAsk(connection, cluster)
  if (group === undefined) throw clientErrors.create('CLIENT_NO_LEADER', 'no broker group has a leader')
  return group
}

export async function updateStaticTopic(connection: AdminConnection, request: StaticTopicUpdate, cluster?: string) {
  const group = await groupToAsk(connection, cluster)
  return withIds(await connection.call(group, staticTopicContracts.updateStaticTopic, request))
}

/** Makes the checks of `updateStaticTopic`. */
export async function checkStaticTopic(connection: AdminConnection, request: StaticTopicUpdate, cluster?: string) {
  await connection.call(await groupToAsk(connection, cluster), staticTopicContracts.checkStaticTopic, request)
}

export async function listStaticTopics(
  connection: AdminConnection,
  { topic, cluster }: { readonly topic?: string | undefined; readonly cluster?: string | undefined },
): Promise<StaticTopic[]> {
  const group = await groupToAsk(connection, cluster)
  const topics: StaticTopic[] = []
  let after: string | undefined
  do {
    const page = await connection.call(group, staticTopicContracts.listStaticTopics, { topic, after })
    topics.push(...page.topics.map(withIds))
    after = page.next
  } while (after !== undefined)
  return topics
}

export async function moveQueues(
  connection: AdminConnection,
  moves: readonly QueueMove[],
  cluster?: string,
): Promise<void> {
  const group = await groupToAsk(connection, cluster)
  for (let at = 0; at < moves.length; at += MOVES_PER_REQUEST) {
    const part = moves
      .slice(at, at + MOVES_PER_REQUEST)
      .map(({ topic, queueId, brokerName }) => ({ topic, queueId, brokerName }))
    try {
      await connection.call(group, staticTopicContracts.moveQueues, { moves: part })
    } catch (error) {
      if (at === 0) throw error
      throw clientErrors.create(
        'CLIENT_REJECTED',
        `the first ${at} of ${moves.length} moves were started: ${errorMessage(error)}`,
        error,
      )
    }
  }
}

/** A group that does not respond is left out. */
export async function moveProgress(connection: AdminConnection, cluster?: string): Promise<MoveProgress[]> {
  const ask = (group: BrokerGroup) => connection.call(group, staticTopicContracts.listQueueMoves, {})
  const results = await Promise.allSettled((await groupsToAsk(connection, cluster)).map(ask))
  return results.flatMap((result) => (result.status === 'fulfilled' ? result.value : []))
}

/**
 * The moves after which any two of the groups `active` differ by at most one queue, in each topic and in total. A queue
 * that is already moving counts as having arrived.
 */
export function planRebalance(topics: readonly StaticTopic[], active: readonly string[]): QueueMove[] {
  if (active.length === 0) return []
  const totals = new Map(active.map((name) => [name, 0]))
  const total = (name: string): number => totals.get(name) ?? 0
  const layouts = topics.map(({ topic, queues }) => {
    const byGroup = new Map(active.map((name): [string, StaticQueue[]] => [name, []]))
    const homeless: StaticQueue[] = []
    for (const queue of queues) (byGroup.get(queue.movingTo ?? queue.brokerName) ?? homeless).push(queue)
    for (const [name, own] of byGroup) totals.set(name, total(name) + own.length)
    return { topic, homeless, of: (name: string): StaticQueue[] => byGroup.get(name) ?? [] }
  })
  const extremes = (size: (name: string) => number): readonly [fewest: string, most: string] => {
    const sorted = active.toSorted((a, b) => size(a) - size(b) || total(a) - total(b))
    return [sorted[0] ?? '', sorted.at(-1) ?? '']
  }
  const move = ({ of, homeless }: (typeof layouts)[number], from: string | undefined, to: string): void => {
    of(to).push(...(from === undefined ? homeless : of(from)).splice(-1))
    if (from !== undefined) totals.set(from, total(from) - 1)
    totals.set(to, total(to) + 1)
  }
  for (const layout of layouts) {
    for (;;) {
      const [fewest, most] = extremes((name) => layout.of(name).length)
      if (layout.homeless.length > 0) move(layout, undefined, fewest)
      else if (layout.of(most).length - layout.of(fewest).length > 1) move(layout, most, fewest)
      else break
    }
  }
  // The search continues where it stopped, so that many topics of one queue do not make it quadratic.
  for (let at = 0, [fewest, most] = extremes(total); total(most) - total(fewest) > 1; at = (at + 1) % layouts.length) {
    const layout = layouts[at]
    if (layout === undefined || layout.of(most).length <= layout.of(fewest).length) continue
    move(layout, most, fewest)
    ;[fewest, most] = extremes(total)
  }
  return layouts.flatMap(({ topic, of }) =>
    active
      .flatMap((brokerName) =>
        of(brokerName).flatMap((queue) =>
          (queue.movingTo ?? queue.brokerName) === brokerName ? [] : { topic, queueId: queue.queueId, brokerName },
        ),
      )
      .sort((a, b) => a.queueId - b.queueId),
  )
}
