/** What of a segment, or of a write to one, is log: the padding that a node writes ahead of its end (docs/internals/store.md) is none. */
import { PADDING_BYTE } from '../../src/store/segment/padding.ts'

const BLOCK = Buffer.alloc(512, PADDING_BYTE)

/** `bytes` without all at their end that looks like padding: a frame's last byte may go with it. */
export function unpadded(bytes: Buffer): Buffer {
  let end = bytes.length
  while (end >= BLOCK.length && BLOCK.compare(bytes, end - BLOCK.length, end) === 0) end -= BLOCK.length
  while (bytes[end - 1] === PADDING_BYTE) end--
  return bytes.subarray(0, end)
}
