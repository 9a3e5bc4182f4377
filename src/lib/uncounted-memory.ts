/**
 * Memory for what is read of the log's files, which comes and goes at the rate of the disk. V8 counts what an ArrayBuffer holds outside the
 * heap against the limit of the old generation, 16 MB above what lives there, and begins to mark the whole heap whenever
 * so much came since the last time, though young collections have freed nearly all of it. A SharedArrayBuffer is not
 * counted; it is freed like any other when its last view is gone. Nothing is shared: no other thread ever sees it.
 *
 * But a view that lived long enough to become old is gone only once the whole heap is marked, and to V8 there is no hurry.
 * One buffer in a few is counted, so that what waits for that stays within some 16 MB times `COUNTED_EVERY`.
 */

/** Below this a buffer weighs less than the bookkeeping of a mapping of its own. */
const SMALL_BYTES = 16_384

const COUNTED_EVERY = 4
let made = 0

/** `length` bytes of any content. */
export function uncountedMemory(length: number): Buffer {
  if (length < SMALL_BYTES) return Buffer.allocUnsafe(length)
  made = (made + 1) % COUNTED_EVERY
  return made === 0 ? Buffer.allocUnsafeSlow(length) : Buffer.from(new SharedArrayBuffer(length))
}
