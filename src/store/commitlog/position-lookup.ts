/**
 * Synchronously finds the log position of an entry, from memory or by scanning the disk from the nearest index point.
 * If that path is corrupt, the next frame supplies its own offset and its predecessor's checksum.
 */
import { assert } from '../../lib/assert.ts'
import { errorCode } from '../../lib/errors.ts'
import {
  FRAME_HEADER_BYTES,
  frameError,
  frameIndex,
  frameLength,
  frameOffset,
  framePreviousCrc,
  frameTimestampMs,
  headError,
} from '../../message/entry-frame.ts'
import type { FileSystem } from '../fs/file-system.ts'
import { SCAN_CHUNK_BYTES, candidateFrames } from '../segment/frame-scan.ts'
import type { LogOutline } from '../segment/log-outline.ts'
import { type LogPosition, positionAfter } from '../common/log-position.ts'
import { segmentName } from '../segment/segment.ts'
import type { LogReader } from './log-reader.ts'
import type { SegmentList } from '../segment/segment-list.ts'
import type { TailCache } from '../segment/tail-cache.ts'
import type { VerifiedChunks } from '../segment/verified-chunks.ts'

export interface PositionLookupDeps {
  readonly fileSystem: FileSystem
  readonly directory: string
  readonly outline: LogOutline
  readonly segments: SegmentList
  readonly tail: TailCache
  readonly chunks: VerifiedChunks
  readonly reader: Pick<LogReader, 'read'>
}

/** Reads from a segment at `offset` and returns the number of bytes read. */
type Read = (target: Uint8Array, offset: number) => number

export class PositionLookup {
  readonly #deps: PositionLookupDeps
  #isDetecting = false

  constructor(deps: PositionLookupDeps) {
    this.#deps = deps
  }

  /**
   * The position after the retained entry `index`. If corruption hides it, returns undefined and starts a background
   * read that records the corrupt range for repair.
   */
  after(index: number): LogPosition | undefined {
    const found = lookupInMemory(this.#deps, index) ?? readPosition(this.#deps, index, true)
    if (found === undefined) this.#detectCorruption(index)
    return found
  }

  /** Like `after`, but never derived from the next entry, whose time is later. */
  afterIntact(index: number): LogPosition | undefined {
    return lookupInMemory(this.#deps, index) ?? readPosition(this.#deps, index, false)
  }

  /** The start offset of entry `index`, estimated if it is not in memory. */
  estimateOffset(index: number): number {
    const { outline, segments, tail } = this.#deps
    if (index > outline.end.index) return outline.end.offset
    const frame = tail.frame(index)
    if (frame !== undefined) return frameOffset(frame, 0)
    const segment = segments.atIndex(index)
    if (segment === undefined) return outline.start.offset
    const point = segment.points?.atIndex(index)
    if (point?.index === index) return point.offset
    // Interpolate, assuming entries of equal size.
    const fraction = (index - segment.start.index - 1) / (segment.end.index - segment.start.index)
    return Math.floor(segment.start.offset + fraction * (segment.end.offset - segment.start.offset))
  }

  #detectCorruption(index: number): void {
    if (this.#isDetecting) return
    this.#isDetecting = true
    void Promise.resolve(this.#deps.reader.read(index, index, 1))
      // The read only serves to detect corruption. The caller retries after any error.
      .catch(() => undefined)
      .then(() => {
        this.#isDetecting = false
      })
  }
}

/** Looks up the position in memory. */
function lookupInMemory(
  { outline, segments, tail, chunks }: PositionLookupDeps,
  index: number,
): LogPosition | undefined {
  assert(index >= outline.start.index && index <= outline.end.index, 'the entry must be in the log')
  if (index === outline.end.index) return outline.end
  if (index === outline.start.index) return outline.start
  const chunk = chunks.atIndex(index)
  const frame = tail.frame(index) ?? chunk?.frames[index - chunk.first]
  if (frame !== undefined) return positionAfter(frame, 0)
  return segments.all.find((segment) => segment.start.index === index)?.start
}

function readPosition(
  { fileSystem, directory, outline, segments, tail }: PositionLookupDeps,
  index: number,
  mayUseNext: boolean,
): LogPosition | undefined {
  const segment = segments.atIndex(index)
  assert(segment !== undefined, 'every retained entry must be in a segment')
  const path = `${directory}/${segmentName(segment.start.offset)}`
  const base = segment.start.offset
  const read: Read = (target, offset) => {
    try {
      return fileSystem.readSync(path, target, offset - base)
    } catch (error) {
      // Treat an unreadable sector like corruption.
      if (errorCode(error) !== 'EIO') throw error
      return 0
    }
  }
  const from = segment.points?.atIndex(index) ?? { offset: base, index: segment.start.index + 1 }
  const walked = walk(read, from, index)
  if (walked !== undefined || !mayUseNext) return walked
  // A corrupt length may have skipped the entry, so search from the start of the scan.
  const next = tail.frame(index + 1) ?? search(read, index + 1, { offset: from.offset, end: segment.end.offset })
  if (next === undefined) return undefined
  const term = outline.termAt(index)
  assert(term !== undefined, 'a retained entry must have a term')
  return {
    offset: frameOffset(next, 0),
    index,
    term,
    crc: framePreviousCrc(next, 0),
    // The next frame's time is an upper bound on this entry's, which keeps later appends sorted.
    timestampMs: frameTimestampMs(next, 0),
  }
}

/** Follows frame lengths to entry `index` and returns the position after it. */
function walk(
  read: Read,
  from: { readonly offset: number; readonly index: number },
  index: number,
): LogPosition | undefined {
  const head = Buffer.alloc(FRAME_HEADER_BYTES)
  let at = from.offset
  for (let next = from.index; next < index; next++) {
    if (headError(head, 0, read(head, at)) !== undefined || frameOffset(head, 0) !== at) return undefined
    at += frameLength(head, 0)
  }
  const frame = frameAt(read, at)
  if (frame === undefined) return undefined
  const position = positionAfter(frame, 0)
  return position.index === index ? position : undefined
}

/** Searches a partly corrupt byte range for the valid frame of entry `index`. */
function search(
  read: Read,
  index: number,
  range: { readonly offset: number; readonly end: number },
): Buffer | undefined {
  const chunk = Buffer.alloc(SCAN_CHUNK_BYTES)
  // Chunks overlap by one header, so that no header is split.
  for (let start = range.offset; start < range.end; start += chunk.length - FRAME_HEADER_BYTES) {
    const length = read(chunk, start)
    for (const at of candidateFrames(chunk.subarray(0, length), start)) {
      const frame = frameIndex(chunk, at) === index ? frameAt(read, start + at) : undefined
      if (frame !== undefined) return frame
    }
  }
  return undefined
}

/** The frame at `offset`, if it is complete, valid and records that offset. */
function frameAt(read: Read, offset: number): Buffer | undefined {
  const head = Buffer.alloc(FRAME_HEADER_BYTES)
  if (headError(head, 0, read(head, offset)) !== undefined || frameOffset(head, 0) !== offset) return undefined
  const frame = Buffer.alloc(frameLength(head, 0))
  return frameError(frame, 0, read(frame, offset)) === undefined ? frame : undefined
}
