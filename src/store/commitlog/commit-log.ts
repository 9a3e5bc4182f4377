/**
 * The log: entries in memory and on disk. What changes it takes effect in memory at once and is queued for the disk in
 * the same order; `stable` tells when the disk has it.
 *
 * Invariants: `flushedOffset <= writtenOffset <= endOffset`, unless a truncation is queued. What is not written yet is in
 * the tail cache. Frames follow each other without gaps, in offset, index and checksum chain.
 */
import { assert } from '../../lib/assert.ts'
import type { Loan } from '../../lib/buffer-pool.ts'
import type { Clock } from '../../lib/clock.ts'
import {
  type EntryDraft,
  FRAME_HEADER_BYTES,
  FrameKind,
  type FramePlace,
  entryLength,
  frameEndsSegment,
  frameOffset,
  writeEntry,
  writePlainEntry,
} from '../../message/entry-frame.ts'
import type { LostMessage } from '../../message/lost-entry.ts'
import type { BadRange, CorruptRanges } from '../segment/corrupt-ranges.ts'
import { framesOf } from '../segment/frame-parser.ts'
import type { FlushMode, GroupCommit } from './group-commit.ts'
import type { EntryId, LogOutline, MembershipBytes, TermRun } from '../segment/log-outline.ts'
import { type LogPosition, positionAfter } from '../common/log-position.ts'
import type { EntryBytes, LogReader } from './log-reader.ts'
import type { LogRepair } from './log-repair.ts'
import type { LogReset, ResetTo } from './log-reset.ts'
import type { LogMaintenance } from './log-maintenance.ts'
import type { PositionLookup } from './position-lookup.ts'
import { type RecoveryReport, membershipOf } from '../recovery/recovery.ts'
import type { SegmentList } from '../segment/segment-list.ts'
import type { TailCache } from '../segment/tail-cache.ts'

/** Where the records of an entry lie, and since when. */
export interface Appended {
  /** Offset of each record in the CommitLog. */
  readonly offsets: readonly number[]
  readonly timestampMs: number
}

export interface CommitLogState {
  /** The entry before the first one kept. */
  readonly start: EntryId
  /** Of all entries kept, ascending, without gaps, from `start.index + 1`. */
  readonly runs: readonly TermRun[]
  /** Ascending; the first may be the one that the log start stands on. Bytes as `appendMembership` was given them. */
  readonly memberships: readonly MembershipBytes[]
}

/** One file of the log, for retention and status. */
export interface SegmentInfo {
  readonly startOffset: number
  readonly endOffset: number
  readonly lastIndex: number
  /** Store time of its last entry. */
  readonly lastTimestampMs: number
}

/** The parts, as `open-log.ts` puts them together. */
export interface CommitLogParts {
  readonly clock: Clock
  readonly outline: LogOutline
  readonly segments: SegmentList
  readonly tail: TailCache
  readonly bad: CorruptRanges
  readonly reader: LogReader
  readonly commit: GroupCommit
  readonly upkeep: LogMaintenance
  readonly repair: LogRepair
  readonly reset: LogReset
  readonly positions: PositionLookup
  readonly segmentBytes: number
  readonly report: RecoveryReport
  /** Closes the files; `end` is given when all is durable. */
  readonly close: (end: LogPosition | undefined) => Promise<void>
}

/**
 * Store time pauses while the clock is up to this far behind the last entry, so that routine adjustments and failovers keep the log
 * sorted. After a larger step it follows the clock (`clock-steps.ts`).
 */
const ABSORBED_STEP_MS = 1_000

export class CommitLog {
  readonly #parts: CommitLogParts

  constructor(parts: CommitLogParts) {
    this.#parts = parts
  }

  /* What there is. */

  state(): CommitLogState {
    const { outline } = this.#parts
    const { index, term } = outline.start
    return { start: { index, term }, runs: [...outline.runs], memberships: [...outline.memberships] }
  }

  /** The place before the first entry kept. */
  get start(): LogPosition {
    return this.#parts.outline.start
  }

  /** The place behind the last entry, in memory. */
  get end(): LogPosition {
    return this.#parts.outline.end
  }

  /** Up to here everything is durable. */
  get flushed(): LogPosition {
    return this.#parts.commit.flushed
  }

  /** Bytes that wait for the disk: who admits more looks here. */
  get pendingBytes(): number {
    return this.#parts.commit.pendingBytes
  }

  /** The newest frames, in memory: all that are not written, and others up to `tailCacheBytes`. */
  get cachedBytes(): number {
    return this.#parts.tail.byteLength
  }

  get isDiskFull(): boolean {
    return this.#parts.commit.isDiskFull
  }

  /** What opening found and did. */
  get recovery(): RecoveryReport {
    return this.#parts.report
  }

  /** Term of an entry kept, or of the one that the log starts after. */
  termAt(index: number): number | undefined {
    return this.#parts.outline.termAt(index)
  }

  /** Ascending; the last one grows. */
  segments(): SegmentInfo[] {
    return this.#parts.segments.all.map((segment) => ({
      startOffset: segment.start.offset,
      endOffset: segment.end.offset,
      lastIndex: segment.end.index,
      lastTimestampMs: segment.end.timestampMs,
    }))
  }

  /* Changes. */

  /** Leader: encodes `draft` once as entry `id`; the same memory goes to disk, cache and peers. */
  append(id: EntryId, draft: EntryDraft): Appended {
    const length = entryLength(draft)
    const place = this.#place(id, length)
    let offsets: readonly number[] = []
    this.#add(length, (frame) => (offsets = writeEntry(draft, frame, 0, length, place)))
    return { offsets, timestampMs: place.timestampMs }
  }

  /** Leader: the empty entry of a new term (Raft §8). */
  appendEmpty(id: EntryId): void {
    this.#appendPlain(FrameKind.empty, id, undefined)
  }

  /** Leader: a membership, as bytes that only the caller understands. */
  appendMembership(id: EntryId, membership: Uint8Array): void {
    this.#appendPlain(FrameKind.membership, id, membership)
  }

  /**
   * Follower: copies of frames as they came, all or none. Throws `RAFT_BAD_ENTRIES` unless each is whole and sound, follows the one
   * before, and has its index of `first..last` and its term of `runs`.
   */
  appendFrames(
    entries: { readonly first: number; readonly last: number; readonly bytes: readonly Uint8Array[] },
    runs: readonly TermRun[],
    checkContents?: (frames: readonly Buffer[]) => void,
  ): void {
    assert(entries.first === this.end.index + 1, 'entries % to % follow %', entries.first, entries.last, this.end.index)
    const frames = framesOf(entries, runs, this.end)
    checkContents?.(frames)
    for (const frame of frames) this.#add(frame.length, (copy) => copy.set(frame))
  }

  /**
   * The frames of `entries`, verified as by `appendFrames` against the kept entry before them. Undefined while corruption hides
   * where that entry ends.
   */
  verifyFrames(
    entries: Parameters<CommitLog['appendFrames']>[0],
    runs: readonly TermRun[],
  ): readonly Buffer[] | undefined {
    const after = this.#parts.positions.behind(entries.first - 1)
    return after === undefined ? undefined : framesOf(entries, runs, after)
  }

  /**
   * Drops every entry after `index`, which is kept or is the log's start: nothing of them is ever read again. Or, while
   * the way there is damaged, nothing, and returns false: `badRanges` comes to name what has to be repaired first.
   */
  truncateAfter(index: number): boolean {
    const { outline, segments, tail, bad, reader, commit, positions } = this.#parts
    if (index === outline.end.index) return true
    const to = positions.behind(index)
    if (to === undefined) return false
    outline.truncateAfter(to)
    segments.truncateAfter(to)
    tail.truncateAfter(index)
    bad.truncateAfter(index, to.offset)
    reader.truncateAfter(to.offset)
    commit.truncate(to)
    return true
  }

  /**
   * Resolves when everything appended and truncated before is stable: with sync flush after fdatasync, with async flush
   * once written (and within its bounds). Undefined: it is already. A rejection means that the disk can no longer be
   * believed: the node ends.
   */
  stable(): Promise<void> | undefined {
    return this.#parts.commit.stable()
  }

  /** Resolves when everything appended before, up to offset `through`, is on the disk, whatever the mode. */
  flush(through = Infinity): Promise<void> {
    return this.#parts.commit.flush(through)
  }

  /** Everything up to this entry is durable. */
  get durableIndex(): number {
    return this.#parts.commit.durableIndex
  }

  setFlushMode(mode: FlushMode): void {
    this.#parts.commit.setMode(mode)
  }

  /**
   * Drops whole segments whose bytes all lie below `offset`: at once in memory, durable when it resolves. The segment that
   * grows always stays.
   */
  dropBefore(offset: number): Promise<void> {
    return this.#parts.upkeep.dropBefore(offset)
  }

  /**
   * Lets the log start at `to.start`: what it has from there on stays, and otherwise it is empty. No other change may be
   * under way. Durable when it resolves; a crash leaves either the old log or the new one.
   */
  reset(to: ResetTo): Promise<void> {
    return this.#parts.reset.run(to)
  }

  /** From now on nothing waits for room on a full disk: it fails with `STORE_CLOSED`, and the log is to be abandoned. */
  endWaits(): void {
    this.#parts.commit.endWaits()
  }

  /** Writes what is left, saves what makes the next start fast, and closes the files. */
  async close(): Promise<void> {
    const { commit, upkeep, close } = this.#parts
    let end: LogPosition | undefined
    try {
      await commit.flush()
      await upkeep.settle()
      end = commit.flushed
    } finally {
      commit.close()
      await close(end)
    }
  }

  /** Closes the files as they are: for a node that ends because its disk failed. */
  async abandon(): Promise<void> {
    this.#parts.commit.close()
    await this.#parts.close(undefined)
  }

  /**
   * Entries from `first`, at most up to `last` and about `maxBytes`, at least one. Undefined when any of `first..last` is
   * not kept (any more, or yet). At once when memory holds them. Rejects with `STORE_ROT` when the first is damaged.
   * The bytes stay as they are until `loan` ends; without one, for good.
   */
  read(first: number, last: number, maxBytes: number, loan?: Loan): ReturnType<LogReader['read']> {
    return this.#parts.reader.read(first, last, maxBytes, loan)
  }

  /** Bytes of the frames `first..last`; an estimate where the disk would have to tell. */
  byteLength(first: number, last: number): number {
    if (last < first) return 0
    const { positions } = this.#parts
    return Math.max(0, positions.offsetAbout(last + 1) - positions.offsetAbout(first))
  }

  /** The frame that holds byte `offset`, if it is in memory; lent as by `read`. Called for every message that is pulled. */
  frameInMemory(offset: number, loan?: Loan): Buffer | undefined {
    return this.#parts.reader.frameInMemory(offset, loan)
  }

  /** The verified frame that holds byte `offset`; undefined when it is not kept; lent as by `read`. Rejects with `STORE_ROT`. */
  frameAt(offset: number, loan?: Loan): Promise<Buffer | undefined> {
    return this.#parts.reader.frameAt(offset, loan)
  }

  /** What is known to have rotted, ascending. */
  badRanges(): readonly BadRange[] {
    return this.#parts.bad.all
  }

  /**
   * Puts a peer's bytes in the place of damaged ones: entries from the first one of a bad range, at most to its last, up to
   * where both logs are the same. Durable when it resolves. Throws `RAFT_BAD_ENTRIES` when they do not fit there.
   */
  repairEntries(entries: EntryBytes): Promise<void> {
    return this.#parts.repair.run(entries)
  }

  /** Reads what is damaged anew, for the disk may have failed for a moment to give it, and finds all that is damaged behind it. */
  readAgain(range: BadRange): Promise<void> {
    return this.#parts.repair.readAgain(range)
  }

  /** Damaged entries are lost: see `LogRepair.giveUp`. Durable when it resolves. */
  giveUp(ranges: readonly BadRange[], messages: readonly LostMessage[]): Promise<boolean> {
    return this.#parts.repair.giveUp(ranges, messages)
  }

  #place(id: EntryId, length: number): FramePlace {
    const { outline, segments, clock, segmentBytes } = this.#parts
    const { end } = outline
    const nowMs = Math.floor(clock.nowMs())
    assert(id.index === end.index + 1, 'entry % follows %', id.index, end.index)
    return {
      index: id.index,
      term: id.term,
      offset: end.offset,
      timestampMs: end.timestampMs - nowMs > ABSORBED_STEP_MS ? nowMs : Math.max(end.timestampMs, nowMs),
      previousCrc: end.crc,
      endsSegment: end.offset + length - segments.last.start.offset >= segmentBytes,
    }
  }

  #appendPlain(kind: FrameKind, id: EntryId, command: Uint8Array | undefined): void {
    const length = FRAME_HEADER_BYTES + (command?.length ?? 0)
    const place = this.#place(id, length)
    this.#add(length, (frame) => writePlainEntry(kind, command, frame, 0, place))
  }

  /** Adds the next frame everywhere: `write` makes it, sound and in its place. */
  #add(length: number, write: (frame: Buffer) => void): void {
    const { outline, segments, tail, commit } = this.#parts
    const frame = tail.push(length, write)
    const end = positionAfter(frame, 0)
    assert(frameOffset(frame, 0) === outline.end.offset, 'frames follow each other')
    const isLast = frameEndsSegment(frame, 0)
    outline.add(end, membershipOf(frame))
    segments.last.add(end, isLast)
    commit.write(frame, end)
    if (isLast) {
      segments.roll(end)
      commit.roll(end)
    }
    tail.evict(commit.writtenOffset)
  }
}
