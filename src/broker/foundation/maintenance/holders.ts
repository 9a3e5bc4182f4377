/** Names who holds the space of the log, and the command that releases it. */
import type { Holder } from '../../../domain/contracts/retention.ts'
import { commandWord } from '../../../lib/command-word.ts'
import { workMeter } from '../../../lib/pacing.ts'
import type { Base } from '../base/base.ts'
import { NO_GROUP, READ_UNITS } from '../progress/consumer-progress.ts'
import { HeldQueue, type Hold } from '../progress/queue-holds.ts'
import type { Clients } from '../sessions/clients.ts'
import type { RewrittenSize } from './log-holds.ts'

export interface HoldersDeps extends Base {
  readonly clients: Clients
}

/** The largest first. Several holders can hold the same messages. */
export async function holdersOf(
  deps: HoldersDeps,
  { queues, rewritten }: { readonly queues: readonly HeldQueue[]; readonly rewritten: readonly RewrittenSize[] },
  sizeOf: (some: readonly HeldQueue[]) => Promise<number>,
): Promise<Holder[]> {
  const spend = workMeter(deps.clock)
  const byHolder = new Map<string, { readonly hold: Hold; readonly parts: HeldQueue[] }>()
  for (const hold of queues.flatMap(({ holds }) => holds)) {
    const key = `${hold.topic}@${hold.group}@${hold.reason}@${hold.release === undefined}`
    const entry = byHolder.getOrInsertComputed(key, () => ({ hold, parts: [] }))
    entry.parts.push(new HeldQueue(hold, [hold]))
    await spend(2)
  }
  // A popped or protected message is unconsumed too. The group is listed once, with the reason that holds most.
  const largest = new Map<string, Holder>()
  for (const { hold, parts } of byHolder.values()) {
    const { topic, group, reason } = hold
    const bytes = await sizeOf(parts)
    if (bytes > (largest.get(`${topic}@${group}`)?.bytes ?? 0)) {
      largest.set(`${topic}@${group}`, { topic, group, reason, bytes, release: releaseOf(deps, hold) })
    }
    await spend(READ_UNITS * parts.length)
  }
  const ofTopics = rewritten.map((size) => ({
    ...size,
    group: NO_GROUP,
    release: `raftmq topic delete ${commandWord(size.topic)}`,
  }))
  return [...ofTopics, ...largest.values()].sort((a, b) => b.bytes - a.bytes)
}

/** The CLI command that releases a hold. None of these commands stores a message, so all work on a full disk. */
function releaseOf({ offsets, clients, identity }: HoldersDeps, hold: Hold): string {
  const { topic, group, queueId, reason, filter, release } = hold
  if (release !== undefined) return `${release} --broker ${identity.brokerName}`
  if (reason === 'outbox') return ''
  // A reset leaves popped messages invisible.
  if (reason === 'popped') return `raftmq group delete ${commandWord(group)}`
  // A purge also takes the messages from other groups, so it is suggested only where a reset would not help. A reader
  // with a filter, such as the MQTT sessions, does not keep its positions in its offsets for this topic. For a
  // broadcasting group, a reset would create offsets that nobody advances.
  const usesOffsets =
    offsets.get(topic, group, queueId) !== undefined || clients.consumerGroup(group)?.messageModel === 'CLUSTERING'
  return filter === undefined && usesOffsets
    ? `raftmq group reset ${commandWord(group)} --topic ${commandWord(topic)} --to-last`
    : `raftmq topic purge ${commandWord(topic)} --all --broker ${identity.brokerName}`
}
