/**
 * Handles corrupt messages. If another node has a copy, readers wait for the repair (`corruption-repair.ts`). A node
 * without replicas logs and skips them, both for consumers and for scheduled delivery, because a single corrupt message
 * would otherwise block its queue forever. It waits first, in case the disk failure is transient.
 */
import type { Clock } from '../../lib/clock.ts'
import { errorCode, errorMessage } from '../../lib/errors.ts'
import { forgetOldest } from '../../lib/evict-oldest.ts'
import type { Log } from '../../lib/log.ts'
import { emptyResult, type MessageStore, type PullRequest, type PullResult } from '../../store/index.ts'
import type { BrokerStats } from '../stats/broker-stats.ts'

export interface CorruptMessagesDeps {
  /** Whether this node has the only copy of the log. */
  readonly isAlone: () => boolean
  readonly store: Pick<MessageStore, 'pull' | 'queueBounds'>
  readonly stats: Pick<BrokerStats, 'add'>
  readonly clock: Clock
  readonly log: Log
}

/** Long enough for many repeated reads (`corruption-repair.ts`). */
const LOST_AFTER_MS = 60_000
/**
 * Corruption not seen for this long is assumed to have cleared. Longer than the interval between transaction checks.
 */
const FORGOTTEN_AFTER_MS = 3_600_000

/** Maximum number of tracked corrupt locations. The oldest are evicted, which restarts their grace period. */
const MET_MAX = 100_000
/** Maximum number of consecutive messages skipped in one step. */
const ROW_MAX = 64

/** A position in a queue or in the CommitLog. */
export type RottenPlace = { readonly queueId: number; readonly queueOffset: number } | { readonly offset: number }

type QueuePlace = Pick<PullRequest, 'topic' | 'queueId' | 'queueOffset'>

export class CorruptMessages {
  readonly #deps: CorruptMessagesDeps
  /** By error message: when readers first and last hit that corruption. */
  readonly #met = new Map<string, { readonly firstMs: number; readonly lastMs: number }>()
  /** Queue positions whose skip has been logged, so that other consumers do not log it again. */
  readonly #told = new Set<string>()

  constructor(deps: CorruptMessagesDeps) {
    this.#deps = deps
  }

  /** Whether a read failed because of corruption that is persistent and cannot be repaired. */
  areLost(error: unknown): boolean {
    const code = errorCode(error)
    if (code === 'STORE_LOST') return true
    if (code !== 'STORE_CORRUPT' || !this.#deps.isAlone()) return false
    const nowMs = this.#deps.clock.monotonicMs()
    const what = errorMessage(error)
    const before = this.#met.get(what)
    const firstMs = before === undefined || nowMs - before.lastMs > FORGOTTEN_AFTER_MS ? nowMs : before.firstMs
    this.#met.set(what, { firstMs, lastMs: nowMs })
    forgetOldest(this.#met, MET_MAX)
    return nowMs - firstMs >= LOST_AFTER_MS
  }

  /** The number of consecutive lost messages starting at `position`. */
  async rowFrom(place: QueuePlace): Promise<number> {
    const { max = 0 } = this.#deps.store.queueBounds(place.topic, place.queueId) ?? {}
    const most = Math.min(ROW_MAX, max - place.queueOffset)
    let count = 1
    while (count < most && (await this.#isLost({ ...place, queueOffset: place.queueOffset + count }))) count++
    return count
  }

  /**
   * Returns the result for a pull that failed with `error`, directing the consumer past the lost messages as if
   * retention had deleted them. Rethrows the error while a repair is still possible.
   */
  async behind({ topic, queueId, queueOffset }: PullRequest, error: unknown): Promise<PullResult> {
    if (!this.areLost(error)) throw error
    const messages = await this.rowFrom({ topic, queueId, queueOffset })
    const key = `${topic}@${queueId}@${queueOffset}`
    if (!this.#told.has(key)) this.passedOver(topic, { queueId, queueOffset }, messages)
    this.#told.add(key)
    forgetOldest(this.#told, MET_MAX)
    const { min, max } = this.#deps.store.queueBounds(topic, queueId) ?? { min: 0, max: 0 }
    return emptyResult('removing', queueOffset + messages, min, max)
  }

  /** Counts and logs `messages` skipped messages of `topic`, starting at `position`. */
  passedOver(topic: string, place: RottenPlace, messages: number): void {
    this.#deps.stats.add('CORRUPT_NUMS', topic, messages)
    this.#deps.log.error({ topic, ...place, messages }, 'skipped corrupt messages because no replica has a valid copy')
  }

  /** A message that may still be repaired is not lost, and ends a run like an intact one. */
  async #isLost(place: QueuePlace): Promise<boolean> {
    try {
      await this.#deps.store.pull({ ...place, maxCount: 1, maxBytes: 1 })
      return false
    } catch (error) {
      return this.areLost(error)
    }
  }
}
