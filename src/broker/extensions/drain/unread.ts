/** Counts the stored messages that some consumer group has yet to read, and the dead letters. */
import type { Clock } from '../../../lib/clock.ts'
import { collectPaced, workMeter } from '../../../lib/pacing.ts'
import {
  DLQ_TOPIC_PREFIX,
  isDlqTopic,
  isRetryTopic,
  isSystemGroup,
  isSystemTopic,
  replyTopic,
  RETRY_TOPIC_PREFIX,
  SystemTopic,
} from '../../../message/topic-name.ts'
import type { MessageStore } from '../../../store/index.ts'
import type { Remainder } from '../../foundation/api/feature.ts'
import type { PullOffsets } from '../../messaging/consume/pull-offsets.ts'
import { popRetryReaders, type RetryTables } from '../../messaging/consume/retry-topics.ts'
import type { DestinationsTable } from '../jms/destinations-table.ts'
import type { ConsumerOffsets } from '../../foundation/metadata/consumer-offsets.ts'
import type { Clients } from '../../foundation/sessions/clients.ts'
import type { DrainGuard } from './guard.ts'
import type { Successors } from './successors.ts'

export interface UnreadDeps extends RetryTables {
  readonly drainGuard: DrainGuard
  readonly successors: Successors
  readonly store: Pick<MessageStore, 'topics' | 'queueIds' | 'queueBounds'>
  readonly offsets: Pick<ConsumerOffsets, 'get' | 'groupsOfTopic'>
  readonly pullOffsets: Pick<PullOffsets, 'get'>
  readonly jmsTable: Pick<DestinationsTable, 'backlogs' | 'subscriptions'>
  readonly clients: Pick<Clients, 'consumerGroups' | 'consumerGroup'>
  readonly identity: { readonly clusterName: string }
  readonly options: { readonly msgTraceTopicName: string }
  readonly clock: Clock
}

/** Whether applications expect to read the messages of the topic from this group, unlike traces or the stored copies of replies. */
export function holdsClientMessages({ drainGuard, identity, options }: UnreadDeps, topic: string): boolean {
  if (isSystemTopic(topic) || drainGuard.movesItself(topic)) return false
  return topic !== replyTopic(identity.clusterName) && topic !== options.msgTraceTopicName
}

export const isBroadcasting = ({ clients }: UnreadDeps, group: string): boolean =>
  clients.consumerGroup(group)?.messageModel === 'BROADCASTING'

export async function unreadMessages(deps: UnreadDeps): Promise<Remainder[]> {
  const { store, offsets, successors, clock } = deps
  const stored = await collectPaced(clock, [...store.topics()], (topic) =>
    holdsClientMessages(deps, topic) && countAfter(deps, topic, () => 0) > 0 ? topic : undefined,
  )
  const ordinary = stored.filter((topic) => !isRetryTopic(topic) && !isDlqTopic(topic))
  // A consumer group that is offline, and has never read from this group, is known only to the others.
  const others = ordinary.length === 0 ? [] : successors.others('active', 'draining')
  const { found, unreachable } = await successors.ask(others, ordinary, true)
  const readers = new Map(stored.map((topic) => [topic, localReaders(deps, topic)]))
  for (const { topic, groups } of [...found.values()].flat()) for (const group of groups) readers.get(topic)?.add(group)
  for (const group of deps.clients.consumerGroups())
    for (const topic of deps.clients.consumerGroup(group)?.subscriptions.keys() ?? []) readers.get(topic)?.add(group)

  const remains: Remainder[] = unreachable.map((name) => ({
    kind: 'unreachable groups',
    name,
    count: 1,
    remedy: `it may know consumer groups that have not read everything here: start ${name}, or remove it`,
  }))
  const spend = workMeter(clock)
  for (const [topic, all] of readers) {
    const groups = [...all].filter((group) => !isSystemGroup(group)).sort()
    if (isDlqTopic(topic)) remains.push(deadLetters(deps, topic, groups))
    else if (groups.length === 0) remains.push(unconsumed(deps, topic))
    else {
      for (const group of groups) {
        remains.push(unreadBy(deps, topic, group))
        await spend(store.queueIds(topic).length)
      }
    }
    await spend()
  }
  const discarded = SystemTopic.transactionCheckMax
  const next = (queueId: number): number =>
    Math.max(0, ...offsets.groupsOfTopic(discarded).map((group) => offsets.get(discarded, group, queueId) ?? 0))
  remains.push({
    kind: 'abandoned transactions',
    name: discarded,
    count: countAfter(deps, discarded, next),
    remedy: 'their producers never answered a check: consume this topic, or remove the group with --force',
  })
  return remains
}

function localReaders(deps: UnreadDeps, topic: string): Set<string> {
  const readers = new Set(deps.offsets.groupsOfTopic(topic))
  if (!isRetryTopic(topic)) return readers
  for (const { group } of popRetryReaders(deps, topic)) readers.add(group)
  const owner = topic.slice(RETRY_TOPIC_PREFIX.length)
  return deps.groups.has(owner) ? readers.add(owner) : readers
}

/** The messages of the topic from `next` on, in all of its queues. */
function countAfter({ store }: UnreadDeps, topic: string, next: (queueId: number) => number): number {
  let count = 0
  for (const queueId of store.queueIds(topic)) {
    const { min, max } = store.queueBounds(topic, queueId) ?? { min: 0, max: 0 }
    count += Math.max(0, max - Math.max(min, next(queueId)))
  }
  return count
}

function unreadBy(deps: UnreadDeps, topic: string, group: string): Remainder {
  const { offsets, pullOffsets, jmsTable, clients } = deps
  // Broadcasting consumers keep their offsets to themselves. JMS counts the messages before `next` as unacknowledged.
  const next = (queueId: number): number =>
    (isBroadcasting(deps, group) ? pullOffsets.get(topic, group, queueId) : undefined) ??
    jmsTable.backlogs.get({ topic, group, queueId })?.next ??
    offsets.get(topic, group, queueId) ??
    0
  const remedy = `start its consumers, or skip them: raftmq group reset ${group} -t ${topic} --to last`
  return {
    kind: 'unread messages',
    name: `${topic} by ${group}`,
    count: countAfter(deps, topic, next),
    remedy: clients.consumerGroup(group) === undefined ? remedy : undefined,
  }
}

function unconsumed(deps: UnreadDeps, topic: string): Remainder {
  return {
    kind: 'unread messages',
    name: `${topic} (no consumer group)`,
    count: countAfter(deps, topic, () => 0),
    remedy: 'consume them, wait until they expire, or delete the topic',
  }
}

/** `raftmq dlq resend` records its progress as the offsets of a group, so a letter is handled once any group has passed it. */
function deadLetters(deps: UnreadDeps, topic: string, groups: readonly string[]): Remainder {
  const group = topic.slice(DLQ_TOPIC_PREFIX.length)
  const next = (queueId: number): number =>
    Math.max(0, ...groups.map((one) => deps.offsets.get(topic, one, queueId) ?? 0))
  return {
    kind: 'dead letters',
    name: group,
    count: countAfter(deps, topic, next),
    remedy: `redeliver them: raftmq dlq resend -g ${group}; or discard those of all broker groups: raftmq topic delete ${topic}`,
  }
}

/** A durable JMS subscription extends to a group when its topic is created there. Otherwise it would end with this group. */
export async function soleSubscriptions({ jmsTable, successors, clock }: UnreadDeps): Promise<Remainder[]> {
  const durable = await collectPaced(clock, [...jmsTable.subscriptions.entries()], ([group, { kind, topic }]) =>
    kind === 'durable' ? { group, topic } : undefined,
  )
  if (durable.length === 0) return []
  const { found } = await successors.ask(
    successors.others('active'),
    [...new Set(durable.map(({ topic }) => topic))],
    true,
  )
  const elsewhere = new Set([...found.values()].flat().flatMap(({ groups }) => groups))
  return durable
    .filter(({ group }) => !elsewhere.has(group))
    .map(({ group, topic }) => ({
      kind: 'durable subscriptions',
      name: `${topic} by ${group}`,
      count: 1,
      remedy: `create ${topic} in an active group, or delete the consumer group`,
    }))
}
