/** Putting a peer's bytes in the place of rotted ones, and looking again at what nobody brings. */
import { present } from '../../lib/assert.ts'
import { errorCode, errorMessage } from '../../lib/errors.ts'
import { frameIndex, framePreviousCrc, frameTerm, frameTimestampMs } from '../../message/entry-frame.ts'
import type { LostMessage } from '../../message/lost-entry.ts'
import type { BadRange, CorruptRanges } from '../segment/corrupt-ranges.ts'
import { storeErrors } from '../common/errors.ts'
import { type FileSystem, readExactly } from '../fs/file-system.ts'
import { framesOf, splitFrames } from '../segment/frame-parser.ts'
import type { LogOutline } from '../segment/log-outline.ts'
import { type LogPosition, positionAfter } from '../common/log-position.ts'
import type { EntryBytes, LogReader } from './log-reader.ts'
import { lostFrames } from './lost-frames.ts'
import { segmentName } from '../segment/segment.ts'
import type { SegmentList } from '../segment/segment-list.ts'

export interface LogRepairDeps {
  readonly fileSystem: FileSystem
  readonly folder: string
  readonly outline: LogOutline
  readonly segments: SegmentList
  readonly bad: CorruptRanges
  readonly reader: LogReader
}

export class LogRepair {
  readonly #deps: LogRepairDeps
  /** The repair under way, however it ends. */
  #running: Promise<void> | undefined

  constructor(deps: LogRepairDeps) {
    this.#deps = deps
  }

  async run(entries: EntryBytes): Promise<void> {
    const range = this.#deps.bad.all.find((one) => one.first === entries.first)
    if (range === undefined || entries.last > range.last) {
      throw refused(`entries ${entries.first} to ${entries.last} are not damaged here`)
    }
    if (this.#running !== undefined) throw refused('a repair is under way')
    const work = this.#repair(range, entries)
    this.#running = work.catch(() => undefined)
    try {
      await work
    } finally {
      this.#running = undefined
    }
  }

  /** Reads `range` anew: a disk may have failed for a moment to give it. What is sound by now is damaged no more. */
  async readAgain(range: BadRange): Promise<void> {
    const { bad, outline, reader } = this.#deps
    if (!bad.all.includes(range)) return
    bad.repaired(range, range.last + 1, range.end)
    // A reader finds one stretch at a time: what follows it may be damaged, too.
    for (let at = range.offset; at < outline.end.offset; at = bad.atOffset(at)?.end ?? Infinity) {
      const from = at
      if ((await this.#sound(() => reader.frameAt(from))) !== undefined) return
    }
  }

  /**
   * Puts frames in the place of damaged ones that say that these are lost. `ranges` follow each other without a sound entry in between:
   * none of these knows the checksum of another. False, with nothing done, where `messages` are not all that they held
   * (`lost-frames.ts`). Throws `RAFT_BAD_ENTRIES` where what is around them is damaged, too.
   */
  async giveUp(ranges: readonly BadRange[], messages: readonly LostMessage[]): Promise<boolean> {
    const { outline, segments } = this.#deps
    const [first, last] = [present(ranges[0], 'damage'), present(ranges.at(-1), 'damage')]
    const before = await this.#before(first)
    const behind = await this.#behind(last)
    if (before === undefined || behind === undefined) throw refused('a neighbour is damaged')
    const ends = new Map(segments.all.flatMap(({ isFull, end }) => (isFull ? [[end.offset, end.crc]] : [])))
    const frames = lostFrames({ ...last, offset: first.offset, first: first.first }, messages, {
      ...behind,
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

  /** Resolves when no repair writes any more. Whoever cuts the log waits for it: other entries come to lie there then. */
  async idle(): Promise<void> {
    await this.#running
  }

  async #repair(range: BadRange, entries: EntryBytes): Promise<void> {
    const { bad, outline, segments, fileSystem, folder } = this.#deps
    // What is damaged says nothing of the frame before it: its own offset, index and term must do, and the chain at its end.
    const before = { ...outline.start, offset: range.offset, index: range.first - 1, term: 0 }
    const { first, last: shared, bytes } = this.#sharedPart(entries)
    const frames = framesOf({ first, last: shared, bytes }, outline.runsBetween(first, shared), before, false)
    const last = frames.at(-1)
    if (last === undefined) throw refused('no entries')
    const end = positionAfter(last, 0)
    await this.#checkEnds(range, frames[0] ?? last, end)
    const segment = segments.atOffset(range.offset)
    if (segment === undefined) throw refused('the segment is gone')
    const file = await fileSystem.open(`${folder}/${segmentName(segment.start.offset)}`, 'write')
    try {
      await file.writev(frames, range.offset - segment.start.offset)
      await file.fdatasync()
      const written = await readExactly(file, range.offset - segment.start.offset, end.offset - range.offset)
      if (written === undefined || !written.equals(Buffer.concat(frames))) {
        throw storeErrors.create(
          'STORE_ROT',
          `bytes ${range.offset} to ${end.offset} do not hold what is written to them`,
        )
      }
    } catch (error) {
      throw storeErrors.create('STORE_ROT', `the disk did not take the repair: ${errorMessage(error)}`, error)
    } finally {
      await file.close()
    }
    if (bad.all.includes(range)) bad.repaired(range, end.index + 1, end.offset)
  }

  /**
   * The entries up to where the peer's log parts from this one, by their terms (Log Matching): it may be the very log that
   * this one is to be cut for.
   */
  #sharedPart({ first, bytes }: EntryBytes): EntryBytes {
    const { outline } = this.#deps
    const frames = splitFrames(bytes)
    const parting = frames.findIndex((frame) => outline.termAt(frameIndex(frame, 0)) !== frameTerm(frame, 0))
    const shared = parting < 0 ? frames : frames.slice(0, parting)
    if (shared.length === 0) throw refused(`entry ${first} of the peer is another one`)
    return { first, last: first + shared.length - 1, bytes: shared }
  }

  /** The bytes fit between their neighbours, in length and in the chain of checksums. */
  async #checkEnds(range: BadRange, first: Buffer, end: { offset: number; index: number; crc: number }): Promise<void> {
    const before = await this.#before(range)
    if (before !== undefined && framePreviousCrc(first, 0) !== before.crc) {
      throw refused('the first frame does not follow the one before it')
    }
    if (end.index < range.last) {
      if (end.offset >= range.end) throw refused('the frames are too long')
      return
    }
    if (end.offset !== range.end) throw refused(`the frames end at ${end.offset} in place of ${range.end}`)
    const behind = await this.#behind(range)
    if (behind !== undefined && behind.crc !== end.crc) throw refused('what is behind does not follow the last frame')
  }

  /** What is known of the last frame before `range`; undefined where it is damaged itself. */
  async #before({ offset }: BadRange): Promise<Pick<LogPosition, 'crc'> | undefined> {
    const { reader, outline } = this.#deps
    if (offset === outline.start.offset) return outline.start
    const frame = await this.#sound(() => reader.frameAt(offset - 1))
    return frame && positionAfter(frame, 0)
  }

  /** What the frame behind `range`, or the end of the log, says of its last one: the checksum, and a time that it is no younger than. */
  async #behind({ end }: BadRange): Promise<Pick<LogPosition, 'crc' | 'timestampMs'> | undefined> {
    const { reader, outline } = this.#deps
    if (end === outline.end.offset) return outline.end
    const frame = await this.#sound(() => reader.frameAt(end))
    return frame && { crc: framePreviousCrc(frame, 0), timestampMs: frameTimestampMs(frame, 0) }
  }

  /** A neighbour may be damaged itself: then it says nothing. */
  async #sound(read: () => Promise<Buffer | undefined>): Promise<Buffer | undefined> {
    try {
      return await read()
    } catch (error) {
      if (errorCode(error) !== 'STORE_ROT') throw error
      return undefined
    }
  }
}

function refused(message: string): Error {
  return storeErrors.create('RAFT_BAD_ENTRIES', message)
}
