/**
 * Bytes written ahead of the log's end, so that the durable writes which follow go into room that is there. A file that grows
 * has new blocks and a new length to make durable each time, which takes as long again as a small write itself
 * (docs/internals/decisions/0022).
 *
 *     | frames, durable | this write | padding ................ |
 *                       ^------------ one durable write --------^     the next ones take the padding's place
 *
 * Padding is no part of the log. It stands only in the file that is written, and goes when that is closed, cut or opened.
 */
import type { Clock } from '../../lib/clock.ts'
import { type ReadableFile, SECTOR_BYTES } from '../fs/file-system.ts'

/** Neither zeros, which rot may leave and some disks do not store, nor a byte of any text in UTF-8. */
export const PADDING_BYTE = 0xfe

/** What is padded is written twice: that pays where writes are small, so many of them in a row. */
const SMALL_BYTES = 32 * 1024
const SMALL_IN_A_ROW = 16
const MIN_BYTES = 32 * 1024
const MAX_BYTES = 256 * 1024
/** On a full disk the room of one segment may be all there is to let go of old ones (`space-reserve.ts`): padding must leave most of it. */
const SEGMENT_SHARE = 1 / 8
/** A padded write that takes this long meets a disk whose limit is bytes: half as many follow, and after the fewest none for a while. */
const SLOW_MS = 10
const REST_MS = 10_000

let source: Buffer | undefined

/** When the file that is written is padded, and by how much. Positions are in that file. */
export class Padding {
  readonly #clock: Pick<Clock, 'monotonicMs'>
  readonly #mostBytes: number
  #end = 0
  #bytes = MIN_BYTES
  #smallInARow = 0
  #restUntilMs = -Infinity

  constructor(clock: Pick<Clock, 'monotonicMs'>, segmentBytes: number) {
    this.#clock = clock
    this.#mostBytes = segmentBytes * SEGMENT_SHARE
  }

  /** Whether padding may stand behind `position`. */
  isBehind(position: number): boolean {
    return this.#end > position
  }

  /** The file has none any more, or is another one. */
  gone(): void {
    this.#end = 0
  }

  /** What is to be written behind a durable write of `length` bytes at `position`, by way of `measured`. Undefined: nothing. */
  after(position: number, length: number): Buffer | undefined {
    this.#smallInARow = length <= SMALL_BYTES ? this.#smallInARow + 1 : 0
    const from = position + length
    if (from <= this.#end || this.#smallInARow < SMALL_IN_A_ROW) return undefined
    // Padding ends with a sector, so that none is torn between two of them.
    const to = Math.floor((from + Math.min(this.#bytes, this.#mostBytes)) / SECTOR_BYTES) * SECTOR_BYTES
    if (to <= from || this.#clock.monotonicMs() < this.#restUntilMs) return undefined
    this.#end = to
    source ??= Buffer.alloc(MAX_BYTES, PADDING_BYTE)
    return source.subarray(0, to - from)
  }

  /** Does a padded write, and sees how the disk takes it. */
  async measured(write: () => Promise<void>): Promise<void> {
    const beganMs = this.#clock.monotonicMs()
    try {
      await write()
    } catch (error) {
      this.#rest()
      throw error
    }
    if (this.#clock.monotonicMs() - beganMs < SLOW_MS) this.#bytes = Math.min(2 * this.#bytes, MAX_BYTES)
    else if (this.#bytes > MIN_BYTES) this.#bytes /= 2
    else this.#rest()
  }

  #rest(): void {
    this.#bytes = MIN_BYTES
    this.#restUntilMs = this.#clock.monotonicMs() + REST_MS
  }
}

/**
 * Where the bytes `from..until` of `file` end without the padding at their end. A frame's own last bytes may look like it:
 * this is for what is known to be no sound frame.
 */
export async function endBeforePadding(file: ReadableFile, from: number, until: number): Promise<number> {
  const start = Math.max(from, until - MAX_BYTES)
  const last = Buffer.alloc(until - start)
  await file.pread(last, start)
  return start + last.findLastIndex((byte) => byte !== PADDING_BYTE) + 1
}
