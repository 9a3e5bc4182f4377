/**
 * Messages that have rotted on the disk. Where other nodes have them they come back (`corruption-repair.ts`), and are waited for.
 * A node by itself passes over them, for consumers and for messages that wait to be delivered: a single one would keep back
 * all behind it, for good. It says so, and it does not do it at once, as a disk may fail for a moment only.
 */
import type { Clock } from '../../lib/clock.ts'
import { errorCode, errorMessage } from '../../lib/errors.ts'
import { forgetOldest } from '../../lib/evict-oldest.ts'
import type { Log } from '../../lib/log.ts'
import { emptyResult, type PullRequest, type PullResult } from '../../store/consumequeue/consume-queue-pull.ts'
import type { MessageStore } from '../../store/message-store.ts'
import type { BrokerStats } from '../stats/broker-stats.ts'

export interface CorruptMessagesDeps {
  /** No other node has a copy of this one's log. */
  readonly isAlone: () => boolean
  readonly store: Pick<MessageStore, 'pull' | 'queueBounds'>
  readonly stats: Pick<BrokerStats, 'add'>
  readonly clock: Clock
  readonly log: Log
}

/** By then the disk was asked again, and again (`corruption-repair.ts`). */
const LOST_AFTER_MS = 60_000
/** What nobody met for so long was sound meanwhile. Longer than the pauses between two looks at transactions. */
const FORGOTTEN_AFTER_MS = 3_600_000

/** Damaged places that are known at once. Of more the oldest are forgotten, and count from anew. */
const MET_MAX = 100_000
/** Messages that are passed over as one. */
const ROW_MAX = 64

/** Where they were: a place in a queue, or in the CommitLog. */
export type RottenPlace = { readonly queueId: number; readonly queueOffset: number } | { readonly offset: number }

type QueuePlace = Pick<PullRequest, 'topic' | 'queueId' | 'queueOffset'>

export class CorruptMessages {
  readonly #deps: CorruptMessagesDeps
  /** By what an error says is damaged: when readers met that first and last. */
  readonly #met = new Map<string, { readonly firstMs: number; readonly lastMs: number }>()
  /** Where consumers were led past some, and that is told: others come by there, too. */
  readonly #told = new Set<string>()

  constructor(deps: CorruptMessagesDeps) {
    this.#deps = deps
  }

  /** Whether a read failed for rot that nobody can repair, and has for a time. */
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

  /** How many messages in a row are lost with the one at `place`: they go as one. */
  async rowFrom(place: QueuePlace): Promise<number> {
    const { max = 0 } = this.#deps.store.queueBounds(place.topic, place.queueId) ?? {}
    const most = Math.min(ROW_MAX, max - place.queueOffset)
    let count = 1
    while (count < most && (await this.#isLost({ ...place, queueOffset: place.queueOffset + count }))) count++
    return count
  }

  /**
   * What a consumer is given whose pull failed with `error`: where it goes on, as behind messages that retention took. Throws
   * the error while what it names may come back.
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

  /** So many messages of the topic, the first of them at `place`, come to nobody any more. */
  passedOver(topic: string, place: RottenPlace, messages: number): void {
    this.#deps.stats.add('ROTTEN_NUMS', topic, messages)
    this.#deps.log.error({ topic, ...place, messages }, 'messages are lost: they have rotted, and nobody has them')
  }

  /** One that may come back yet is not, and ends a row as a sound one does. */
  async #isLost(place: QueuePlace): Promise<boolean> {
    try {
      await this.#deps.store.pull({ ...place, maxCount: 1, maxBytes: 1 })
      return false
    } catch (error) {
      return this.areLost(error)
    }
  }
}
