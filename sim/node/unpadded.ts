/** Strips the padding that a node writes past the end of its log (docs/internals/store.md). */
import { PADDING_BYTE } from '../../src/store/segment/padding.ts'

const BLOCK = Buffer.alloc(512, PADDING_BYTE)

/** Removes all trailing padding bytes. This may include the end of a frame that happens to have the same value. */
export function unpadded(bytes: Buffer): Buffer {
  let end = bytes.length
  while (end >= BLOCK.length && BLOCK.compare(bytes, end - BLOCK.length, end) === 0) end -= BLOCK.length
  while (bytes[end - 1] === PADDING_BYTE) end--
  return bytes.subarray(0, end)
}
