/**
 * Reads chunks of frames from disk and verifies them. Chunks lie in cells, one behind the other: a consumer of four queues
 * has four readers a little apart, and what one of them has read, or is reading, serves the others.
 *
 *     offset      0          256 KiB       512 KiB
 *     frames      |----|--|-----|--|-----|---|----|--
 *     points      p       p        p     p        p     where frames are known to begin
 *     cells       |................|..............|..   each begins at the first point in its 256 KiB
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
  /** What is read into for those who give it back (decision 21). */
  readonly blocks: BufferPool
}

/** Who wants a chunk. */
export interface Asker {
  /** Of the segment. Without them a chunk has as many bytes as a cell, wherever it begins. */
  readonly points?: SparseIndex
  /** The chunk stays as it is until it ends; without one, for good. */
  readonly loan: Loan | undefined
}

interface Reading {
  readonly from: EntryPoint
  /** The frame that reaches this offset is the last. */
  readonly enough: number
  /** Otherwise a block would be lost with each chunk, and V8 would count it: see `uncountedMemory`. */
  readonly isGivenBack: boolean
}

interface Loading {
  readonly found: Promise<VerifiedChunk | BadRange>
  /** Of all who wait for it. Each has it lent before the first goes on, who may put it out of the cache again. */
  readonly loans: (Loan | undefined)[]
}

export class ChunkLoader {
  readonly #deps: ChunkLoaderDeps
  /** What is being read, by the offset that it begins at. */
  #loading = new Map<number, Loading>()

  constructor(deps: ChunkLoaderDeps) {
    this.#deps = deps
  }

  /** Up to here the segment's bytes are on disk: what lies behind is in the tail cache. */
  diskEnd(segment: Segment): number {
    return Math.min(segment.end.offset, this.#deps.tail.firstOffset)
  }

  /** Where to read from for who wants what lies behind `point`: the beginning of its cell. */
  cellStart(points: SparseIndex, point: EntryPoint): EntryPoint {
    const { chunkBytes } = this.#deps
    const first = points.after(point.offset - (point.offset % chunkBytes) - 1)
    return first !== undefined && first.offset < point.offset ? first : point
  }

  /** The sound frames from `from` on, up to the end of its cell; or, when there is none, what is damaged there. */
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

  /** The log was cut or replaced: what is being read is for those who asked before. */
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
    // At a point a frame begins, whatever became of it: a medium that fails may take seconds for each place behind.
    const after = segment.points?.after(from.offset)
    const known = after !== undefined && after.offset < stop.offset ? after : stop
    const next = (await findFrame(given, base, from.offset + 1, known.offset)) ?? known
    return { offset: from.offset, end: next.offset, first: from.index, last: next.index - 1 }
  }

  /**
   * Where who reads from `from` on has to end, and the entry that comes there: at other damage, where the tail cache begins, or with
   * the segment. Asked before the disk is: the tail cache moves on meanwhile, and what it lets go of is as sound as before.
   */
  #stopOf(segment: Segment, from: EntryPoint): EntryPoint {
    const { bad, tail } = this.#deps
    const offset = this.diskEnd(segment)
    const damaged = bad.all.find((range) => range.offset > from.offset)
    if (damaged !== undefined && damaged.offset <= offset) return { offset: damaged.offset, index: damaged.first }
    return { offset, index: offset === segment.end.offset ? segment.end.index + 1 : tail.firstIndex }
  }
}

/** Lends a chunk that was just read, and lets go of it as who took its blocks. */
function handedTo(loans: readonly (Loan | undefined)[], chunk: VerifiedChunk): VerifiedChunk {
  for (const loan of loans) lent(chunk, loan)
  for (const block of chunk.blocks) block.letGo()
  return chunk
}
