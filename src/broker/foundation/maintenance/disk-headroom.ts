/**
 * Reserves disk headroom that sends cannot use. Before old segments are deleted, their pending messages are rewritten
 * to the end of the log, which needs up to one segment of space. On completely full disks, the group could neither
 * delete segments nor elect a leader.
 */
import type { DiskSpace, RetentionOptions } from '../../../store/index.ts'

/** The minimum headroom, for the entries that delete segments and elect a leader. */
const HEADROOM_MIN_BYTES = 8 << 20
/** Overhead factor for the queue and index entries of rewritten messages. */
const REWRITE_OVERHEAD = 1.5
/** Caps the headroom, so that segment deletion starts before sends are rejected. */
const HEADROOM_MAX_FRACTION = 3 / 4

/**
 * Bytes of a disk that sends must leave free. `pendingBytes` is the size of the oldest segment if it has pending
 * messages.
 */
export function reservedHeadroom(
  pendingBytes: number,
  options: Pick<RetentionOptions, 'forceUsedRatio' | 'maxUsedRatio'>,
) {
  const { forceUsedRatio, maxUsedRatio } = options
  const freeFraction = 1 - (forceUsedRatio < 1 ? forceUsedRatio : maxUsedRatio)
  const bytes = Math.max(HEADROOM_MIN_BYTES, pendingBytes * REWRITE_OVERHEAD)
  return ({ totalBytes }: DiskSpace): number => Math.min(bytes, totalBytes * freeFraction * HEADROOM_MAX_FRACTION)
}

export class DiskHeadroom {
  readonly #endOffset: () => number
  /** The log end offset at the last disk check, and the offset that it may reach before the next one. */
  #checkedOffset = 0
  #limitOffset = Infinity

  /** `endOffset` returns the current end of the log. */
  constructor(endOffset: () => number) {
    this.#endOffset = endOffset
  }

  /** Records the result of a disk check: sends may append `availableBytes` more. */
  update(availableBytes: number): void {
    this.#checkedOffset = this.#endOffset()
    this.#limitOffset = this.#checkedOffset + availableBytes
  }

  /** Whether sends must be rejected. */
  get isExhausted(): boolean {
    return this.#endOffset() >= this.#limitOffset
  }

  /** Whether the log has grown enough to check the disks again early. */
  get isHalfUsed(): boolean {
    return this.#endOffset() - this.#checkedOffset >= (this.#limitOffset - this.#checkedOffset) / 2
  }
}
