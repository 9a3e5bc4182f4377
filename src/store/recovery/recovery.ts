/**
 * Log recovery: checks the segments against each other and the sync mark. The recovered log is fully durable, because
 * the part beyond the sync mark is rewritten and fsynced.
 */
import { basename, dirname } from 'node:path'
import { assert, present } from '../../lib/assert.ts'
import {
  FRAME_HEADER_BYTES,
  frameEndsSegment,
  frameIndex,
  frameOffset,
  framePreviousCrc,
  frameTerm,
  headError,
} from '../../message/entry-frame.ts'
import { type CorruptRange, CorruptRanges } from '../segment/corrupt-ranges.ts'
import type { Manifest } from '../directory/manifest.ts'
import type { DescriptorPool } from '../fs/descriptor-pool.ts'
import { storeErrors } from '../common/errors.ts'
import { type FileSystem, type OpenFile, type ReadableFile, readExactly } from '../fs/file-system.ts'
import { findFrame, SCAN_CHUNK_BYTES, scanFrames } from '../segment/frame-scan.ts'
import { tolerantReader } from '../fs/tolerant-read.ts'
import { createSegment, sealSegment, syncFile } from '../commitlog/log-files.ts'
import { replayJournal } from '../journal/replay-journal.ts'
import { LogOutline, type TermRun } from '../segment/log-outline.ts'
import type { LogPosition } from '../common/log-position.ts'
import type { LogStart } from '../commitlog/log-start.ts'
import type { SegmentIndex } from '../segment/segment-index.ts'
import type { SegmentIndexes } from '../segment/segment-indexes.ts'
import { SegmentList } from '../segment/segment-list.ts'
import { JOURNAL_SUFFIX, Segment, segmentName } from '../segment/segment.ts'
import type { MarkContent } from '../commitlog/sync-mark.ts'
import { classifyTail, type TailCorruption } from './tail-corruption.ts'
import { membershipOf } from '../segment/frame-parser.ts'
import type { RecoveryReport } from '../commitlog/commit-log.ts'

export interface RecoveryDeps {
  readonly fileSystem: FileSystem
  /** The segment directory. */
  readonly directory: string
  readonly descriptors: DescriptorPool
  readonly indexes: SegmentIndexes
  readonly manifest: Manifest
  readonly start: LogStart
  readonly mark: MarkContent
  /** The last shutdown was clean, so there is no unsynced data beyond the sync mark. */
  readonly isClean: boolean
  /** Called before truncating a tail that a process crash alone cannot explain. */
  readonly onCorruptTail: (corruption: TailCorruption, damage: string) => Promise<void>
}

export interface RecoveredLog {
  readonly outline: LogOutline
  readonly segments: SegmentList
  readonly corrupt: CorruptRanges
  /** The last segment, open for writing. */
  readonly file: OpenFile
  /** The offset up to which index files cover the log. */
  readonly indexedOffset: number
  readonly report: RecoveryReport
}

/** Recovers the segments at `offsets`, the first of which is the log start. */
export async function recoverLog(deps: RecoveryDeps, offsets: readonly number[]): Promise<RecoveredLog> {
  const recovery = new Recovery(deps, offsets)
  return recovery.run()
}

class Recovery {
  readonly #deps: RecoveryDeps
  readonly #offsets: readonly number[]
  readonly #outline: LogOutline
  readonly #corrupt = new CorruptRanges()
  readonly #segments: Segment[] = []
  #scannedBytes = 0
  #rewrittenBytes = 0
  #truncatedBytes = 0
  #indexedOffset: number | undefined

  constructor(deps: RecoveryDeps, offsets: readonly number[]) {
    this.#deps = deps
    this.#offsets = offsets
    const { position, membership } = deps.start
    this.#outline = new LogOutline({
      start: position,
      end: position,
      runs: [],
      memberships: membership === undefined ? [] : [membership],
    })
  }

  async run(): Promise<RecoveredLog> {
    const { fileSystem, directory, manifest, onCorruptTail } = this.#deps
    assert(this.#offsets[0] === this.#outline.start.offset, 'the first segment must begin at the log start')
    for (const [at, offset] of this.#offsets.entries()) {
      const next = this.#offsets[at + 1]
      if (next !== undefined) await this.#recoverInner(offset, next)
    }
    const lastOffset = present(this.#offsets.at(-1), 'last segment')
    const last = { path: `${directory}/${segmentName(lastOffset)}`, start: lastOffset }
    const replay = await replayJournal({ fileSystem, directory, manifest, segment: last })
    if (replay.damage !== undefined) await onCorruptTail('corrupt', replay.damage)
    let file = await fileSystem.open(last.path, 'write')
    try {
      const segment = await this.#recoverLast(lastOffset, file, replay.damage)
      await replay.finish()
      if (segment.isFull) {
        // The crash came before the roll. The truncation of the padding may not be durable, so repeat it.
        await sealSegment(file, segment.end.offset - lastOffset)
        await file.close()
        file = await createSegment(this.#deps, segment.end.offset)
        this.#segments.push(new Segment(segment.end))
      }
    } catch (error) {
      await file.close()
      throw error
    }
    return {
      outline: this.#outline,
      segments: new SegmentList(this.#segments),
      corrupt: this.#corrupt,
      file,
      indexedOffset: this.#indexedOffset ?? lastOffset,
      report: {
        segmentCount: this.#segments.length,
        scannedBytes: this.#scannedBytes,
        rewrittenBytes: this.#rewrittenBytes,
        truncatedBytes: this.#truncatedBytes,
      },
    }
  }

  /** Recovers a segment that has a successor and was therefore fully durable. */
  async #recoverInner(offset: number, next: number): Promise<void> {
    const { fileSystem, directory, indexes, descriptors } = this.#deps
    const path = `${directory}/${segmentName(offset)}`
    const size = (await fileSystem.stat(path))?.size ?? 0
    const index = await this.#indexOf(offset)
    const segment = this.#addSegment(offset)
    const length = { path, expected: next - offset, by: segmentName(next) }
    if (size !== length.expected) throw lengthError({ ...length, size, index })
    this.#loadIndex(segment, index, next)
    // Indexes loaded from disk may be evicted. Scanned ones stay in memory until they are saved.
    if (segment.end.offset === next) return indexes.markUsed(segment)
    this.#indexedOffset ??= offset
    await descriptors.use(offset, (file) => this.#scan(segment, tolerantReader(file), next, next))
    if (this.#outline.end.offset !== next) throw lengthError({ ...length, size: this.#outline.end.offset - offset })
  }

  async #recoverLast(offset: number, file: OpenFile, journalDamage: string | undefined): Promise<Segment> {
    const { mark, isClean, directory, onCorruptTail } = this.#deps
    const size = await file.size()
    // This segment's existence proves that the previous one is durable, even if the sync mark lags.
    const durableEnd = Math.max(mark.position.offset, offset)
    const index = await this.#indexOf(offset)
    const segment = this.#addSegment(offset)
    const path = `${directory}/${segmentName(offset)}`
    if (offset + size < durableEnd) {
      const { segment: journaled } = this.#deps.manifest.journal
      const cause = journaled === offset ? `it or ${path}${JOURNAL_SUFFIX} has lost synced writes` : undefined
      throw lengthError({ path, size, expected: durableEnd - offset, by: 'sync-mark', index }, journalDamage ?? cause)
    }
    this.#loadIndex(segment, index, durableEnd)
    const reader = tolerantReader(file)
    await this.#scan(segment, reader, offset + size, durableEnd)
    this.#checkMark()
    const end = segment.end.offset
    if (end < offset + size) {
      this.#truncatedBytes = offset + size - end
      const corruption = await classifyTail({ file: reader, base: offset, from: end, until: offset + size })
      if (corruption !== undefined) await onCorruptTail(corruption, `the end of ${path} is corrupt`)
    }
    // After a crash, the page cache may show a truncation whose fsync failed.
    if (end < offset + size || !isClean) {
      await file.truncate(end - offset)
      await syncFile(file)
    }
    if (!isClean && end > durableEnd) await this.#rewrite(file, offset, durableEnd, end)
    return segment
  }

  /** A segment from before a truncation has valid frames, but not those that were acknowledged since. */
  #checkMark(): void {
    const { mark, directory } = this.#deps
    const { index, term, offset } = mark.position
    if (index <= this.#outline.start.index || this.#outline.termAt(index) === term) return
    const path = `${directory}/${segmentName(this.#offsets.findLast((start) => start < offset) ?? 0)}`
    const problem = `${path} does not have entry ${index} of term ${term}, which sync-mark records`
    throw storeErrors.create('STORE_FILE_OUTDATED', `${problem}: one of the two is an older copy`)
  }

  #addSegment(offset: number): Segment {
    assert(offset === this.#outline.end.offset, 'segments must be contiguous')
    const segment = new Segment(this.#outline.end)
    this.#segments.push(segment)
    return segment
  }

  /** The segment's index file, if it matches the log. */
  async #indexOf(offset: number): Promise<SegmentIndex | undefined> {
    const index = await this.#deps.indexes.read(offset)
    if (index === undefined) return undefined
    const before = this.#outline.end
    // Compare only offset, index and checksum: after corruption, the other fields of the previous frame are estimates.
    const isNext = index.start.offset === offset && index.start.index === before.index && index.start.crc === before.crc
    return isNext ? index : undefined
  }

  /** An index is trusted only for the durable part of its segment. */
  #loadIndex(segment: Segment, index: SegmentIndex | undefined, durableEnd: number): void {
    if (index === undefined || index.end.offset > durableEnd) return
    segment.load(index.end, index.isFull, index.points)
    this.#outline.addRuns(index.end, index.runs, index.memberships)
  }

  async #scan(segment: Segment, file: ReadableFile, until: number, durableEnd: number): Promise<void> {
    const base = segment.start.offset
    const from = segment.end.offset
    for (;;) {
      const end = await scanFrames({
        file,
        base,
        from: { position: segment.end, isChained: true },
        until,
        onFrame: (frame, position) => {
          segment.add(position, frameEndsSegment(frame, 0))
          this.#outline.add(position, membershipOf(frame))
          return !segment.isFull
        },
      })
      // Beyond the durable part, an invalid frame is a torn tail that was never reported as stable.
      if (end.problem === undefined || segment.end.offset >= durableEnd) break
      // The entry may have been acknowledged, so truncating it could let a leader be elected without it. A peer repairs
      // it.
      await this.#skipCorruption(segment, file, durableEnd)
    }
    this.#scannedBytes += segment.end.offset - from
  }

  /** Records a corrupt range in the durable part and resumes after it. */
  async #skipCorruption(segment: Segment, file: ReadableFile, durableEnd: number): Promise<void> {
    const base = segment.start.offset
    const before = segment.end
    const nextValid = await findFrame(file, base, before.offset + 1, durableEnd)
    const end =
      nextValid === undefined
        ? await this.#endOfCorruption(before, durableEnd)
        : positionBefore(present(await readExactly(file, nextValid.offset - base, FRAME_HEADER_BYTES), 'head'), before)
    const range: CorruptRange = { offset: before.offset, end: end.offset, first: before.index + 1, last: end.index }
    if (range.first > range.last) throw this.#unreadable(range, 'the neighbouring frames leave no index for it')
    const runs = this.#runsOf(range, before.term, end.term)
    const memberships = this.#deps.mark.memberships.filter(({ index }) => index >= range.first && index <= range.last)
    segment.skip(end, nextValid === undefined && durableEnd !== this.#deps.mark.position.offset)
    this.#outline.addRuns({ ...end, term: runs.at(-1)?.term ?? end.term }, runs, memberships)
    this.#corrupt.add(range)
  }

  /** The end position of corruption that extends to the sync mark or the next segment. */
  async #endOfCorruption(before: LogPosition, durableEnd: number): Promise<LogPosition> {
    const { mark, indexes, fileSystem, directory } = this.#deps
    if (mark.position.offset === durableEnd) return mark.position
    const index = await indexes.read(durableEnd)
    if (index !== undefined) return index.start
    const head = Buffer.alloc(FRAME_HEADER_BYTES)
    const bytesRead = fileSystem.readSync(`${directory}/${segmentName(durableEnd)}`, head, 0)
    if (bytesRead === head.length && headError(head, 0, bytesRead) === undefined) return positionBefore(head, before)
    throw this.#unreadable(
      { offset: before.offset, end: durableEnd },
      'the index of the last entry cannot be determined',
    )
  }

  /** The terms of corrupt entries, from equal terms on both sides or from the sync mark. */
  #runsOf(range: CorruptRange, termBefore: number, termAfter: number): TermRun[] {
    if (termBefore === termAfter) return [{ term: termBefore, first: range.first, last: range.last }]
    const runs: TermRun[] = []
    for (let next = range.first; next <= range.last;) {
      const run = this.#deps.mark.runs.find((candidate) => next >= candidate.first && next <= candidate.last)
      if (run === undefined) break
      const last = Math.min(run.last, range.last)
      runs.push({ term: run.term, first: next, last })
      next = last + 1
    }
    if (runs.at(-1)?.last === range.last) return runs
    throw this.#unreadable(range, 'the terms of the entries cannot be determined')
  }

  /**
   * Rewrites the bytes `from..to` of the last segment. After a failed fsync the page cache may hold them marked as
   * clean, so only a new write makes the next fsync effective.
   */
  async #rewrite(file: OpenFile, base: number, from: number, to: number): Promise<void> {
    for (let at = from; at < to; at += SCAN_CHUNK_BYTES) {
      const length = Math.min(SCAN_CHUNK_BYTES, to - at)
      const bytes = present(await readExactly(file, at - base, length), 'the frames that were scanned')
      await file.writev([bytes], at - base)
    }
    await syncFile(file)
    this.#rewrittenBytes = to - from
  }

  #unreadable({ offset, end }: Pick<CorruptRange, 'offset' | 'end'>, reason: string): Error {
    const base = this.#offsets.findLast((start) => start <= offset) ?? 0
    const path = `${this.#deps.directory}/${segmentName(base)}`
    return storeErrors.create(
      'STORE_UNREADABLE',
      `bytes ${offset - base} to ${end - base} of ${path} are corrupt: ${reason}`,
    )
  }
}

interface WrongLength {
  readonly path: string
  readonly size: number
  readonly expected: number
  /** The file from which `expected` follows. */
  readonly by: string
  readonly index?: SegmentIndex | undefined
}

function lengthError({ path, size, expected, by, index }: WrongLength, cause?: string): Error {
  const next = `${dirname(path)}/${segmentName(Number(basename(path)) + size)}`
  if (index?.isFull === true && index.end.offset - index.start.offset === size && size < expected) {
    return storeErrors.create('STORE_SEGMENT_MISSING', `${next} is missing, although ${by} shows that the log goes on`)
  }
  const hint = size < expected ? `: ${cause ?? `it was truncated, or ${next} is missing`}` : ''
  return storeErrors.create('STORE_SEGMENT_LENGTH', `${path} has ${size} bytes, but ${by} requires ${expected}${hint}`)
}

/**
 * The position before the frame with this header. The frame's own term serves as an upper bound on the previous term.
 */
function positionBefore(head: Buffer, before: LogPosition): LogPosition {
  return {
    offset: frameOffset(head, 0),
    index: frameIndex(head, 0) - 1,
    term: frameTerm(head, 0),
    crc: framePreviousCrc(head, 0),
    timestampMs: before.timestampMs,
  }
}
