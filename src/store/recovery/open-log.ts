/** Opens the CommitLog of a data directory: runs recovery and wires the components together. */
import { allows } from '../../domain/feature-levels.ts'
import { present } from '../../lib/assert.ts'
import { BufferPool } from '../../lib/buffer-pool.ts'
import type { Clock } from '../../lib/clock.ts'
import type { CorruptRange } from '../segment/corrupt-ranges.ts'
import { ChunkLoader } from '../segment/chunk-loader.ts'
import { CommitLog } from '../commitlog/commit-log.ts'
import { DescriptorPool } from '../fs/descriptor-pool.ts'
import { storeErrors } from '../common/errors.ts'
import type { DataDirectory } from '../directory/data-directory.ts'
import { observedTarget, type SyncObserver } from '../commitlog/commit-target.ts'
import { GroupCommit, type GroupCommitOptions } from '../commitlog/group-commit.ts'
import { createLog, LogFiles, type LogSetupDeps } from '../commitlog/log-files.ts'
import { readFramesAfter, type TailFrames } from '../segment/tail-frames.ts'
import { LOG_ORIGIN, type LogPosition } from '../common/log-position.ts'
import { LogReader } from '../commitlog/log-reader.ts'
import { LogRepair } from '../commitlog/log-repair.ts'
import { LogSnapshotInstaller } from '../commitlog/log-snapshot-installer.ts'
import { type LogStart, LogStartFile } from '../commitlog/log-start.ts'
import { LogMaintenance } from '../commitlog/log-maintenance.ts'
import { Padding } from '../segment/padding.ts'
import { PositionLookup } from '../commitlog/position-lookup.ts'
import { type RecoveredLog, recoverLog } from './recovery.ts'
import { listSegments, segmentName } from '../segment/segment.ts'
import { Scrub, type ScrubOptions } from '../commitlog/scrub.ts'
import { SegmentIndexes } from '../segment/segment-indexes.ts'
import { type MarkContent, markContent, SyncMark, SyncMarkFile } from '../commitlog/sync-mark.ts'
import { TailCache } from '../segment/tail-cache.ts'
import type { TailCorruption } from './tail-corruption.ts'
import { VerifiedChunks } from '../segment/verified-chunks.ts'

export interface CommitLogOptions extends GroupCommitOptions, ScrubOptions {
  /** A segment ends with the frame that reaches this size. */
  readonly segmentBytes: number
  readonly tailCacheBytes: number
  /** Size of the cache of verified chunks for cold reads. */
  readonly readCacheBytes: number
  /** Bytes read and verified at a time. */
  readonly readChunkBytes: number
  /** Maximum segments open for reading, and maximum sparse indexes in memory. */
  readonly maxOpenSegments: number
  /** Delay between a flush and the write of the sync mark. */
  readonly markDelayMs: number
  /** The active segment's index is saved after this many bytes. Bounds the scan at startup. */
  readonly indexEveryBytes: number
}

const MIB = 1024 * 1024

export const DEFAULT_COMMIT_LOG_OPTIONS: CommitLogOptions = {
  mode: 'sync',
  maxUnflushedBytes: 64 * MIB,
  maxUnflushedMs: 1000,
  retryMs: 500,
  segmentBytes: 1024 * MIB,
  tailCacheBytes: 8 * MIB,
  readCacheBytes: 16 * MIB,
  readChunkBytes: 256 * 1024,
  maxOpenSegments: 16,
  markDelayMs: 100,
  indexEveryBytes: 64 * MIB,
  scrubBytesPerSecond: 4 * MIB,
  scrubPauseMs: 3_600_000,
}

export interface CommitLogHooks {
  /** The disk became full (true) or has free space again (false). No entry becomes stable while it is full. */
  readonly onDiskFull: (full: boolean) => void
  /** The disk failed; the node must stop. */
  readonly onFailed: (error: Error) => void
  /** A read found corruption. */
  readonly onCorruption: (range: CorruptRange) => void
  /** Observes each fsync. */
  readonly syncObserver?: SyncObserver
  /** Called with the frames that a truncation to `to` will remove. The truncation waits for it. */
  readonly beforeTruncate?: (to: LogPosition, tail: TailFrames) => Promise<void>
  /** Called during recovery for damage to the tail that a process crash alone cannot explain, before it is removed. */
  readonly onCorruptTail?: (corruption: TailCorruption, damage: string) => Promise<void>
  /** Installs the staged snapshot (`log-snapshot-installer.ts`). Rerun after a crash. */
  readonly installSnapshot: () => Promise<void>
}

export interface OpenLogDeps {
  readonly directory: DataDirectory
  /** The segment directory, if it is not `commitlog` in the data directory (RocketMQ storePathCommitLog). */
  readonly segmentDirectory?: string
  readonly clock: Clock
  readonly options: CommitLogOptions
  readonly hooks: CommitLogHooks
}

/** The metadata files opened before the segments are recovered. */
interface LogDirectory extends LogSetupDeps {
  readonly indexes: SegmentIndexes
  readonly markFile: SyncMarkFile
  /** The log end recorded by a clean shutdown; otherwise undefined. */
  readonly cleanEnd: LogPosition | undefined
}

/** Opens or creates the log. Rejects with a store error or a file system error. */
export async function openCommitLog(deps: OpenLogDeps): Promise<CommitLog> {
  const directory = await openLogDirectory(deps)
  try {
    return assemble(deps, directory, await recover(deps, directory))
  } catch (error) {
    directory.descriptors.close()
    await Promise.allSettled([directory.startFile.close(), directory.markFile.close()])
    throw error
  }
}

async function openLogDirectory({ directory, clock, options, ...deps }: OpenLogDeps): Promise<LogDirectory> {
  const { fileSystem, manifest } = directory
  const segmentDirectory = deps.segmentDirectory ?? `${directory.path}/commitlog`
  await fileSystem.mkdir(segmentDirectory)
  const pathOf = (offset: number): string => `${segmentDirectory}/${segmentName(offset)}`
  const descriptors = new DescriptorPool({ fileSystem, clock, pathOf, maxOpen: options.maxOpenSegments })
  const indexes = new SegmentIndexes({
    fileSystem,
    directory: segmentDirectory,
    descriptors,
    maxLoaded: options.maxOpenSegments,
  })
  const startFile = await LogStartFile.open(fileSystem, `${directory.path}/log-start`, manifest.floorOf('log-start'))
  const markFile = await SyncMarkFile.open(
    fileSystem,
    `${directory.path}/sync-mark`,
    manifest.floorOf('sync-mark'),
  ).catch(async (error: unknown) => {
    await startFile.close()
    throw error
  })
  const cleanEnd = await directory.takeCleanMarker()
  // Directory entries created by a killed process may be visible but not yet durable.
  await fileSystem.fsyncDirectory(directory.path)
  await fileSystem.fsyncDirectory(segmentDirectory)
  const setMark = (content: MarkContent): Promise<void> => markFile.set(content)
  return { fileSystem, directory: segmentDirectory, descriptors, indexes, startFile, markFile, setMark, cleanEnd }
}

/** Recovers the segments and makes their contents durable. */
async function recover(deps: OpenLogDeps, opened: LogDirectory): Promise<RecoveredLog> {
  const { manifest } = deps.directory
  const { startFile, markFile, cleanEnd } = opened
  const { onCorruptTail = () => Promise.resolve() } = deps.hooks
  if (manifest.isLost) {
    // It may have required a journal.
    if (cleanEnd === undefined) await onCorruptTail('corrupt', `${manifest.path} is missing or corrupt`)
    await manifest.save()
  }
  const offsets = await prepare(deps, opened)
  const start = present(startFile.value, 'the log start')
  const mark = present(markFile.content, 'the sync mark')
  const { position } = mark
  const isClean = cleanEnd !== undefined && cleanEnd.offset === position.offset && cleanEnd.crc === position.crc
  const recovered = await recoverLog({ ...opened, manifest, start, mark, isClean, onCorruptTail }, offsets)
  const { outline } = recovered
  if (position.offset !== outline.end.offset) await markFile.set(markContent(outline, outline.end))
  return recovered
}

/** Each component takes what it needs from the parts that exist before it. */
function assemble(deps: OpenLogDeps, opened: LogDirectory, recovered: RecoveredLog): CommitLog {
  const { clock, options, hooks } = deps
  const { descriptors, indexes, startFile } = opened
  const { outline, segments } = recovered
  const { onFailed, onDiskFull, onCorruption } = hooks
  const { segmentBytes, indexEveryBytes } = options
  const tail = new TailCache(options.tailCacheBytes)
  const chunks = new VerifiedChunks(options.readCacheBytes)
  const base = { ...opened, ...recovered, clock, options, segmentBytes, tail, chunks, onFailed }
  // Each read returns one block to the pool; sent responses return several at a time.
  const blocks = new BufferPool(options.readCacheBytes / 4)
  const loader = new ChunkLoader({ ...base, chunkBytes: options.readChunkBytes, blocks })
  const reader = new LogReader({ ...base, loader, loadPoints: (segment) => indexes.loadPoints(segment), onCorruption })
  const repair = new LogRepair({ ...base, reader })
  const files = new LogFiles(
    {
      ...base,
      padding: new Padding(clock, segmentBytes),
      manifest: deps.directory.manifest,
      allowsJournal: () => allows(deps.directory.featureLevel, 'manifest'),
      async beforeTruncate(to, affected) {
        await repair.idle()
        await hooks.beforeTruncate?.(to, await readFramesAfter(descriptors, to, affected))
        await mark.lower(markContent(outline, to))
        await maintenance.truncating(to, affected)
      },
    },
    segments.all.map((segment) => segment.start.offset),
    recovered.file,
  )
  const commit: GroupCommit = new GroupCommit(
    {
      ...base,
      target: hooks.syncObserver === undefined ? files : observedTarget(files, hooks.syncObserver),
      onFlushed: (position) => maintenance.flushed(position),
      onWritten: (offset) => tail.evict(offset),
      onDiskFull,
    },
    outline.end,
  )
  const mark = new SyncMark(opened.markFile, {
    ...base,
    delayMs: options.markDelayMs,
    content: () => (commit.isTruncating ? undefined : markContent(outline, commit.flushed)),
  })
  const maintenance = new LogMaintenance({ ...base, commit, files, mark, indexEveryBytes }, recovered.indexedOffset)
  const parts = { ...base, reader, repair, files, commit, maintenance }
  const scrub = new Scrub(parts)
  scrub.start()
  return new CommitLog({
    ...parts,
    snapshotInstaller: new LogSnapshotInstaller({ ...parts, setup: opened }),
    positions: new PositionLookup(parts),
    async close(end) {
      await scrub.stop()
      await mark.close()
      await startFile.close()
      await files.close(end)
      descriptors.close()
      if (end !== undefined) await deps.directory.markCleanShutdown(end)
    },
  })
}

/** Creates the log or completes an interrupted snapshot installation, and returns the segment offsets. */
async function prepare({ directory, hooks }: OpenLogDeps, setup: LogDirectory): Promise<readonly number[]> {
  const { fileSystem, startFile, markFile } = setup
  if (startFile.value?.replacing === 'front') {
    await hooks.installSnapshot()
    await startFile.save({ ...startFile.value, replacing: false })
  }
  const missing = (name: string): Error =>
    storeErrors.create('STORE_FILE_MISSING', `${directory.path}/${name} is missing or empty`)
  // Nothing was acknowledged from a directory without an identity, so an interrupted initialization starts over.
  if (directory.isNew) return emptyLog(setup, { position: LOG_ORIGIN, membership: undefined, replacing: false })
  const start = startFile.value
  if (start === undefined) throw missing('log-start')
  // Once a snapshot installation is recorded, the old log is invalid whatever state its files are in.
  if (start.replacing === true) {
    await hooks.installSnapshot()
    return emptyLog(setup, start)
  }
  if (markFile.content === undefined) throw missing('sync-mark')
  const startOffset = start.position.offset
  const offsets = await listSegments({ fileSystem, directory: setup.directory, startOffset })
  // Gaps between segments are detected later, from their lengths.
  if (offsets[0] !== startOffset) throw await missingSegment(setup, startOffset)
  return offsets
}

async function emptyLog(setup: LogDirectory, start: LogStart): Promise<readonly number[]> {
  await (await createLog(setup, start)).close()
  return [start.position.offset]
}

/**
 * The error for a missing segment. If the directory has no file of the log at all, its disk may not be mounted. That is
 * not reported as damage, or the node would resync onto the wrong disk.
 */
async function missingSegment({ fileSystem, directory }: LogDirectory, offset: number): Promise<Error> {
  const problem = `${directory}/${segmentName(offset)} is missing`
  if ((await fileSystem.readdir(directory)).some((name) => /^(?:\d{20}|reserve$)/.test(name))) {
    return storeErrors.create('STORE_SEGMENT_MISSING', problem)
  }
  return storeErrors.create(
    'STORE_LOG_MISSING',
    `${problem}, like every other file of the log. Check storePathCommitLog and that its disk is mounted. If the log is ` +
      'lost and other nodes have the data, move the contents of storePathRootDir away and start this node',
  )
}
