/**
 * Handles corrupt messages. If another node has a copy, readers wait for the repair (`corruption-repair.ts`). A node
 * without replicas logs and skips them, both for consumers and for scheduled delivery, because a single corrupt message
 * would otherwise block its queue forever. It waits first, in case the disk failure is transient.
 */
import { errorCode, errorMessage } from '../../../lib/errors.ts'
import { lruCache } from '../../../lib/lru-cache.ts'
import { recordQueueOffset } from '../../../message/record.ts'
import { emptyResult, type PullRequest, type PullResult } from '../../../store/index.ts'
import type { Base } from '../base/base.ts'
import type { BrokerStats } from '../stats/broker-stats.ts'

export interface CorruptMessagesDeps extends Base {
  /** Whether this node has the only copy of the log. */
  readonly isOnlyCopy: () => boolean
  readonly stats: BrokerStats
}

/**
 * How long corruption must persist before its messages count as lost. This allows many repeated reads
 * (`corruption-repair.ts`).
 */
export const LOST_AFTER_MS = 60_000
/**
 * Corruption not seen for this long is assumed to have cleared. Longer than the interval between transaction checks.
 */
const EXPIRE_AFTER_MS = 3_600_000

/** Maximum number of tracked corrupt locations. The oldest are evicted, which restarts their grace period. */
const TRACKED_MAX = 100_000
/** Maximum number of consecutive messages skipped in one step. */
const RUN_MAX = 64

/** A position in a queue or in the CommitLog. */
export type CorruptPosition = { readonly queueId: number; readonly queueOffset: number } | { readonly offset: number }

type QueuePosition = Pick<PullRequest, 'topic' | 'queueId' | 'queueOffset'>

export class CorruptMessages {
  readonly #deps: CorruptMessagesDeps
  /** By error message: when readers first and last hit that corruption. */
  readonly #sightings = lruCache<string, { readonly firstMs: number; readonly lastMs: number }>(TRACKED_MAX)
  /** Queue positions whose skip has been logged, so that other consumers do not log it again. */
  readonly #logged = lruCache<string, true>(TRACKED_MAX)

  constructor(deps: CorruptMessagesDeps) {
    this.#deps = deps
  }

  /** Whether a read failed because of corruption that is persistent and cannot be repaired. */
  isUnrecoverable(error: unknown): boolean {
    const code = errorCode(error)
    if (code === 'STORE_LOST') return true
    if (code !== 'STORE_CORRUPT' || !this.#deps.isOnlyCopy()) return false
    const nowMs = this.#deps.clock.monotonicMs()
    const key = errorMessage(error)
    const previous = this.#sightings.get(key)
    const firstMs = previous === undefined || nowMs - previous.lastMs > EXPIRE_AFTER_MS ? nowMs : previous.firstMs
    this.#sightings.set(key, { firstMs, lastMs: nowMs })
    return nowMs - firstMs >= LOST_AFTER_MS
  }

  /** The number of consecutive lost messages starting at `position`. */
  async lostRunLength(position: QueuePosition): Promise<number> {
    const { store } = this.#deps
    const { topic, queueId, queueOffset } = position
    const end = Math.min(queueOffset + RUN_MAX, store.queue(topic, queueId).max)
    const limit = store.queue(topic, queueId).distance(queueOffset, end)
    let count = 1
    while (count < limit && (await this.#isLost({ ...position, queueOffset: queueOffset + count }))) count++
    return count
  }

  /**
   * Returns the result for a pull that failed with `error`, directing the consumer past the lost messages as if
   * retention had deleted them. Rethrows the error while a repair is still possible.
   */
  async skipLost({ topic, queueId, queueOffset: from }: PullRequest, error: unknown): Promise<PullResult> {
    if (!this.isUnrecoverable(error)) throw error
    const queueOffset = this.#deps.store.queue(topic, queueId).afterGap(from)
    const messages = await this.lostRunLength({ topic, queueId, queueOffset })
    const key = `${topic}@${queueId}@${queueOffset}`
    if (!this.#logged.has(key)) this.recordSkipped(topic, { queueId, queueOffset }, messages)
    this.#logged.set(key, true)
    const { min, max } = this.#deps.store.queue(topic, queueId)
    return emptyResult('removing', queueOffset + messages, min, max)
  }

  /** Reads from the store like a consumer, past the messages that are lost. */
  async pull(pull: PullRequest): Promise<PullResult> {
    return Promise.resolve(this.#deps.store.pull(pull)).catch((error: unknown) => this.skipLost(pull, error))
  }

  /** The record at a position. Undefined if retention or compaction has deleted it, or it is lost. */
  async recordAt({ topic, queueId, queueOffset }: QueuePosition): Promise<Buffer | undefined> {
    const [record] = (await this.pull({ topic, queueId, queueOffset, maxCount: 1, maxBytes: 1 })).slices
    return record !== undefined && recordQueueOffset(record, 0) === queueOffset ? record : undefined
  }

  /** Counts and logs `messages` skipped messages of `topic`, starting at `position`. */
  recordSkipped(topic: string, position: CorruptPosition, messages: number): void {
    this.#deps.stats.add('CORRUPT_NUMS', topic, messages)
    this.#deps.log.error(
      { topic, ...position, messages },
      'skipped corrupt messages because no replica has a valid copy',
    )
  }

  /**
   * Whether the message is permanently unreadable. A corrupt message that may still be repaired is not lost, so it ends
   * a run of lost messages just as an intact one does.
   */
  async #isLost(position: QueuePosition): Promise<boolean> {
    try {
      await this.#deps.store.pull({ ...position, maxCount: 1, maxBytes: 1 })
      return false
    } catch (error) {
      return this.isUnrecoverable(error)
    }
  }
}
