/** Counts the stored messages that some consumer group has yet to read, and the dead letters. */
import { commandWord } from '../../../lib/command-word.ts'
import { collectPaced, workMeter } from '../../../lib/pacing.ts'
import { DLQ_TOPIC_PREFIX, isDlqTopic, isRetryTopic, isSystemGroup, SystemTopic } from '../../../message/topic-name.ts'
import { sumOf } from '../../foundation/common/budgets.ts'
import type { Remainder } from '../../foundation/api/feature.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import { forgetCommand, type IndependentMember } from '../../foundation/progress/consumer-kind.ts'
import { NO_GROUP } from '../../foundation/progress/consumer-progress.ts'
import type { DrainGuard } from './guard.ts'
import type { Successors } from './successors.ts'

export interface UnreadDeps extends Foundation {
  readonly drainGuard: DrainGuard
  readonly successors: Successors
}

/**
 * Whether applications expect to read the messages of the topic from this group, unlike traces or the stored copies of
 * replies.
 */
export function holdsClientMessages({ drainGuard, progress }: UnreadDeps, topic: string): boolean {
  return topic !== SystemTopic.transactionCheckMax && progress.expectsReaders(topic) && !drainGuard.movesItself(topic)
}

export const isBroadcasting = ({ clients }: UnreadDeps, group: string): boolean =>
  clients.consumerGroup(group)?.messageModel === 'BROADCASTING'

export async function unreadMessages(deps: UnreadDeps): Promise<Remainder[]> {
  const { store, progress, successors, clock } = deps
  const stored = await collectPaced(clock, [...store.topics()], (topic) =>
    holdsClientMessages(deps, topic) && countUnread(deps, topic) > 0 ? topic : undefined,
  )
  const ordinary = stored.filter((topic) => !isRetryTopic(topic) && !isDlqTopic(topic))
  // The other groups are asked too, because only they know a consumer group that is offline and has never read from
  // this group.
  const others = ordinary.length === 0 ? [] : successors.others('active', 'draining')
  const { found, unreachable } = await successors.ask(others, ordinary, true)
  const elsewhere = new Map(stored.map((topic) => [topic, new Set<string>()]))
  for (const { topic, groups } of [...found.values()].flat()) {
    for (const group of groups) if (!isSystemGroup(group)) elsewhere.get(topic)?.add(group)
  }

  const remains: Remainder[] = unreachable.map((name) => ({
    kind: 'unreachable groups',
    name,
    count: 1,
    remedy: `it may know consumer groups that have not read everything here: start ${name}, or remove it`,
  }))
  const spend = workMeter(clock)
  const readersOf = progress.allReaders()
  for (const [topic, known] of elsewhere) {
    const members = progress.membersOf(topic)
    for (const member of members) {
      // What this group knows of the members is more exact than what another one says of their group.
      known.delete(member.group)
      remains.push(unreadByMember(deps, topic, member))
      await spend(store.queueIds(topic).length)
    }
    const groups = [...new Set([...known, ...readersOf(topic)])].sort()
    if (isDlqTopic(topic)) remains.push(deadLetters(deps, topic))
    else if (groups.length + members.length === 0) remains.push(unconsumed(deps, topic))
    else {
      for (const group of groups) {
        remains.push(unreadBy(deps, topic, group))
        await spend(store.queueIds(topic).length)
      }
    }
    await spend()
  }
  const discarded = SystemTopic.transactionCheckMax
  remains.push({
    kind: 'abandoned transactions',
    name: discarded,
    count: countUnread(deps, discarded),
    remedy: 'their producers never answered a check: consume this topic, or remove the group with --force',
  })
  return remains
}

/**
 * The number of messages that have not been delivered to the consumer group. Delivered but unacknowledged messages are
 * left out, because each kind of consumer reports those itself.
 */
function countUnread({ store, progress }: UnreadDeps, topic: string, group = NO_GROUP): number {
  const basis = isDlqTopic(topic) ? 'replicated' : 'reported'
  return sumOf(store.queueIds(topic), (queueId) =>
    store.queue(topic, queueId).count(progress.nextOf({ topic, group, queueId }, basis), Infinity),
  )
}

function unreadBy(deps: UnreadDeps, topic: string, group: string): Remainder {
  const remedy = `start its consumers, or skip them: raftmq group reset ${commandWord(group)} -t ${commandWord(topic)} --to-last`
  return {
    kind: 'unread messages',
    name: `${topic} by ${group}`,
    count: countUnread(deps, topic, group),
    remedy: deps.clients.consumerGroup(group) === undefined ? remedy : undefined,
  }
}

function unreadByMember({ store }: UnreadDeps, topic: string, member: IndependentMember): Remainder {
  const { group, name, firstOf } = member
  const command = forgetCommand(topic, member)
  return {
    kind: 'unread messages',
    name: `${topic} by ${group} (${name})`,
    count: sumOf(store.queueIds(topic), (queueId) => {
      const queue = store.queue(topic, queueId)
      return queue.count(Math.min(firstOf(queueId), queue.max), Infinity)
    }),
    remedy: command && `start this member, or forget it: ${command}`,
  }
}

function unconsumed(deps: UnreadDeps, topic: string): Remainder {
  return {
    kind: 'unread messages',
    name: `${topic} (no consumer group)`,
    count: countUnread(deps, topic),
    remedy: 'consume them, wait until they expire, or delete the topic',
  }
}

function deadLetters(deps: UnreadDeps, topic: string): Remainder {
  const group = topic.slice(DLQ_TOPIC_PREFIX.length)
  return {
    kind: 'dead letters',
    name: group,
    count: countUnread(deps, topic),
    remedy: `redeliver them: raftmq dlq resend -g ${commandWord(group)}; or discard those of all broker groups: raftmq topic delete ${commandWord(topic)}`,
  }
}

/**
 * The durable subscriptions that no active broker group shares, and that the removal of this group would therefore end.
 * A subscription extends to another broker group when its topic is created there.
 */
export async function soleSubscriptions({ progress, successors }: UnreadDeps): Promise<Remainder[]> {
  const durable = [...progress.durableSubscriptions()]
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
