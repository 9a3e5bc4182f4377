/** Manages segment index files. Saves and removals are serialized, so that a save never overtakes a truncation. */
import { LRUCache } from 'lru-cache'
import type { DescriptorPool } from '../fs/descriptor-pool.ts'
import { SparseIndex } from './sparse-index.ts'
import { type FileSystem, readFile, writeFile } from '../fs/file-system.ts'
import { findFrame, type ScanEnd, scanFrames } from './frame-scan.ts'
import { tolerantReader } from '../fs/tolerant-read.ts'
import type { LogPosition } from '../common/log-position.ts'
import { type SegmentIndex, decodeSegmentIndex, encodeSegmentIndex } from './segment-index.ts'
import { type Segment, segmentName } from './segment.ts'

export interface SegmentIndexesDeps {
  readonly fileSystem: FileSystem
  readonly directory: string
  readonly descriptors: DescriptorPool
  /** Maximum sparse indexes in memory, in addition to the active segment's. */
  readonly maxLoaded: number
}

export class SegmentIndexes {
  readonly #deps: SegmentIndexesDeps
  #work: Promise<void> = Promise.resolve()
  /** Segments with a loaded sparse index. */
  readonly #loaded: LRUCache<Segment, true>

  constructor(deps: SegmentIndexesDeps) {
    this.#deps = deps
    this.#loaded = new LRUCache({ max: deps.maxLoaded, dispose: (_, segment) => segment.setPoints(undefined) })
  }

  /** Reads the index of the segment at `offset`; undefined if it is missing or corrupt. */
  async read(offset: number): Promise<SegmentIndex | undefined> {
    const bytes = await readFile(this.#deps.fileSystem, this.#path(offset), tolerantReader)
    return bytes === undefined ? undefined : decodeSegmentIndex(bytes)
  }

  /** Queues a save of the index returned by `build`, unless that is undefined. */
  save(build: () => SegmentIndex | undefined): Promise<void> {
    return this.#enqueue(async () => {
      const index = build()
      if (index === undefined) return
      const { fileSystem } = this.#deps
      const path = this.#path(index.start.offset)
      // Write to a temporary file and rename it, for atomicity.
      await writeFile(fileSystem, `${path}.new`, encodeSegmentIndex(index))
      await fileSystem.rename(`${path}.new`, path)
    })
  }

  /** Removes the index files of these segments, durably. */
  remove(offsets: readonly number[]): Promise<void> {
    return this.#enqueue(async () => {
      const { fileSystem, directory } = this.#deps
      for (const offset of offsets) await fileSystem.unlink(this.#path(offset))
      await fileSystem.fsyncDirectory(directory)
    })
  }

  /** Loads a cold segment's sparse index from its index file, or by scanning the segment. */
  async loadPoints(segment: Segment): Promise<SparseIndex> {
    const index = await this.read(segment.start.offset)
    const matchesSegment =
      index !== undefined && index.end.offset === segment.end.offset && index.end.crc === segment.end.crc
    const points = matchesSegment ? index.points : await this.#scan(segment)
    segment.setPoints(points)
    this.markUsed(segment)
    return points
  }

  /** Marks a segment's sparse index as recently used and evicts the oldest ones over the limit. */
  markUsed(segment: Segment): void {
    this.#loaded.set(segment, true)
  }

  /** Resolves when all queued operations have completed. */
  idle(): Promise<void> {
    return this.#work
  }

  async #scan(segment: Segment): Promise<SparseIndex> {
    const points = new SparseIndex()
    const base = segment.start.offset
    const until = segment.end.offset
    await this.#deps.descriptors.use(base, async (opened) => {
      const file = tolerantReader(opened)
      let from: LogPosition | undefined = segment.start
      while (from !== undefined) {
        const { position }: ScanEnd = await scanFrames({
          file,
          base,
          from: { position: from, isChained: false },
          until,
          onFrame(frame, end) {
            points.add(end.index, end.offset - frame.length)
            return true
          },
        })
        // Continue after corruption. Otherwise every read beyond it would have to scan from here.
        const nextValid = position.offset < until ? await findFrame(file, base, position.offset + 1, until) : undefined
        from = nextValid && { ...position, offset: nextValid.offset, index: nextValid.index - 1 }
      }
    })
    return points
  }

  #path(offset: number): string {
    return `${this.#deps.directory}/${segmentName(offset)}.index`
  }

  #enqueue(work: () => Promise<void>): Promise<void> {
    const done = this.#work.then(work)
    this.#work = done.catch(() => undefined)
    return done
  }
}
