/**
 * Reserves disk headroom that sends cannot use. Before old segments are deleted, their pending messages are rewritten
 * to the end of the log, which needs up to one segment of space. On completely full disks, the group could neither
 * delete segments nor elect a leader.
 */
import type { DiskSpace, RetentionOptions } from '../../../store/index.ts'

/** The minimum headroom, for the entries that delete segments and elect a leader. */
const HEADROOM_MIN_BYTES = 8 << 20
/**
 * If unconsumed messages are kept, the disk stays full until consumers catch up, and their commits and retries need
 * space.
 */
const CONSUMER_FRACTION = 1 / 100
const CONSUMER_MAX_BYTES = 256 << 20
/** Overhead factor for the queue and index entries of rewritten messages. */
const REWRITE_OVERHEAD = 1.5
/** Caps the headroom, so that segment deletion starts before sends are rejected. */
const HEADROOM_MAX_FRACTION = 3 / 4

/** The retention of the log, and what a filling disk changes. */
export interface DiskOptions extends RetentionOptions {
  /** Whether unconsumed messages are deleted too above `forceUsedRatio`. */
  readonly deletesUnconsumed: boolean
  /** Above this disk usage sends are rejected, until it is back at `forceUsedRatio`. 1 disables this. */
  readonly rejectUsedRatio: number
  /** Whether `reservedMs` is the built-in age, which deletes only consumed messages, and not a user's choice. */
  readonly isBuiltInAge: boolean
  /** Under the built-in age, readers that are away yield above this disk usage, even if `forceUsedRatio` is 1. */
  readonly yieldUsedRatio: number
}

/**
 * Bytes of a disk that sends must leave free. `pendingBytes` is the size of the oldest segment if it has pending
 * messages.
 */
export function reservedHeadroom(
  pendingBytes: number,
  options: Pick<DiskOptions, 'forceUsedRatio' | 'maxUsedRatio' | 'deletesUnconsumed'>,
) {
  const { forceUsedRatio, maxUsedRatio, deletesUnconsumed } = options
  const freeFraction = 1 - (forceUsedRatio < 1 ? forceUsedRatio : maxUsedRatio)
  return ({ totalBytes }: DiskSpace): number => {
    const consumerBytes = deletesUnconsumed ? 0 : Math.min(CONSUMER_MAX_BYTES, totalBytes * CONSUMER_FRACTION)
    const bytes = Math.max(HEADROOM_MIN_BYTES, consumerBytes + pendingBytes * REWRITE_OVERHEAD)
    return Math.min(bytes, totalBytes * freeFraction * HEADROOM_MAX_FRACTION)
  }
}

export class DiskHeadroom {
  readonly #endOffset: () => number
  /** The log end offset at the last disk check, and the offset that it may reach before the next one. */
  #checkedOffset = 0
  #limitOffset = Infinity
  /** The growth of the log between the last two checks. */
  #grownBytes = 0

  /** `endOffset` returns the current end of the log. */
  constructor(endOffset: () => number) {
    this.#endOffset = endOffset
  }

  /** Records the result of a disk check: sends may append `availableBytes` more. */
  update(availableBytes: number): void {
    this.#grownBytes = this.#limitOffset === Infinity ? 0 : Math.max(0, this.#endOffset() - this.#checkedOffset)
    this.#checkedOffset = this.#endOffset()
    this.#limitOffset = this.#checkedOffset + availableBytes
  }

  /** Lets the log grow by `bytes` more until the next check. */
  extend(bytes: number): void {
    if (!this.isExhausted) this.#limitOffset += bytes
  }

  /** The log end offset at which sends are rejected. */
  get limitOffset(): number {
    return this.#limitOffset
  }

  /** What sends may still append. */
  get availableBytes(): number {
    return Math.max(0, this.#limitOffset - this.#endOffset())
  }

  /** Whether sends must be rejected. */
  get isExhausted(): boolean {
    return this.#endOffset() >= this.#limitOffset
  }

  /** Whether sends will be rejected within two more checks, at the current rate. */
  get isNearlyExhausted(): boolean {
    return this.availableBytes <= 2 * this.#grownBytes
  }

  /** Whether the log has grown enough to check the disks again early. */
  get isHalfUsed(): boolean {
    return this.#endOffset() - this.#checkedOffset >= (this.#limitOffset - this.#checkedOffset) / 2
  }
}
