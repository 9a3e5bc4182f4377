/**
 * What the end of a log looks like that is no sound frame, and so what may have happened to it. Frames take the place of
 * nothing but padding, so a sector that was never written reads as that or as zeros, or lies beyond the end (docs/internals/store.md,
 * Assumptions about media).
 *
 *     undefined    padding, or the beginning of one frame: what a process leaves that dies while it writes
 *     unwritten    a sector of it is missing: only a loss of power leaves that, of a write that never returned
 *     rot          every sector of it is there, and it is no frame: it was whole once, and may be acknowledged
 */
import { FRAME_HEADER_BYTES, frameFault, frameLength, headFault, withLength } from '../../message/entry-frame.ts'
import { type ReadableFile, readExactly, SECTOR_BYTES } from '../fs/file-system.ts'
import { findFrame } from '../segment/frame-scan.ts'
import { endBeforePadding, PADDING_BYTE } from '../segment/padding.ts'

export type TailDamage = 'unwritten' | 'rot'

/** So many of a frame's last bytes may look like padding: it ends in a text, or in a number. */
const LIKE_PADDING_BYTES = 8

export interface Tail {
  readonly file: ReadableFile
  /** Offset in the log of the file's first byte. */
  readonly base: number
  /** Offset behind the last sound frame. */
  readonly from: number
  /** Offset of the end of the file. */
  readonly until: number
}

/** Judges the bytes behind the last sound frame; there are some. */
export async function tailDamage(tail: Tail): Promise<TailDamage | undefined> {
  const { file, base, from, until } = tail
  const written = base + (await endBeforePadding(file, from - base, until - base))
  const head = await readExactly(file, from - base, FRAME_HEADER_BYTES)
  if (head === undefined || written - from < FRAME_HEADER_BYTES) return undefined
  const isHead = headFault(head, 0, head.length) === undefined
  const sound = await findFrame(file, base, from + 1, until)
  const end = from + (isHead ? frameLength(head, 0) : FRAME_HEADER_BYTES)
  // What looks like padding may be the frame's own: in a sector that was written, and as its last few bytes.
  const reach = Math.min(Math.max(base + roundUp(written - base), written + LIKE_PADDING_BYTES), until)
  if (end > reach && sound === undefined) return (await isWhole(tail, written)) ? 'rot' : undefined
  const checked = Math.min(end, sound?.offset ?? until)
  const bytes = await readExactly(file, from - base, Math.min(roundUp(checked - base), until - base) - (from - base))
  return bytes !== undefined && lacksSector(bytes, from - base, checked - from) ? 'unwritten' : 'rot'
}

/** A length that rotted looks like a write that was cut short, but for the rest, which ends about at `written`, being a whole frame. */
async function isWhole({ file, base, from, until }: Tail, written: number): Promise<boolean> {
  const bytes = await readExactly(file, from - base, Math.min(written + LIKE_PADDING_BYTES, until) - from)
  if (bytes === undefined) return false
  for (let length = written - from; length <= bytes.length; length++) {
    if (frameFault(withLength(bytes.subarray(0, length), length), 0, length) === undefined) return true
  }
  return false
}

/** Whether any sector that begins within `length` bytes is blank, as far as it is in `bytes`, which lie at `position`. */
function lacksSector(bytes: Buffer, position: number, length: number): boolean {
  for (let at = 0; at < length; ) {
    const next = roundUp(position + at + 1) - position
    if (bytes.subarray(at, next).every((byte) => byte === 0 || byte === PADDING_BYTE)) return true
    at = next
  }
  return false
}

const roundUp = (position: number): number => Math.ceil(position / SECTOR_BYTES) * SECTOR_BYTES
