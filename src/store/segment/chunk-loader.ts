/**
 * Reads and verifies chunks of frames. Chunks are aligned to cells, so that nearby readers, such as one consumer of
 * four queues, share the same reads.
 *
 *     offset      0          256 KiB       512 KiB
 *     frames      |----|--|-----|--|-----|---|----|--
 *     points      p       p        p     p        p     sparse index: known frame starts
 *     cells       |................|..............|..   each starts at the first point in its 256 KiB
 *
 * A large frame that ends a cell is a chunk of its own, or the readers of its small neighbors would all load it.
 */
import type { Block, BufferPool, BufferLoan } from '../../lib/buffer-pool.ts'
import { Semaphore } from '../../lib/semaphore.ts'
import type { CorruptRange, CorruptRanges } from './corrupt-ranges.ts'
import type { DescriptorPool } from '../fs/descriptor-pool.ts'
import { type IndexPoint, POINT_STRIDE_BYTES, type SparseIndex } from './sparse-index.ts'
import type { OpenFile } from '../fs/file-system.ts'
import { findFrame, scanFrames } from './frame-scan.ts'
import { tolerantReader } from '../fs/tolerant-read.ts'
import type { Segment } from './segment.ts'
import type { TailCache } from './tail-cache.ts'
import { type VerifiedChunk, chunkOf, lendChunk } from './verified-chunks.ts'

export interface ChunkLoaderDeps {
  readonly tail: TailCache
  readonly corrupt: CorruptRanges
  readonly descriptors: DescriptorPool
  /** Bytes read and verified at a time. */
  readonly chunkBytes: number
  /** Pooled read buffers, used when the reader holds a loan. */
  readonly blocks: BufferPool
}

export interface LoadOptions {
  /** The segment's sparse index. Without it, the chunk has the size of a cell but is not aligned. */
  readonly points?: SparseIndex
  /** The chunk stays valid until this is released, or indefinitely without one. */
  readonly loan: BufferLoan | undefined
}

interface ReadPlan {
  readonly from: IndexPoint
  /** Reading stops with the frame that reaches this offset or this index. */
  readonly targetEnd: number
  readonly lastIndex: number
}

interface PendingLoad {
  readonly found: Promise<VerifiedChunk | CorruptRange>
  /** The loans of all waiting readers. All are granted before the first reader resumes and can evict the chunk. */
  readonly loans: (BufferLoan | undefined)[]
}

/** Limits concurrent reads to bound memory, because each allocates its buffer before it waits for a disk thread. */
const READS_MAX = 16

export class ChunkLoader {
  readonly #reads = new Semaphore(READS_MAX)
  readonly #deps: ChunkLoaderDeps
  /** Reads in flight, by start offset. */
  #loading = new Map<number, PendingLoad>()

  constructor(deps: ChunkLoaderDeps) {
    this.#deps = deps
  }

  /** The end of the segment's part that must be read from disk. The rest is in the tail cache. */
  diskEnd(segment: Segment): number {
    return Math.min(segment.end.offset, this.#deps.tail.firstOffset)
  }

  /** The start of the cell that contains `point`. */
  cellStart(points: SparseIndex, point: IndexPoint): IndexPoint {
    const { chunkBytes } = this.#deps
    const first = points.after(point.offset - (point.offset % chunkBytes) - 1)
    return first !== undefined && first.offset < point.offset ? first : point
  }

  /** Loads the valid frames from `from` to the end of its cell, or returns the corrupt range at `from`. */
  load(segment: Segment, from: IndexPoint, { points, loan }: LoadOptions): Promise<VerifiedChunk | CorruptRange> {
    const loading = this.#loading
    const running = loading.get(from.offset)
    if (running !== undefined) {
      running.loans.push(loan)
      return running.found
    }
    const plan = this.#planOf(from, points)
    const loans = [loan]
    const found = this.#deps.descriptors
      .use(segment.start.offset, (file) => this.#reads.run(() => this.#read(file, segment, plan, loan !== undefined)))
      .finally(() => loading.delete(from.offset))
      .then((read) => ('frames' in read ? lendToAll(loans, read) : read))
    loading.set(from.offset, { found, loans })
    return found
  }

  /** Keeps new readers from joining reads that started before a truncation or snapshot. */
  invalidate(): void {
    this.#loading = new Map()
  }

  #planOf(from: IndexPoint, points: SparseIndex | undefined): ReadPlan {
    const { chunkBytes } = this.#deps
    const next = points?.after(from.offset - (from.offset % chunkBytes) + chunkBytes - 1)
    if (next === undefined) return { from, targetEnd: from.offset + chunkBytes, lastIndex: Infinity }
    // The last frame starts before this offset, or there would be another point.
    const beforeLast = Math.max(from.offset, points?.atOffset(next.offset - 1)?.offset ?? 0) + POINT_STRIDE_BYTES
    return next.offset - beforeLast > chunkBytes && next.index - from.index > 1
      ? { from, targetEnd: beforeLast, lastIndex: next.index - 2 }
      : { from, targetEnd: next.offset, lastIndex: Infinity }
  }

  /** Without a loan, pooled buffers would never return to the pool. */
  async #read(
    file: OpenFile,
    segment: Segment,
    plan: ReadPlan,
    isPooled: boolean,
  ): Promise<VerifiedChunk | CorruptRange> {
    const { from, targetEnd, lastIndex } = plan
    const base = segment.start.offset
    const stop = this.#stopOf(segment, from)
    const frames: Buffer[] = []
    const blocks: Block[] = []
    const allocate = (length: number): Buffer => {
      const block = this.#deps.blocks.acquire(length)
      blocks.push(block)
      return block.bytes.subarray(0, length)
    }
    const reader = tolerantReader(file)
    const position = { ...segment.start, offset: from.offset, index: from.index - 1 }
    await scanFrames({
      file: reader,
      base,
      from: { position, isChained: false },
      until: stop.offset,
      chunkBytes: Math.min(targetEnd, stop.offset) - from.offset,
      allocate: isPooled ? allocate : undefined,
      onFrame(frame, end) {
        frames.push(frame)
        return end.offset < targetEnd && end.index < lastIndex
      },
    })
    const chunk = chunkOf(frames, blocks)
    if (chunk !== undefined) return chunk
    // An index point marks a frame boundary, so stop searching there: a failing disk may take seconds per sector.
    const after = segment.points?.after(from.offset)
    const known = after !== undefined && after.offset < stop.offset ? after : stop
    const next = (await findFrame(reader, base, from.offset + 1, known.offset)) ?? known
    return { offset: from.offset, end: next.offset, first: from.index, last: next.index - 1 }
  }

  /**
   * Where a read starting at `from` must stop: at known corruption, the tail cache or the segment end. Computed before
   * the read, because the tail cache keeps moving.
   */
  #stopOf(segment: Segment, from: IndexPoint): IndexPoint {
    const { corrupt, tail } = this.#deps
    const offset = this.diskEnd(segment)
    const nextCorrupt = corrupt.all.find((range) => range.offset > from.offset)
    if (nextCorrupt !== undefined && nextCorrupt.offset <= offset) {
      return { offset: nextCorrupt.offset, index: nextCorrupt.first }
    }
    return { offset, index: offset === segment.end.offset ? segment.end.index + 1 : tail.firstIndex }
  }
}

/** Lends a freshly read chunk to its readers and drops the loader's own references. */
function lendToAll(loans: readonly (BufferLoan | undefined)[], chunk: VerifiedChunk): VerifiedChunk {
  for (const loan of loans) lendChunk(chunk, loan)
  for (const block of chunk.blocks) block.release()
  return chunk
}
