/**
 * Reads the log from the tail cache or from disk. Disk reads verify whole frames: checksum, offset and index. Records
 * are also served from verified frames, because a record's own checksum covers only its body. Verified chunks are
 * cached, so each frame is checked once rather than per pull.
 */
import { assert, present } from '../../lib/assert.ts'
import { BufferLoan } from '../../lib/buffer-pool.ts'
import { errorCode } from '../../lib/errors.ts'
import { frameIndex } from '../../message/entry-frame.ts'
import { joinAdjacent, type TailCache } from '../segment/tail-cache.ts'
import type { CorruptRange, CorruptRanges } from '../segment/corrupt-ranges.ts'
import type { ChunkLoader } from '../segment/chunk-loader.ts'
import type { IndexPoint, SparseIndex } from '../segment/sparse-index.ts'
import { storeErrors } from '../common/errors.ts'
import type { LogOutline } from '../segment/log-outline.ts'
import type { Segment } from '../segment/segment.ts'
import type { SegmentList } from '../segment/segment-list.ts'
import { frameContaining, lendChunk, type VerifiedChunk, type VerifiedChunks } from '../segment/verified-chunks.ts'

/** Consecutive entries: whole frames, spread over one or more buffers. */
export interface EntryBytes {
  readonly first: number
  readonly last: number
  readonly bytes: readonly Buffer[]
}

/** What the parts of the log know about its entries. */
export interface LogContents {
  readonly outline: LogOutline
  readonly segments: SegmentList
  readonly corrupt: CorruptRanges
}

export interface LogReaderDeps extends LogContents {
  readonly tail: TailCache
  readonly chunks: VerifiedChunks
  readonly loader: ChunkLoader
  /** Loads the sparse index of a cold segment. */
  readonly loadPoints: (segment: Segment) => Promise<SparseIndex>
  /** Called after a newly found corrupt range was added to `corrupt`. */
  readonly onCorruption: (range: CorruptRange) => void
}

/** The target of a disk read. */
interface ReadTarget {
  /** The result stays valid until this is released, or indefinitely without one. */
  readonly loan: BufferLoan | undefined
  /** False once the target was deleted or truncated. */
  isRetained(): boolean
  segment(): Segment | undefined
  /** The sparse index point to scan from. */
  point(points: SparseIndex): IndexPoint | undefined
  isIn(chunk: VerifiedChunk): boolean
  isInRange(range: CorruptRange): boolean
}

export class LogReader {
  readonly #deps: LogReaderDeps
  /** Incremented on truncation, to invalidate disk reads that started earlier. */
  #generation = 0

  constructor(deps: LogReaderDeps) {
    this.#deps = deps
  }

  truncateAfter(offset: number): void {
    this.#generation++
    this.#deps.loader.invalidate()
    this.#deps.chunks.truncateAfter(offset)
  }

  clear(): void {
    this.#generation++
    this.#deps.loader.invalidate()
    this.#deps.chunks.clear()
  }

  /** See `CommitLog.read`. */
  read(
    first: number,
    last: number,
    maxBytes: number,
    loan?: BufferLoan,
  ): EntryBytes | undefined | Promise<EntryBytes | undefined> {
    assert(first <= last, 'the range must not be empty')
    return this.#readInMemory(first, last, maxBytes, loan) ?? this.#readCold(first, last, maxBytes, loan)
  }

  /** The frame containing byte `offset`, if it is in the tail cache or a cached chunk. */
  frameInMemory(offset: number, loan?: BufferLoan): Buffer | undefined {
    if (!this.#isRetained(offset)) return undefined
    const { tail, chunks } = this.#deps
    const frame = tail.frameAt(offset)
    if (frame !== undefined) {
      const index = frameIndex(frame, 0)
      tail.lend(index, index, loan)
      return frame
    }
    const chunk = chunks.atOffset(offset)
    return chunk === undefined ? undefined : frameContaining(lendChunk(chunk, loan), offset)
  }

  /** The verified frame containing byte `offset`; undefined if it is not in the log. */
  async frameAt(offset: number, loan?: BufferLoan): Promise<Buffer | undefined> {
    const frame = this.frameInMemory(offset, loan)
    if (frame !== undefined || !this.#isRetained(offset)) return frame
    const chunk = await this.#seek({
      loan,
      isRetained: () => this.#isRetained(offset),
      segment: () => this.#deps.segments.atOffset(offset),
      point: (points) => points.atOffset(offset),
      isIn: (found) => offset >= found.start && offset < found.end,
      isInRange: (range) => offset >= range.offset && offset < range.end,
    })
    // No chunk means that the frame was cached or removed during the disk read.
    return chunk === undefined ? this.frameInMemory(offset, loan) : frameContaining(chunk, offset)
  }

  /**
   * One scrub step: verifies about a chunk of frames at `from` and returns where they end. Corruption is recorded and
   * skipped. Returns undefined at the tail cache or if the log changed meanwhile.
   */
  async verify(segment: Segment, from: IndexPoint): Promise<IndexPoint | undefined> {
    const { corrupt, loader } = this.#deps
    const generation = this.#generation
    if (from.offset >= loader.diskEnd(segment)) return undefined
    const known = corrupt.atOffset(from.offset)
    if (known !== undefined) return { offset: known.end, index: known.last + 1 }
    const loan = new BufferLoan()
    const found = await loader.load(segment, from, { loan })
    loan.end()
    if (generation !== this.#generation) return undefined
    if (!('frames' in found)) {
      corrupt.add(found)
      this.#deps.onCorruption(found)
    }
    return { offset: found.end, index: found.last + 1 }
  }

  #readInMemory(first: number, last: number, maxBytes: number, loan?: BufferLoan): EntryBytes | undefined {
    const { outline, tail, chunks } = this.#deps
    if (first <= outline.start.index || last > outline.end.index) return undefined
    if (tail.firstIndex <= first) {
      const entries = gather((index) => tail.frame(index), first, last, maxBytes)
      tail.lend(first, entries.last, loan)
      return entries
    }
    const chunk = chunks.atIndex(first)
    return chunk === undefined ? undefined : gatherFrom(lendChunk(chunk, loan), first, last, maxBytes)
  }

  #readCold(
    first: number,
    last: number,
    maxBytes: number,
    loan?: BufferLoan,
  ): undefined | Promise<EntryBytes | undefined> {
    const { outline } = this.#deps
    const isRetained = (): boolean => first > outline.start.index && last <= outline.end.index
    if (!isRetained()) return undefined
    const target: ReadTarget = {
      loan,
      isRetained,
      segment: () => this.#deps.segments.atIndex(first),
      point: (points) => points.atIndex(first),
      isIn: (chunk) => first >= chunk.first && first <= chunk.last,
      isInRange: (range) => first >= range.first && first <= range.last,
    }
    return this.#seek(target).then((chunk) =>
      chunk === undefined ? this.#readInMemory(first, last, maxBytes, loan) : gatherFrom(chunk, first, last, maxBytes),
    )
  }

  #isRetained(offset: number): boolean {
    const { outline } = this.#deps
    return offset >= outline.start.offset && offset < outline.end.offset
  }

  /**
   * Finds the target on disk, retrying after an unrelated truncation. Returns undefined if it is no longer in the log
   * or is now cached. Throws `STORE_CORRUPT` if it is corrupt.
   */
  async #seek(target: ReadTarget): Promise<VerifiedChunk | undefined> {
    for (;;) {
      const generation = this.#generation
      const found = await this.#scan(target)
      if (found !== undefined || generation === this.#generation || !target.isRetained()) return found
    }
  }

  /** Scans and verifies frames from the preceding index point to the target. Returns undefined if the log changed. */
  async #scan(target: ReadTarget): Promise<VerifiedChunk | undefined> {
    const { corrupt, chunks, loader } = this.#deps
    const generation = this.#generation
    const isCurrent = (): boolean => generation === this.#generation && target.isRetained()
    const segment = target.segment()
    if (segment === undefined) return undefined
    try {
      const points = segment.points ?? (await this.#deps.loadPoints(segment))
      const point = target.point(points) ?? { offset: segment.start.offset, index: segment.start.index + 1 }
      let at = loader.cellStart(points, point)
      while (isCurrent() && at.offset < loader.diskEnd(segment)) {
        const corruptRange = corrupt.atOffset(at.offset)
        if (corruptRange !== undefined && target.isInRange(corruptRange)) throw corruptionError(corruptRange)
        if (corruptRange !== undefined) {
          at = { offset: corruptRange.end, index: corruptRange.last + 1 }
          continue
        }
        const { loan } = target
        const cached = chunks.atOffset(at.offset)
        const found = cached === undefined ? await loader.load(segment, at, { points, loan }) : lendChunk(cached, loan)
        if (!isCurrent()) return undefined
        if ('frames' in found) {
          chunks.add(found)
          if (target.isIn(found)) return found
          at = { offset: found.end, index: found.last + 1 }
        } else if (corrupt.atOffset(found.offset) === undefined) {
          corrupt.add(found)
          this.#deps.onCorruption(found)
        }
      }
      return undefined
    } catch (error) {
      // Retention or a truncation deleted the file.
      if (errorCode(error) === 'ENOENT' && !isCurrent()) return undefined
      throw error
    }
  }
}

function corruptionError(range: CorruptRange): Error {
  return storeErrors.create(
    'STORE_CORRUPT',
    `entries ${range.first} to ${range.last} (bytes ${range.offset} to ${range.end} of the CommitLog) are corrupt on disk`,
  )
}

function gatherFrom(chunk: VerifiedChunk, first: number, last: number, maxBytes: number): EntryBytes {
  return gather((index) => chunk.frames[index - chunk.first], first, Math.min(last, chunk.last), maxBytes)
}

function gather(
  frameOf: (index: number) => Buffer | undefined,
  first: number,
  last: number,
  maxBytes: number,
): EntryBytes {
  const frames: Buffer[] = []
  let bytes = 0
  let index = first
  for (; index <= last; index++) {
    const frame = present(frameOf(index), 'frame in memory')
    if (index > first && bytes + frame.length > maxBytes) break
    assert(index > first || frameIndex(frame, 0) === first, 'the frame must have the requested index')
    frames.push(frame)
    bytes += frame.length
  }
  return { first, last: index - 1, bytes: joinAdjacent(frames) }
}
