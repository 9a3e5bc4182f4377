/** Scans the frames of a file, verifying each before it is reported. */
import { assert } from '../../lib/assert.ts'
import {
  FRAME_HEADER_BYTES,
  FRAME_MAGIC,
  frameError,
  frameIndex,
  frameLength,
  frameOffset,
  headError,
  positionError,
} from '../../message/entry-frame.ts'
import type { IndexPoint } from './sparse-index.ts'
import type { ReadableFile } from '../fs/file-system.ts'
import { type LogPosition, positionAfter } from '../common/log-position.ts'

export const SCAN_CHUNK_BYTES = 1024 * 1024

export interface ScanStart {
  readonly position: LogPosition
  /** False if the previous frame is unknown; its checksum and term are then not checked. */
  readonly isChained: boolean
}

export interface Scan {
  readonly file: ReadableFile
  /** The log offset of the file's first byte. */
  readonly base: number
  readonly from: ScanStart
  /** The log offset at which to stop. */
  readonly until: number
  readonly chunkBytes?: number
  /** Allocates read buffers. By default they are garbage-collected. */
  readonly allocate?: ((length: number) => Buffer) | undefined
  /** Receives a view of each valid frame. Returning false stops the scan. */
  readonly onFrame: (frame: Buffer, end: LogPosition) => boolean
}

export interface ScanEnd {
  /** The position after the last valid frame. */
  readonly position: LogPosition
  /** Why the next frame is invalid; undefined if the scan reached `until` or was stopped. */
  readonly problem: string | undefined
}

/** Reports all valid frames from `from` up to `until` or the first invalid one. */
export async function scanFrames(scan: Scan): Promise<ScanEnd> {
  const { file, base, until, onFrame, allocate = (length: number) => Buffer.allocUnsafe(length) } = scan
  const chunkBytes = scan.chunkBytes ?? SCAN_CHUNK_BYTES
  let { position, isChained } = scan.from
  // A fractional length would cause a short read, which is treated as the end of the file.
  assert(Number.isInteger(chunkBytes), 'chunkBytes must be an integer')
  let readBytes = chunkBytes
  while (position.offset < until) {
    const length = Math.min(readBytes, until - position.offset)
    const chunk = allocate(length)
    const bytesRead = await file.pread(chunk, position.offset - base)
    const isAtEnd = bytesRead < length || position.offset + bytesRead >= until
    let at = 0
    for (;;) {
      const missing = missingBytes(chunk, at, bytesRead)
      if (missing > 0 && !isAtEnd) {
        readBytes = Math.max(chunkBytes, bytesRead - at + missing)
        break
      }
      if (at === bytesRead && bytesRead === length) return { position, problem: undefined }
      const problem =
        frameError(chunk, at, bytesRead) ??
        positionError(chunk, at, {
          index: position.index + 1,
          offset: position.offset,
          previousCrc: isChained ? position.crc : undefined,
          minTerm: isChained ? position.term : 0,
        })
      if (problem !== undefined) return { position, problem }
      const end = at + frameLength(chunk, at)
      position = positionAfter(chunk, at)
      isChained = true
      if (!onFrame(chunk.subarray(at, end), position)) return { position, problem: undefined }
      at = end
    }
  }
  return { position, problem: undefined }
}

/** How many more bytes are needed to verify the frame at `at`. */
function missingBytes(chunk: Buffer, at: number, bytesRead: number): number {
  if (bytesRead - at < FRAME_HEADER_BYTES) return FRAME_HEADER_BYTES - (bytesRead - at)
  if (headError(chunk, at, bytesRead) !== undefined) return 0
  return Math.max(0, frameLength(chunk, at) - (bytesRead - at))
}

const MAGIC_BYTES = Buffer.from([
  FRAME_MAGIC >>> 24,
  (FRAME_MAGIC >>> 16) & 0xff,
  (FRAME_MAGIC >>> 8) & 0xff,
  FRAME_MAGIC & 0xff,
])

/**
 * Finds the first valid frame in `from..until` without trusting length fields, since each frame records its own offset.
 */
export async function findFrame(
  file: ReadableFile,
  base: number,
  from: number,
  until: number,
): Promise<IndexPoint | undefined> {
  let start = from
  while (start + FRAME_HEADER_BYTES <= until) {
    const length = Math.min(SCAN_CHUNK_BYTES, until - start)
    const chunk = Buffer.allocUnsafeSlow(length)
    const bytesRead = await file.pread(chunk, start - base)
    for (const at of candidateFrames(chunk.subarray(0, bytesRead), start)) {
      const offset = start + at
      if (await isValidFrame(file, base, offset, until)) return { offset, index: frameIndex(chunk, at) }
    }
    if (bytesRead < length || start + bytesRead >= until) return undefined
    start += bytesRead - FRAME_HEADER_BYTES
  }
  return undefined
}

/** Yields the positions of complete headers that record their own offset. `start` is the log offset of `chunk`. */
export function* candidateFrames(chunk: Buffer, start: number): Generator<number> {
  let at = chunk.indexOf(MAGIC_BYTES)
  while (at !== -1 && at + FRAME_HEADER_BYTES <= chunk.length) {
    if (frameOffset(chunk, at) === start + at) yield at
    at = chunk.indexOf(MAGIC_BYTES, at + 1)
  }
}

async function isValidFrame(file: ReadableFile, base: number, offset: number, until: number): Promise<boolean> {
  const head = Buffer.allocUnsafe(FRAME_HEADER_BYTES)
  await file.pread(head, offset - base)
  if (headError(head, 0, head.length) !== undefined) return false
  const length = frameLength(head, 0)
  if (offset + length > until) return false
  const frame = Buffer.allocUnsafeSlow(length)
  const bytesRead = await file.pread(frame, offset - base)
  return bytesRead === length && frameError(frame, 0, length) === undefined
}
