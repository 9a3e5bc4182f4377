/**
 * Detects queues that end before an offset that consumers have read. This can happen if the leader was elected from
 * damaged or restored logs: a warning tells operators that consumers have handled messages which no longer exist.
 */
import type { Foundation } from '../../foundation/foundation.ts'

export interface TruncatedQueue {
  readonly topic: string
  readonly queueId: number
  /**
   * The queueOffset after the last message that a consumer has seen, according to its pulls, commits or
   * acknowledgements.
   */
  readonly consumedQueueOffset: number
  /** The end of the queue before the gap that the loss has left. */
  readonly end: number
}

export interface TruncatedQueuesDeps extends Foundation {
  /** Whether this node was elected after a restore, or by nodes whose logs may have lost committed entries. */
  readonly leadsAfterLoss: () => boolean
}

const QUEUES_MAX = 100

export class TruncatedQueues {
  readonly #deps: TruncatedQueuesDeps
  readonly #queues = new Map<string, TruncatedQueue>()

  constructor(deps: TruncatedQueuesDeps) {
    this.#deps = deps
  }

  /** The first `QUEUES_MAX` truncated queues, in order of detection. */
  get all(): readonly TruncatedQueue[] {
    return [...this.#queues.values()]
  }

  /** Records a consumer's position, and warns if the message before it is lost. */
  observe({ topic, queueId, queueOffset }: { topic: string; queueId: number; queueOffset: number }): void {
    const { leadsAfterLoss, store, log } = this.#deps
    const stored = store.queue(topic, queueId)
    const end = Math.min(store.nextQueueOffset(topic, queueId), stored.advance(queueOffset, -1) + 1)
    // A new consumer may be at the start of a queue, or at the end of a gap.
    if (queueOffset <= end || queueOffset === stored.afterGap(end) || !leadsAfterLoss()) return
    const consumedQueueOffset = queueOffset
    const queue = { topic, queueId, consumedQueueOffset, end }
    const key = `${topic}@${queueId}`
    const known = this.#queues.get(key)
    if (known !== undefined) {
      if (consumedQueueOffset > known.consumedQueueOffset) this.#queues.set(key, { ...known, consumedQueueOffset })
      return
    }
    if (this.#queues.size >= QUEUES_MAX) return
    this.#queues.set(key, queue)
    log.warn(
      { ...queue },
      `queue ${queueId} of ${topic} was consumed up to queueOffset ${consumedQueueOffset} but ends at ${end}: consumed messages were lost`,
    )
  }
}
