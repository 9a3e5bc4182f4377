/** Repairs corrupt entries from a peer's copy, rechecks them, or replaces them with placeholders. */
import { present } from '../../lib/assert.ts'
import { errorCode, errorMessage } from '../../lib/errors.ts'
import { frameIndex, framePreviousCrc, frameTerm, frameTimestampMs } from '../../message/entry-frame.ts'
import type { LostMessage } from '../../message/lost-entry.ts'
import type { CorruptRange } from '../segment/corrupt-ranges.ts'
import { storeErrors } from '../common/errors.ts'
import { type FileSystem, readExactly } from '../fs/file-system.ts'
import { parseFrames, splitFrames } from '../segment/frame-parser.ts'
import { type LogPosition, positionAfter } from '../common/log-position.ts'
import type { EntryBytes, LogContents, LogReader } from './log-reader.ts'
import { lostFrames } from './lost-frames.ts'
import { segmentName } from '../segment/segment.ts'

export interface LogRepairDeps extends LogContents {
  readonly fileSystem: FileSystem
  readonly directory: string
  readonly reader: LogReader
}

export class LogRepair {
  readonly #deps: LogRepairDeps
  /** The repair in progress. Never rejects. */
  #running: Promise<void> | undefined

  constructor(deps: LogRepairDeps) {
    this.#deps = deps
  }

  async run(entries: EntryBytes): Promise<void> {
    const range = this.#deps.corrupt.all.find((candidate) => candidate.first === entries.first)
    if (range === undefined || entries.last > range.last) {
      throw invalidRepair(`entries ${entries.first} to ${entries.last} are not in a corrupt range`)
    }
    if (this.#running !== undefined) throw invalidRepair('a repair is already in progress')
    const work = this.#repair(range, entries)
    this.#running = work.catch(() => undefined)
    try {
      await work
    } finally {
      this.#running = undefined
    }
  }

  /** Rereads `range` in case the read error was transient. Entries that verify are no longer marked corrupt. */
  async recheck(range: CorruptRange): Promise<void> {
    const { corrupt, outline, reader } = this.#deps
    if (!corrupt.all.includes(range)) return
    corrupt.repaired(range, range.last + 1, range.end)
    // Each read detects one range, and the bytes after it may be corrupt too.
    for (let at = range.offset; at < outline.end.offset; at = corrupt.atOffset(at)?.end ?? Infinity) {
      const from = at
      if ((await this.#readIfValid(() => reader.frameAt(from))) !== undefined) return
    }
  }

  /**
   * Replaces corrupt entries with placeholder frames that mark them as lost. `ranges` must be adjacent; they are
   * handled together because their boundary checksums are unknown. Returns false and changes nothing unless `messages`
   * account for all their bytes (`lost-frames.ts`). Throws `RAFT_BAD_ENTRIES` if a neighbouring frame is corrupt too.
   */
  async markLost(ranges: readonly CorruptRange[], messages: readonly LostMessage[]): Promise<boolean> {
    const { outline, segments } = this.#deps
    const first = present(ranges[0], 'damage')
    const last = present(ranges.at(-1), 'damage')
    const before = await this.#before(first)
    const after = await this.#after(last)
    if (before === undefined || after === undefined) throw invalidRepair('a neighbouring frame is corrupt')
    const corruptBytes = await this.#readUnverified(ranges).catch(() => undefined)
    const ends = new Map(segments.all.flatMap(({ isFull, end }) => (isFull ? [[end.offset, end.crc]] : [])))
    const frames = lostFrames({ ...last, offset: first.offset, first: first.first }, messages, {
      ...after,
      corruptBytes,
      previousCrc: before.crc,
      segmentCrc: (offset) => ends.get(offset),
      termAt: (index) => outline.termAt(index),
    })
    if (frames === undefined) return false
    for (const range of ranges) {
      const bytes = frames.slice(range.first - first.first, range.last - first.first + 1)
      await this.run({ first: range.first, last: range.last, bytes })
    }
    return true
  }

  /**
   * Resolves when no repair is writing. A truncation must wait for this, because new entries will reuse the offsets.
   */
  async idle(): Promise<void> {
    await this.#running
  }

  /** The bytes of adjacent ranges, with zeros in place of those that are missing. */
  async #readUnverified(ranges: readonly CorruptRange[]): Promise<Buffer> {
    const { segments, fileSystem, directory } = this.#deps
    const parts: Buffer[] = []
    for (const { offset, end } of ranges) {
      const start = segments.atOffset(offset)?.start.offset ?? offset
      await using file = await fileSystem.open(`${directory}/${segmentName(start)}`, 'read')
      parts.push((await readExactly(file, offset - start, end - offset)) ?? Buffer.alloc(end - offset))
    }
    return Buffer.concat(parts)
  }

  async #repair(range: CorruptRange, entries: EntryBytes): Promise<void> {
    const { corrupt, outline, segments, fileSystem, directory } = this.#deps
    // Validate offset, index and term here; `#checkEnds` validates the checksum chain.
    const before = { ...outline.start, offset: range.offset, index: range.first - 1, term: 0 }
    const { first, last: shared, bytes } = this.#matchingPrefix(entries)
    const frames = parseFrames({ first, last: shared, bytes }, outline.runsBetween(first, shared), before, false)
    const last = frames.at(-1)
    if (last === undefined) throw invalidRepair('no entries')
    const end = positionAfter(last, 0)
    await this.#checkEnds(range, frames[0] ?? last, end)
    const segment = segments.atOffset(range.offset)
    if (segment === undefined) throw invalidRepair('the segment was deleted')
    await using file = await fileSystem.open(`${directory}/${segmentName(segment.start.offset)}`, 'write')
    try {
      await file.writev(frames, range.offset - segment.start.offset)
      await file.fdatasync()
      const written = await readExactly(file, range.offset - segment.start.offset, end.offset - range.offset)
      if (written === undefined || !written.equals(Buffer.concat(frames))) {
        throw storeErrors.create(
          'STORE_CORRUPT',
          `bytes ${range.offset} to ${end.offset} differ from the repair when read back`,
        )
      }
    } catch (error) {
      throw storeErrors.create('STORE_CORRUPT', `failed to write the repair: ${errorMessage(error)}`, error)
    }
    if (corrupt.all.includes(range)) corrupt.repaired(range, end.index + 1, end.offset)
  }

  /** The prefix of the peer's entries whose terms match this log (Log Matching). The peer's log may have diverged. */
  #matchingPrefix({ first, bytes }: EntryBytes): EntryBytes {
    const { outline } = this.#deps
    const frames = splitFrames(bytes)
    const divergesAt = frames.findIndex((frame) => outline.termAt(frameIndex(frame, 0)) !== frameTerm(frame, 0))
    const shared = divergesAt < 0 ? frames : frames.slice(0, divergesAt)
    if (shared.length === 0) throw invalidRepair(`entry ${first} has a different term on the peer`)
    return { first, last: first + shared.length - 1, bytes: shared }
  }

  /** Checks that the frames fit between their neighbours in length and checksum chain. */
  async #checkEnds(
    range: CorruptRange,
    first: Buffer,
    end: { offset: number; index: number; crc: number },
  ): Promise<void> {
    const before = await this.#before(range)
    if (before !== undefined && framePreviousCrc(first, 0) !== before.crc) {
      throw invalidRepair('the first frame does not chain to its predecessor')
    }
    if (end.index < range.last) {
      if (end.offset >= range.end) throw invalidRepair('the frames are too long')
      return
    }
    if (end.offset !== range.end) throw invalidRepair(`the frames end at ${end.offset}, expected ${range.end}`)
    const after = await this.#after(range)
    if (after !== undefined && after.crc !== end.crc) {
      throw invalidRepair('the next frame does not chain to the last frame')
    }
  }

  /** The checksum of the frame before the range; undefined if that frame is corrupt. */
  async #before({ offset }: CorruptRange): Promise<Pick<LogPosition, 'crc'> | undefined> {
    const { reader, outline } = this.#deps
    if (offset === outline.start.offset) return outline.start
    const frame = await this.#readIfValid(() => reader.frameAt(offset - 1))
    return frame && positionAfter(frame, 0)
  }

  /** The checksum of the range's last frame and an upper bound on its time, from the next frame or the log end. */
  async #after({ end }: CorruptRange): Promise<Pick<LogPosition, 'crc' | 'timestampMs'> | undefined> {
    const { reader, outline } = this.#deps
    if (end === outline.end.offset) return outline.end
    const frame = await this.#readIfValid(() => reader.frameAt(end))
    return frame && { crc: framePreviousCrc(frame, 0), timestampMs: frameTimestampMs(frame, 0) }
  }

  /** Returns undefined instead of throwing if the frame is corrupt. */
  async #readIfValid(read: () => Promise<Buffer | undefined>): Promise<Buffer | undefined> {
    try {
      return await read()
    } catch (error) {
      if (errorCode(error) !== 'STORE_CORRUPT') throw error
      return undefined
    }
  }
}

function invalidRepair(message: string): Error {
  return storeErrors.create('RAFT_BAD_ENTRIES', message)
}
