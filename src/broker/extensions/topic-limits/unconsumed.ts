/** The unconsumed messages that the limits of a topic protect, and those that a deletion must report. */
import { limitsOf, type LimitedTopic } from '../../foundation/metadata/topic-limits.ts'
import { type ConsumerProgress, NO_GROUP } from '../../foundation/progress/consumer-progress.ts'
import type { Span } from '../../foundation/progress/subscription-matches.ts'
import type { Contents } from './contents.ts'
import { largestCounts, type Unconsumed } from './deletions.ts'

/** The groups whose unconsumed messages the topic's limits protect. */
export const protectedGroups = (progress: ConsumerProgress, topic: LimitedTopic): readonly string[] =>
  limitsOf(topic).backlogGroups ?? progress.readersOf(topic.topicName)

/** The counts for the entry that deletes `spans`. */
export async function countUnconsumed(
  { progress, contents }: { readonly progress: ConsumerProgress; readonly contents: Contents },
  topic: string,
  spans: readonly Span[],
): Promise<Unconsumed> {
  if (spans.length === 0) return []
  const counts = new Map<string, number>()
  const members = progress.membersOf(topic)
  for await (const { group, messages } of progress.backlogs(topic, { basis: 'reported', spans })) {
    if (group !== NO_GROUP || members.length === 0) counts.set(group, messages)
  }
  // A member that is not connected has reported nothing to this leader. Its group counts what the slowest one loses.
  const slowest = new Map<string, Map<number, number>>()
  const queueIds = new Set(spans.map(({ queueId }) => queueId))
  for (const { group, firstOf } of members.filter(({ isConnected }) => !isConnected)) {
    const firsts = slowest.getOrInsertComputed(group, () => new Map<number, number>())
    for (const queueId of queueIds) firsts.set(queueId, Math.min(firstOf(queueId), firsts.get(queueId) ?? Infinity))
  }
  for (const [group, firsts] of slowest) {
    const unread = spans.map(({ queueId, min, max }) => ({
      queueId,
      min: Math.max(min, firsts.get(queueId) ?? 0),
      max,
    }))
    const messages = contents.messagesIn(
      topic,
      unread.filter(({ min, max }) => min < max),
    )
    if (messages > (counts.get(group) ?? 0)) counts.set(group, messages)
  }
  return largestCounts(Array.from(counts, ([group, messages]) => [topic, group, messages] as const))
}
