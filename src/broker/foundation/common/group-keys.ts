/** The keys of maps that hold a consumer group's state. One pull or pop looks up the same key in several of them. */
import { rememberLast } from '../../../lib/remember-last.ts'

export const topicGroupKey = rememberLast((topic: string, group: string): string => `${topic}@${group}`)

export const groupQueueKey = rememberLast(
  (topic: string, group: string, queueId: number): string => `${topic}@${group}@${queueId}`,
)
