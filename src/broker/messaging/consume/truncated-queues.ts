/**
 * Detects queues that end before an offset that consumers have read. This can happen after a power loss, if the leader
 * was elected from incomplete logs: committed messages are lost and new ones reuse their offsets. `RecoveryGuard`
 * sends those consumers back, and a warning tells operators that they have handled messages which no longer exist.
 */
import type { Log } from '../../../lib/log.ts'

export interface TruncatedQueue {
  readonly topic: string
  readonly queueId: number
  /**
   * The queueOffset after the last message that a consumer has seen, according to its pulls, commits or
   * acknowledgements.
   */
  readonly consumedQueueOffset: number
  /** The end of the queue when the truncation was detected. */
  readonly end: number
}

export interface TruncatedQueuesDeps {
  /** Whether this node was elected with votes from nodes whose logs may have lost entries. */
  readonly isElectedUncleanly: () => boolean
  readonly log: Log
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

  /** Records a consumer's position, and warns if it is beyond the end of the queue. */
  observe(queue: TruncatedQueue): void {
    const { isElectedUncleanly, log } = this.#deps
    const { topic, queueId, consumedQueueOffset, end } = queue
    if (consumedQueueOffset <= end || !isElectedUncleanly()) return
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
      `queue ${queueId} of ${topic} was consumed up to queueOffset ${consumedQueueOffset} but ends at ${end}: consumed messages were lost. New messages reuse their offsets, so the consumer is sent back`,
    )
  }
}
