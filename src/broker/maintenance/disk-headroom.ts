/**
 * How far sends may fill the disks of a group. Before old segments go, what waits in them is stored again, and that takes room: as
 * much as the first of them at most. Sends are refused while there is no more than that. On disks that are full to the last byte
 * nothing could go, and nobody could be elected.
 */
import type { DiskSpace } from '../../store/fs/file-system.ts'
import type { RetentionOptions } from '../../store/commitlog/retention.ts'

/** Where nothing waits: what is written to let go of segments, and to elect a leader. */
const KEPT_BYTES_MIN = 8 << 20
/** Of what waits, with what queues and indexes take for it. */
const TIMES_STORED = 1.5
/** Segments must have begun to go before sends are refused. */
const KEPT_SHARE = 3 / 4

/** Bytes of a disk that sends leave free. `waitingBytes`: of the first segment that could go, if somebody waits for a message in it. */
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
  /** Where the log ended at the last look, and where it may end until the next one. */
  #seenOffset = 0
  #limitOffset = Infinity

  /** `endOffset`: where the log ends now. */
  constructor(endOffset: () => number) {
    this.#endOffset = endOffset
  }

  /** The disks were looked at: sends may take `roomBytes`. */
  saw(roomBytes: number): void {
    this.#seenOffset = this.#endOffset()
    this.#limitOffset = this.#seenOffset + roomBytes
  }

  /** Nothing is left: sends are refused. */
  get isUsedUp(): boolean {
    return this.#endOffset() >= this.#limitOffset
  }

  /** The log grows so fast that it is time to look again. */
  get isHalfUsed(): boolean {
    return this.#endOffset() - this.#seenOffset >= (this.#limitOffset - this.#seenOffset) / 2
  }
}
