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
