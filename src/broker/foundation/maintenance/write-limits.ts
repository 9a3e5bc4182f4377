/**
 * Decides who may use the last free space of a group's disks. Every entry is checked with its real size before it is
 * proposed. As the disks fill up, the writers stop in this order:
 *
 * 1. Sends, at the headroom (`disk-headroom.ts`).
 * 2. The messages that the broker writes, such as due timers, retries and copies, before they take the room that
 *    retention needs for the oldest segment.
 * 3. The messages that retention moves out of old segments, when an eighth of the headroom is left.
 * 4. Changes without messages, such as offset commits, once they have used half of the reserve (`space-reserve.ts`).
 *
 * One small message can keep the whole log from being deleted: a dead letter that retention must move, or a message
 * that a consumer must return before it can commit. Both may therefore pass their limit by an `Allowance`.
 *
 * The rest is left to administrators, and to the entry that moves the log start.
 */
import type { MessageStore, SpaceReserve } from '../../../store/index.ts'
import { RETENTION_OWNER } from '../common/ports.ts'
import { BROKER_OWNER } from '../limits/owner.ts'
import type { DiskHeadroom } from './disk-headroom.ts'

export interface WriteLimitsDeps {
  readonly endOffset: () => number
  readonly headroom: DiskHeadroom
  readonly store: MessageStore
  readonly reserve: SpaceReserve
}

/** Fractions of the minimum headroom. The broker's own messages may always use the first, and must leave it too. */
const BROKER_FRACTION = 1 / 4
const KEPT_FRACTION = 1 / 8

export class WriteLimits {
  readonly #deps: WriteLimitsDeps
  /** The log end offset that no entry with messages may pass. */
  #limitOffset = Infinity
  #headroomBytes = 0
  /** How far the broker's own messages may pass the limit of sends. */
  #brokerBytes = 0
  #isSpent = false
  /** What retention has reserved and not written yet. */
  #reservedBytes = 0
  readonly #forRetention: Allowance
  readonly #forReturns: Allowance

  constructor(deps: WriteLimitsDeps) {
    this.#deps = deps
    this.#forRetention = new Allowance(deps)
    this.#forReturns = new Allowance(deps)
  }

  /**
   * Records a disk check that began when the log ended at `endOffset`. `freeBytes` is negative if the second half of
   * the reserve is in use.
   */
  update(check: { readonly endOffset: number; readonly freeBytes: number; readonly headroomBytes: number }): void {
    const { endOffset, freeBytes, headroomBytes } = check
    this.#limitOffset = endOffset + freeBytes - headroomBytes * KEPT_FRACTION
    this.#headroomBytes = headroomBytes
    this.#isSpent = freeBytes < 0
  }

  /** Records that sends leave `reservedBytes` free, and that retention needs `pendingBytes` for the oldest segment. */
  divide(reservedBytes: number, pendingBytes: number): void {
    const bytes = this.#headroomBytes * BROKER_FRACTION
    this.#brokerBytes = Math.max(bytes, reservedBytes - pendingBytes - bytes)
  }

  /** Whether only administrators and retention may write. */
  get isSpent(): boolean {
    return this.#isSpent
  }

  /** Whether this limit stops sends before their own does, because members had yet to delete segments at the check. */
  get isBelowHeadroom(): boolean {
    return this.#limitOffset < this.#deps.headroom.limitOffset
  }

  /** What retention may still write. */
  get retentionBytes(): number {
    return Math.max(this.#freeBytes, this.#forRetention.bytes)
  }

  /** Keeps other writers from using the `bytes` that retention writes during `work`. */
  async reserving(bytes: number, work: () => Promise<void>): Promise<void> {
    this.#reservedBytes = bytes
    await work().finally(() => {
      this.#reservedBytes = 0
    })
  }

  /** Whether an entry with messages may be proposed after `queuedBytes` that are not in the log yet. */
  admit(bytes: number, queuedBytes: number, owner: string): boolean {
    const { endOffset, headroom, reserve } = this.#deps
    const leftBytes = this.#freeBytes - queuedBytes - bytes
    if (owner === RETENTION_OWNER) {
      this.#reservedBytes = Math.max(0, this.#reservedBytes - bytes)
      return leftBytes >= 0 || this.#forRetention.take(bytes)
    }
    const hasRoom = reserve.isReleased ? !this.#isSpent : leftBytes >= this.#reservedBytes
    const isInLimit = !reserve.isReleased && endOffset() + queuedBytes < headroom.limitOffset + this.#brokerBytes
    // Sends have stopped earlier, so a client's message beyond this limit is one that a consumer returns.
    return hasRoom && (isInLimit || (owner !== BROKER_OWNER && this.#forReturns.take(bytes)))
  }

  get #freeBytes(): number {
    return this.#limitOffset - this.#deps.endOffset()
  }
}

/** As many bytes as one step of the reserve has. Each deletion of segments renews it. */
class Allowance {
  readonly #deps: WriteLimitsDeps
  #used = { logStart: 0, bytes: 0 }

  constructor(deps: WriteLimitsDeps) {
    this.#deps = deps
  }

  get bytes(): number {
    const { store, reserve } = this.#deps
    return reserve.stepBytes - (this.#used.logStart === store.logStart ? this.#used.bytes : 0)
  }

  /** Returns false, and takes nothing, if less than `bytes` is left. */
  take(bytes: number): boolean {
    const { store, reserve } = this.#deps
    const leftBytes = this.bytes - bytes
    if (leftBytes >= 0) this.#used = { logStart: store.logStart, bytes: reserve.stepBytes - leftBytes }
    return leftBytes >= 0
  }
}
