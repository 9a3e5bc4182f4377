/**
 * What follows the flushes at a distance: the sync mark, the index files, the log's start. None of it is on the way of an
 * acknowledgement.
 */
import { errorCode, toError } from '../../lib/errors.ts'
import type { CorruptRanges } from '../segment/corrupt-ranges.ts'
import type { DescriptorPool } from '../fs/descriptor-pool.ts'
import { SparseIndex } from '../segment/sparse-index.ts'
import type { FileSystem } from '../fs/file-system.ts'
import type { GroupCommit } from './group-commit.ts'
import { LACK_OF_ROOM } from '../fs/resource-retry.ts'
import type { LogFiles } from './log-files.ts'
import type { LogOutline } from '../segment/log-outline.ts'
import type { LogPosition } from '../common/log-position.ts'
import type { LogStartFile } from './log-start.ts'
import { removeSegment } from '../segment/segment-files.ts'
import type { SegmentIndex } from '../segment/segment-index.ts'
import type { SegmentIndexes } from '../segment/segment-indexes.ts'
import type { SegmentList } from '../segment/segment-list.ts'
import type { Segment } from '../segment/segment.ts'
import type { SyncMark } from './sync-mark.ts'
import type { VerifiedChunks } from '../segment/verified-chunks.ts'

export interface LogMaintenanceDeps {
  readonly fileSystem: FileSystem
  /** The folder of the segments. */
  readonly folder: string
  readonly outline: LogOutline
  readonly segments: SegmentList
  readonly bad: CorruptRanges
  readonly chunks: Pick<VerifiedChunks, 'dropBefore'>
  readonly commit: GroupCommit
  readonly files: LogFiles
  readonly indexes: SegmentIndexes
  readonly descriptors: DescriptorPool
  readonly mark: SyncMark
  readonly startFile: LogStartFile
  readonly indexEveryBytes: number
  readonly onFailed: (error: Error) => void
}

export class LogMaintenance {
  readonly #deps: LogMaintenanceDeps
  /** Up to here index files cover the log; lowered by a truncation. */
  #indexedOffset: number
  #isIndexing = false
  #dropping: Promise<void> = Promise.resolve()
  /** Dropped, and their files may be there: a full disk may have no room even to take a name out of a folder. */
  readonly #leaving: Segment[] = []

  constructor(deps: LogMaintenanceDeps, indexedOffset: number) {
    this.#deps = deps
    this.#indexedOffset = indexedOffset
  }

  /** More is durable, or less after a truncation. */
  flushed(position: LogPosition): void {
    const { mark, segments, indexEveryBytes } = this.#deps
    mark.advanced()
    const isSegmentDone =
      position.offset >= segments.last.start.offset && this.#indexedOffset < segments.last.start.offset
    if (!isSegmentDone && position.offset - this.#indexedOffset < indexEveryBytes) return
    if (this.#isIndexing) return
    this.#isIndexing = true
    this.#saveIndexes().then(
      () => {
        this.#isIndexing = false
      },
      (error: unknown) => {
        this.#isIndexing = false
        this.#deps.onFailed(toError(error))
      },
    )
  }

  /** Before the log is cut behind `to`: index files of `cut` segments go. Resolves when that is durable. */
  async truncating(to: LogPosition, cut: readonly number[]): Promise<void> {
    this.#indexedOffset = Math.min(this.#indexedOffset, cut[0] ?? to.offset)
    await this.#deps.indexes.remove(cut)
  }

  /** Everything was replaced by an empty log that begins at `offset`. */
  reset(offset: number): void {
    this.#indexedOffset = offset
  }

  /**
   * Drops whole segments below `offset` from the front: at once in memory, durable when it resolves. The last segment and
   * what is not flushed stay. `install` puts in its place what the rest of the log stands on where nothing was derived from
   * all that goes; a crash before its end does it again. What a rejection left is taken away by the next call.
   */
  dropBefore(offset: number, install?: () => Promise<void>): Promise<void> {
    const { segments, outline, bad, chunks, commit } = this.#deps
    const dropped = segments.dropBefore(Math.min(offset, commit.flushed.offset))
    this.#leaving.push(...dropped)
    if (this.#leaving.length === 0 && install === undefined) return this.#dropping
    const start = segments.first.start
    outline.dropBefore(start)
    bad.dropBefore(start.offset)
    chunks.dropBefore(start.offset)
    const membership = outline.membershipAt(start.index)
    const work = this.#dropping.then(async () => {
      const { fileSystem, folder, startFile, descriptors, files } = this.#deps
      if (install !== undefined) {
        await startFile.save({ position: start, membership, resetting: 'front' })
        await install()
      }
      // First what the next start believes, then the files: a crash between leaves files that it removes.
      await startFile.save({ position: start, membership, resetting: false })
      files.dropped(start.offset)
      for (let leaving = this.#leaving[0]; leaving !== undefined; leaving = this.#leaving[0]) {
        descriptors.forget(leaving.start.offset)
        await removeSegment(fileSystem, folder, leaving.start.offset)
        this.#leaving.shift()
      }
      await fileSystem.fsyncFolder(folder)
    })
    this.#dropping = work.catch(() => undefined)
    return work
  }

  /** Everything that a start wants to find, as of now. */
  async settle(): Promise<void> {
    await this.#dropping
    await this.#deps.indexes.idle()
    await this.#deps.mark.flush()
    await this.#saveIndexes()
  }

  async #saveIndexes(): Promise<void> {
    const { segments, commit } = this.#deps
    try {
      for (const segment of segments.all) {
        if (segment.end.offset <= this.#indexedOffset && segment !== segments.last) continue
        if (!segment.isEmpty && segment.start.offset < commit.flushed.offset) await this.#saveIndex(segment)
      }
    } catch (error) {
      // Derived: without room for it the next start reads the log instead.
      if (!LACK_OF_ROOM.has(errorCode(error) ?? '')) throw error
    }
  }

  async #saveIndex(segment: Segment): Promise<void> {
    const { mark, indexes } = this.#deps
    // An index is believed up to the mark only.
    await mark.flush()
    if (segment.points === undefined) await indexes.loadPoints(segment)
    await indexes.save(() => this.#indexOf(segment))
  }

  /** What is durable of the segment; undefined while that is in doubt. */
  #indexOf(segment: Segment): SegmentIndex | undefined {
    const { commit, outline, mark, segments, indexes } = this.#deps
    if (commit.isTruncating || !segments.all.includes(segment) || segment.points === undefined) return undefined
    const flushed = commit.flushed
    const end = flushed.offset >= segment.end.offset ? segment.end : flushed
    if (end.offset <= segment.start.offset || end.offset > mark.offset) return undefined
    const points = new SparseIndex()
    for (const point of segment.points) if (point.index <= end.index) points.addAlways(point.index, point.offset)
    const first = segment.start.index + 1
    this.#indexedOffset = Math.max(this.#indexedOffset, end.offset)
    if (segment !== segments.last) indexes.keep(segment)
    return {
      start: segment.start,
      end,
      isFull: segment.isFull && end === segment.end,
      runs: outline.runsBetween(first, end.index),
      memberships: outline.memberships.filter(({ index }) => index >= first && index <= end.index),
      points,
    }
  }
}
