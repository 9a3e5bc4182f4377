import type { Clock } from '../../../lib/clock.ts'

/** A queue and the group that pops from it. */
export interface PopQueue {
  readonly topic: string
  readonly group: string
  readonly queueId: number
}

export function queueKey({ topic, group, queueId }: PopQueue): string {
  return `${topic}@${group}@${queueId}`
}

/** Whether the group must not pop the queue here, because the queue or its consumers are moving elsewhere. */
export type IsPopClosed = (queue: PopQueue) => boolean

/** For the popped batches, and for the ordered pops in the same table. */
export interface PoppedBatchesDeps {
  /** Reads and writes the group's committed offset as part of the entry being applied. */
  readonly offsetOf: (queue: PopQueue) => number | undefined
  readonly commit: (queue: PopQueue, queueOffset: number) => void
  /** A pop of a closed queue fails, because the queue's next home would not know about it. */
  readonly isPopClosed: IsPopClosed
  /** How many bytes `commit` would add to the offsets. */
  readonly offsetGrowth: (queue: PopQueue) => number
  readonly clock: Clock
}
