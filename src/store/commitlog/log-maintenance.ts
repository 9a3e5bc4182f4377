/**
 * Background work after flushes: the sync mark, segment indexes and the log start. Acknowledgements never wait for it.
 */
import { toError } from '../../lib/errors.ts'
import { traced } from '../common/activities.ts'
import type { DescriptorPool } from '../fs/descriptor-pool.ts'
import { SparseIndex } from '../segment/sparse-index.ts'
import type { FileSystem } from '../fs/file-system.ts'
import type { GroupCommit } from './group-commit.ts'
import { isExhaustion } from '../fs/resource-retry.ts'
import type { LogFiles } from './log-files.ts'
import type { LogPosition } from '../common/log-position.ts'
import type { LogContents } from './log-reader.ts'
import type { LogStartFile } from './log-start.ts'
import { removeSegment, type Segment } from '../segment/segment.ts'
import type { SegmentIndex } from '../segment/segment-index.ts'
import type { SegmentIndexes } from '../segment/segment-indexes.ts'
import type { SyncMark } from './sync-mark.ts'
import type { VerifiedChunks } from '../segment/verified-chunks.ts'

export interface LogMaintenanceDeps extends LogContents {
  readonly fileSystem: FileSystem
  /** The segment directory. */
  readonly directory: string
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
  /** The offset up to which index files cover the log. Lowered by a truncation. */
  #indexedOffset: number
  #isIndexing = false
  #dropping: Promise<void> = Promise.resolve()
  /** Dropped segments whose files are not deleted yet. On a full disk even unlink can fail. */
  readonly #pendingDeletes: Segment[] = []

  constructor(deps: LogMaintenanceDeps, indexedOffset: number) {
    this.#deps = deps
    this.#indexedOffset = indexedOffset
  }

  /** Called when the durable position changes. */
  flushed(position: LogPosition): void {
    const { mark, segments, indexEveryBytes } = this.#deps
    mark.advanced()
    const isSegmentDone =
      position.offset >= segments.last.start.offset && this.#indexedOffset < segments.last.start.offset
    if (!isSegmentDone && position.offset - this.#indexedOffset < indexEveryBytes) return
    if (this.#isIndexing) return
    this.#isIndexing = true
    void traced('segmentIndex', () => this.#saveIndexes())
      .catch((error: unknown) => this.#deps.onFailed(toError(error)))
      .then(() => {
        this.#isIndexing = false
      })
  }

  /** Durably removes the index files of the affected segments before a truncation. */
  async truncating(to: LogPosition, affected: readonly number[]): Promise<void> {
    this.#indexedOffset = Math.min(this.#indexedOffset, affected[0] ?? to.offset)
    await this.#deps.indexes.remove(affected)
  }

  /** Restarts on an empty log at `offset`. */
  reset(offset: number): void {
    this.#indexedOffset = offset
  }

  /**
   * Deletes the flushed, inactive segments below `offset`. Immediate in memory, durable on resolution. `install`
   * installs a snapshot that covers the deleted entries, and is rerun after a crash. The next call cleans up after a
   * failure. Files are freed gradually while `hasTime` returns true.
   */
  dropBefore(offset: number, install?: () => Promise<void>, hasTime?: () => boolean): Promise<void> {
    const { segments, outline, corrupt, chunks, commit } = this.#deps
    const dropped = segments.dropBefore(Math.min(offset, commit.flushed.offset))
    this.#pendingDeletes.push(...dropped)
    if (this.#pendingDeletes.length === 0 && install === undefined) return this.#dropping
    const start = segments.first.start
    outline.dropBefore(start)
    corrupt.dropBefore(start.offset)
    chunks.dropBefore(start.offset)
    const membership = outline.membershipAt(start.index)
    const work = this.#dropping.then(async () => {
      const { fileSystem, directory, startFile, descriptors, files } = this.#deps
      if (install !== undefined) {
        await startFile.save({ position: start, membership, replacing: 'front' })
        await install()
      }
      // Persist the new start before deleting files. After a crash in between, startup removes the leftovers.
      await startFile.save({ position: start, membership, replacing: false })
      files.dropped(start.offset)
      for (let segment = this.#pendingDeletes[0]; segment !== undefined; segment = this.#pendingDeletes[0]) {
        const deleted = segment.start.offset
        descriptors.evict(deleted)
        const mayShrink = (): boolean => hasTime?.() === true && !descriptors.isInUse(deleted)
        await traced('retention', () => removeSegment(fileSystem, directory, deleted, mayShrink))
        this.#pendingDeletes.shift()
      }
      await traced('retention', () => fileSystem.fsyncDirectory(directory))
    })
    this.#dropping = work.catch(() => undefined)
    return work
  }

  /** Completes all background work, so that the next start is fast. */
  async drain(): Promise<void> {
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
      // Indexes are derived data: without them the next start scans the log.
      if (!isExhaustion(error)) throw error
    }
  }

  async #saveIndex(segment: Segment): Promise<void> {
    const { mark, indexes } = this.#deps
    // An index is trusted only up to the sync mark.
    await mark.flush()
    if (segment.points === undefined) await indexes.loadPoints(segment)
    await indexes.save(() => this.#indexOf(segment))
  }

  /** The index of the segment's durable part; undefined while that is uncertain. */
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
    if (segment !== segments.last) indexes.markUsed(segment)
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
