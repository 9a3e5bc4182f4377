/**
 * Reserves disk headroom that sends cannot use. Before old segments are deleted, their pending messages are rewritten
 * to the end of the log, which needs up to one segment of space. On completely full disks, the group could neither
 * delete segments nor elect a leader.
 */
import type { DiskSpace, RetentionOptions } from '../../store/index.ts'

/** The minimum headroom, for the entries that delete segments and elect a leader. */
const KEPT_BYTES_MIN = 8 << 20
/** Overhead factor for the queue and index entries of rewritten messages. */
const TIMES_STORED = 1.5
/** Caps the headroom, so that segment deletion starts before sends are rejected. */
const KEPT_SHARE = 3 / 4

/**
 * Bytes of a disk that sends must leave free. `pendingBytes` is the size of the oldest segment if it has pending
 * messages.
 */
export function keptFromSends(
  waitingBytes: number,
  options: Pick<RetentionOptions, 'forceUsedRatio' | 'maxUsedRatio'>,
) {
  const { forceUsedRatio, maxUsedRatio } = options
  const leftShare = 1 - (forceUsedRatio < 1 ? forceUsedRatio : maxUsedRatio)
  const bytes = Math.max(KEPT_BYTES_MIN, waitingBytes * TIMES_STORED)
  return ({ totalBytes }: DiskSpace): number => Math.min(bytes, totalBytes * leftShare * KEPT_SHARE)
}

export class DiskHeadroom {
  readonly #endOffset: () => number
  /** The log end offset at the last disk check, and the offset that it may reach before the next one. */
  #seenOffset = 0
  #limitOffset = Infinity

  /** `endOffset` returns the current end of the log. */
  constructor(endOffset: () => number) {
    this.#endOffset = endOffset
  }

  /** Records the result of a disk check: sends may append `availableBytes` more. */
  saw(roomBytes: number): void {
    this.#seenOffset = this.#endOffset()
    this.#limitOffset = this.#seenOffset + roomBytes
  }

  /** Whether sends must be rejected. */
  get isUsedUp(): boolean {
    return this.#endOffset() >= this.#limitOffset
  }

  /** Whether the log has grown enough to check the disks again early. */
  get isHalfUsed(): boolean {
    return this.#endOffset() - this.#seenOffset >= (this.#limitOffset - this.#seenOffset) / 2
  }
}
