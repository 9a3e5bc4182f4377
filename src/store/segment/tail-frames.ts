import type { DescriptorPool } from '../fs/descriptor-pool.ts'
import { findFrame, scanFrames } from './frame-scan.ts'
import type { OpenFile, ReadableFile } from '../fs/file-system.ts'
import { tolerantReader } from '../fs/tolerant-read.ts'
import type { LogPosition } from '../common/log-position.ts'
import { endBeforePadding } from './padding.ts'

export interface TailFrames {
  readonly frames: readonly Buffer[]
  /** Corrupt or unreadable byte ranges between the frames, ascending. */
  readonly corruptRanges: readonly { readonly offset: number; readonly end: number }[]
}

/** Reads the frames after `to` from the segments with the given start offsets. */
export async function readFramesAfter(
  descriptors: Pick<DescriptorPool, 'use'>,
  to: LogPosition,
  segments: readonly number[],
): Promise<TailFrames> {
  const scan = new TailScan(to)
  for (const base of segments) await descriptors.use(base, (file) => scan.scanSegment(file, base))
  return scan
}

class TailScan implements TailFrames {
  readonly frames: Buffer[] = []
  readonly corruptRanges: { readonly offset: number; readonly end: number }[] = []
  #position: LogPosition
  /** False after corruption, when the previous checksum is unknown. */
  #isChained = true

  constructor(from: LogPosition) {
    this.#position = from
  }

  async scanSegment(file: OpenFile, base: number): Promise<void> {
    const until = base + (await file.size())
    const reader = tolerantReader(file)
    while (this.#position.offset < until) {
      const next = await this.#next(reader, base, until)
      const { offset } = this.#position
      const end = next?.offset ?? base + (await endBeforePadding(reader, offset - base, until - base))
      if (end > offset) this.corruptRanges.push({ offset, end })
      this.#position = { ...this.#position, offset: next?.offset ?? until, index: (next?.index ?? 0) - 1 }
      this.#isChained = false
    }
  }

  /** Collects frames up to the first invalid one, and returns the position of the next valid frame. */
  async #next(file: ReadableFile, base: number, until: number): Promise<{ offset: number; index: number } | undefined> {
    await scanFrames({
      file,
      base,
      from: { position: this.#position, isChained: this.#isChained },
      until,
      onFrame: (frame, end) => {
        this.#position = end
        this.#isChained = true
        return this.frames.push(frame) > 0
      },
    })
    return findFrame(file, base, this.#position.offset, until)
  }
}
