/**
 * Client-side rebalancing: fetches the group's members and computes this consumer's queues for a topic (RocketMQ
 * RebalanceImpl.rebalanceByTopic).
 */
import { consumerIds, type InvokeOptions } from '../core/broker-client.ts'
import type { ClientCore } from '../core/client-core.ts'
import { noRoute } from '../core/errors.ts'
import type { GroupShares } from '../core/group-shares.ts'
import { queueKey, type MessageQueue } from '../core/message-queue.ts'
import { consumedQueues, type TopicRoute } from '../core/topic-route.ts'
import { allocateQueuesBy } from './allocate-queues.ts'
import type { ResolvedGroupOptions } from './group-options.ts'

export interface Assignment {
  /** Queues to pull. */
  readonly queues: readonly MessageQueue[]
  /** Queues to pop, if the broker assigns any. A queueId of -1 means all queues of that broker. */
  readonly popped?: readonly MessageQueue[]
  /** Whether other consumers share the topic, in which case a queue may have had another owner. */
  readonly isShared: boolean
  /** The keys of the queues that another member has passed to this one, after its last commit. */
  readonly passed?: ReadonlySet<string>
}

/** Member lists cached for one rebalance round, by broker name. Undefined marks a broker that did not respond. */
type MemberLists = Map<string, readonly string[] | undefined>

export type Shares = Pick<GroupShares, 'isMixed' | 'subscribersOf' | 'holderOf'>

/** What the topics of one rebalance round share. */
export interface Round {
  readonly memberLists: MemberLists
  /** Updates the shares once. Call it after fetching the members, so that the shares are not older. */
  shares(): Promise<Shares>
}

/**
 * Returns this consumer's queues for `topic`, or undefined to keep the current assignment because it cannot be computed
 * now.
 * @throws `CLIENT_NO_ROUTE` or a request error.
 */
export async function assignmentOf(
  core: ClientCore,
  options: ResolvedGroupOptions,
  topic: string,
  round: Round,
): Promise<Assignment | undefined> {
  const { log, group, namespace, model, allocate } = options
  const route = await core.routes.find(topic)
  if (route === undefined) throw noRoute(topic)
  if (model === 'broadcast') return { queues: consumedQueues(route), isShared: false }
  const members = await clientIdsOf(core, options, route, round.memberLists)
  if (members === undefined) return undefined
  const clientIds = (await round.shares()).subscribersOf(topic) ?? members
  if (!clientIds.includes(core.clientId)) {
    // This consumer is not registered with the broker. Keep the current queues rather than stop consuming.
    log.debug({ topic, group }, 'consumer is missing from the member list; resending heartbeats')
    core.heartbeatAll()
    return undefined
  }
  // Custom strategies see topic names without the namespace prefix.
  const unprefixed = consumedQueues(route).map((queue) => namespace.unwrapQueue(queue))
  const queues = allocateQueuesBy(allocate)({ clientId: core.clientId, queues: unprefixed, clientIds })
  return { queues: queues.map((queue) => namespace.wrapQueue(queue)), isShared: members.length > 1 }
}

/** A queue that was passed to a member stays with it, whatever the strategy says. */
export function withPassedQueues(core: ClientCore, shares: Shares, topic: string, assignment: Assignment): Assignment {
  const route = core.routes.get(topic)
  if (!shares.isMixed || route === undefined) return assignment
  const passed = consumedQueues(route).filter((queue) => shares.holderOf(queue) === core.clientId)
  const kept = assignment.queues.filter((queue) => shares.holderOf(queue) === undefined)
  return { ...assignment, queues: [...kept, ...passed], passed: new Set(passed.map(queueKey)) }
}

/**
 * Fetches the member list from any broker, since every member sends heartbeats to all of them. An unresponsive broker
 * is tried once per round rather than once per topic. Returns undefined if all brokers have already failed.
 */
async function clientIdsOf(
  core: ClientCore,
  { group, requestTimeoutMs, random }: ResolvedGroupOptions,
  { topic, brokers }: TopicRoute,
  memberLists: MemberLists,
): Promise<readonly string[] | undefined> {
  const names = [...brokers.keys()]
  for (const name of names) if (memberLists.get(name) !== undefined) return memberLists.get(name)
  const first = random.integer(0, names.length - 1)
  let failure: unknown
  for (const brokerName of [...names.slice(first), ...names.slice(0, first)]) {
    if (memberLists.has(brokerName)) continue
    memberLists.set(brokerName, undefined)
    const call = (address: string, limits: InvokeOptions): Promise<string[]> =>
      consumerIds(core.invoke, address, group, limits)
    try {
      const limits = { timeoutMs: requestTimeoutMs, signal: core.closing, isRead: true }
      const clientIds = await core.callLeader({ topic, brokerName }, call, limits)
      memberLists.set(brokerName, clientIds)
      return clientIds
    } catch (error) {
      failure = error
    }
  }
  if (failure !== undefined) throw failure
  return undefined
}
