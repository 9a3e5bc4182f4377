/**
 * Queues that end before what consumers have read of them. A leader that logs in doubt elected meets them after a loss of
 * power: committed messages are lost there, and new ones get their offsets. People are told, who may look for what was done
 * with the lost ones.
 */
import type { Log } from '../../lib/log.ts'

export interface CutQueue {
  readonly topic: string
  readonly queueId: number
  /** The place behind the last message that a consumer has seen, by what it asks for, commits or acknowledges. */
  readonly readTo: number
  /** Where the queue ended when that was first seen. */
  readonly end: number
}

export interface TruncatedQueuesDeps {
  /** Whether this node leads by an election that stood on logs in doubt. */
  readonly isElectedInDoubt: () => boolean
  readonly log: Log
}

const QUEUES_MAX = 100

export class TruncatedQueues {
  readonly #deps: TruncatedQueuesDeps
  readonly #queues = new Map<string, CutQueue>()

  constructor(deps: TruncatedQueuesDeps) {
    this.#deps = deps
  }

  /** The first ones, as they were met. */
  get all(): readonly CutQueue[] {
    return [...this.#queues.values()]
  }

  /** A consumer shows how far it has read; mostly that is what the queue has. */
  met(queue: CutQueue): void {
    const { isElectedInDoubt, log } = this.#deps
    const { topic, queueId, readTo, end } = queue
    if (readTo <= end || !isElectedInDoubt()) return
    const key = `${topic}@${queueId}`
    const known = this.#queues.get(key)
    if (known !== undefined) {
      if (readTo > known.readTo) this.#queues.set(key, { ...known, readTo })
      return
    }
    if (this.#queues.size >= QUEUES_MAX) return
    this.#queues.set(key, queue)
    log.warn(
      { ...queue },
      `queue ${queueId} of ${topic} was read up to queueOffset ${readTo} and ends at ${end}: messages that consumers have seen are lost, and others get their places`,
    )
  }
}
