/**
 * Reads and verifies chunks of frames. Chunks are aligned to cells, so that nearby readers, such as one consumer of
 * four queues, share the same reads.
 *
 *     offset      0          256 KiB       512 KiB
 *     frames      |----|--|-----|--|-----|---|----|--
 *     points      p       p        p     p        p     sparse index: known frame starts
 *     cells       |................|..............|..   each starts at the first point in its 256 KiB
 */
import type { Block, BufferPool, Loan } from '../../lib/buffer-pool.ts'
import type { BadRange, CorruptRanges } from './corrupt-ranges.ts'
import type { DescriptorPool } from '../fs/descriptor-pool.ts'
import type { EntryPoint, SparseIndex } from './sparse-index.ts'
import type { OpenFile } from '../fs/file-system.ts'
import { findFrame, scanFrames } from './frame-scan.ts'
import { givenBy } from '../fs/tolerant-read.ts'
import type { Segment } from './segment.ts'
import type { TailCache } from './tail-cache.ts'
import { type VerifiedChunk, chunkOf, lent } from './verified-chunks.ts'

export interface ChunkLoaderDeps {
  readonly tail: TailCache
  readonly bad: CorruptRanges
  readonly descriptors: DescriptorPool
  /** Bytes read and verified at a time. */
  readonly chunkBytes: number
  /** Pooled read buffers, used when the reader holds a lease (decision 21). */
  readonly blocks: BufferPool
}

export interface Asker {
  /** The segment's sparse index. Without it, the chunk has the size of a cell but is not aligned. */
  readonly points?: SparseIndex
  /** The chunk stays valid until this is released, or indefinitely without one. */
  readonly loan: Loan | undefined
}

interface Reading {
  readonly from: EntryPoint
  /** Reading stops with the frame that reaches this offset. */
  readonly enough: number
  /** Whether to use pooled buffers. Without a lease they would never return to the pool. */
  readonly isGivenBack: boolean
}

interface Loading {
  readonly found: Promise<VerifiedChunk | BadRange>
  /** The leases of all waiting readers. All are granted before the first reader resumes and can evict the chunk. */
  readonly loans: (Loan | undefined)[]
}

export class ChunkLoader {
  readonly #deps: ChunkLoaderDeps
  /** Reads in flight, by start offset. */
  #loading = new Map<number, Loading>()

  constructor(deps: ChunkLoaderDeps) {
    this.#deps = deps
  }

  /** The end of the segment's part that must be read from disk. The rest is in the tail cache. */
  diskEnd(segment: Segment): number {
    return Math.min(segment.end.offset, this.#deps.tail.firstOffset)
  }

  /** The start of the cell that contains `point`. */
  cellStart(points: SparseIndex, point: EntryPoint): EntryPoint {
    const { chunkBytes } = this.#deps
    const first = points.after(point.offset - (point.offset % chunkBytes) - 1)
    return first !== undefined && first.offset < point.offset ? first : point
  }

  /** Loads the valid frames from `from` to the end of its cell, or returns the corrupt range at `from`. */
  load(segment: Segment, from: EntryPoint, { points, loan }: Asker): Promise<VerifiedChunk | BadRange> {
    const loading = this.#loading
    const running = loading.get(from.offset)
    if (running !== undefined) {
      running.loans.push(loan)
      return running.found
    }
    const { chunkBytes, descriptors } = this.#deps
    const next = points?.after(from.offset - (from.offset % chunkBytes) + chunkBytes - 1)
    const enough = next?.offset ?? from.offset + chunkBytes
    const loans = [loan]
    const found = descriptors
      .use(segment.start.offset, (file) => this.#read(file, segment, { from, enough, isGivenBack: loan !== undefined }))
      .finally(() => loading.delete(from.offset))
      .then((read) => ('frames' in read ? handedTo(loans, read) : read))
    loading.set(from.offset, { found, loans })
    return found
  }

  /** Keeps new readers from joining reads that started before a truncation or snapshot. */
  cut(): void {
    this.#loading = new Map()
  }

  async #read(file: OpenFile, segment: Segment, reading: Reading): Promise<VerifiedChunk | BadRange> {
    const { from, enough, isGivenBack } = reading
    const base = segment.start.offset
    const stop = this.#stopOf(segment, from)
    const frames: Buffer[] = []
    const blocks: Block[] = []
    const take = (length: number): Buffer => {
      const block = this.#deps.blocks.take(length)
      blocks.push(block)
      return block.bytes.subarray(0, length)
    }
    const given = givenBy(file)
    const position = { ...segment.start, offset: from.offset, index: from.index - 1 }
    await scanFrames({
      file: given,
      base,
      from: { position, isChained: false },
      until: stop.offset,
      chunkBytes: Math.min(enough, stop.offset) - from.offset,
      memory: isGivenBack ? take : undefined,
      onFrame(frame, end) {
        frames.push(frame)
        return end.offset < enough
      },
    })
    const chunk = chunkOf(frames, blocks)
    if (chunk !== undefined) return chunk
    // An index point marks a frame boundary, so stop searching there: a failing disk may take seconds per sector.
    const after = segment.points?.after(from.offset)
    const known = after !== undefined && after.offset < stop.offset ? after : stop
    const next = (await findFrame(given, base, from.offset + 1, known.offset)) ?? known
    return { offset: from.offset, end: next.offset, first: from.index, last: next.index - 1 }
  }

  /**
   * Where a read starting at `from` must stop: at known corruption, the tail cache or the segment end. Computed before
   * the read, because the tail cache keeps moving.
   */
  #stopOf(segment: Segment, from: EntryPoint): EntryPoint {
    const { bad, tail } = this.#deps
    const offset = this.diskEnd(segment)
    const damaged = bad.all.find((range) => range.offset > from.offset)
    if (damaged !== undefined && damaged.offset <= offset) return { offset: damaged.offset, index: damaged.first }
    return { offset, index: offset === segment.end.offset ? segment.end.index + 1 : tail.firstIndex }
  }
}

/** Leases a freshly read chunk to its readers and drops the loader's own references. */
function handedTo(loans: readonly (Loan | undefined)[], chunk: VerifiedChunk): VerifiedChunk {
  for (const loan of loans) lent(chunk, loan)
  for (const block of chunk.blocks) block.letGo()
  return chunk
}
