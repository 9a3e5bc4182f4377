/** The unconsumed messages that the limits of a topic protect, and those that a deletion must report. */
import { limitsOf, type LimitedTopic } from '../../foundation/metadata/topic-limits.ts'
import type { ConsumerProgress } from '../../foundation/progress/consumer-progress.ts'
import type { Span } from '../../foundation/progress/subscription-matches.ts'
import { largestCounts, type Unconsumed } from './deletions.ts'

/** The groups whose unconsumed messages the topic's limits protect. */
export const protectedGroups = (progress: ConsumerProgress, topic: LimitedTopic): readonly string[] =>
  limitsOf(topic).backlogGroups ?? progress.readersOf(topic.topicName)

/** The counts for the entry that deletes `spans`. */
export async function countUnconsumed(
  progress: ConsumerProgress,
  topic: string,
  spans: readonly Span[],
): Promise<Unconsumed> {
  const counts: Unconsumed[number][] = []
  for await (const { group, messages } of progress.backlogs(topic, { basis: 'reported', spans })) {
    counts.push([topic, group, messages])
  }
  return largestCounts(counts)
}
