/** Message queue identity and ordering. */

/** One queue of a topic on one broker group: the unit of ordering, assignment and offset tracking. */
export interface MessageQueue {
  /** The topic name. */
  readonly topic: string
  /** The name of the broker group. */
  readonly brokerName: string
  /** The queue's number within its topic and broker group, starting at 0. */
  readonly queueId: number
}

/** Returns a string that identifies the queue, for use as a map key. */
export function queueKey(queue: MessageQueue): string {
  return `${queue.topic}@${queue.brokerName}@${queue.queueId}`
}

/**
 * Orders by topic, broker name and queue ID, like RocketMQ's `MessageQueue.compareTo`. All group members must sort
 * identically.
 */
export function compareQueues(a: MessageQueue, b: MessageQueue): number {
  return compareText(a.topic, b.topic) || compareText(a.brokerName, b.brokerName) || a.queueId - b.queueId
}

/** Java's `String.compareTo` order (UTF-16 code units), independent of any locale. */
export function compareText(a: string, b: string): number {
  return a < b ? -1 : a > b ? 1 : 0
}
