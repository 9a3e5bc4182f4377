/** Opens the CommitLog of a data directory: runs recovery and wires the components together. */
import { unreachable } from '../../lib/assert.ts'
import { BufferPool } from '../../lib/buffer-pool.ts'
import type { Clock } from '../../lib/clock.ts'
import type { BadRange } from '../segment/corrupt-ranges.ts'
import { ChunkLoader } from '../segment/chunk-loader.ts'
import { CommitLog } from '../commitlog/commit-log.ts'
import { DescriptorPool } from '../fs/descriptor-pool.ts'
import { storeErrors } from '../common/errors.ts'
import type { DataFolder } from '../directory/data-directory.ts'
import { GroupCommit, type GroupCommitOptions, type SyncWatch, watchedTarget } from '../commitlog/group-commit.ts'
import { beginLog, LogFiles, type LogSetupDeps } from '../commitlog/log-files.ts'
import { framesBehind, type TailFrames } from '../segment/tail-frames.ts'
import { LOG_ORIGIN, type LogPosition } from '../common/log-position.ts'
import { LogReader } from '../commitlog/log-reader.ts'
import { LogRepair } from '../commitlog/log-repair.ts'
import { LogReset } from '../commitlog/log-reset.ts'
import { LogStartFile } from '../commitlog/log-start.ts'
import { LogMaintenance } from '../commitlog/log-maintenance.ts'
import { Padding } from '../segment/padding.ts'
import { PositionLookup } from '../commitlog/position-lookup.ts'
import { type RecoveredLog, recoverLog } from './recovery.ts'
import { listSegments, segmentName } from '../segment/segment.ts'
import { decide, FOLDER_CASES } from './recovery-table.ts'
import { Scrub, type ScrubOptions } from '../commitlog/scrub.ts'
import { SegmentIndexes } from '../segment/segment-indexes.ts'
import { type MarkContent, markContent, SyncMark, SyncMarkFile } from '../commitlog/sync-mark.ts'
import { TailCache } from '../segment/tail-cache.ts'
import type { TailDamage } from './tail-damage.ts'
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
  readonly onRot: (range: BadRange) => void
  /** Observes each fsync. */
  readonly syncWatch?: SyncWatch
  /** Called with the frames that a truncation to `to` will remove. The truncation waits for it. */
  readonly beforeCut?: (to: LogPosition, found: TailFrames) => Promise<void>
  /** Called during recovery before truncating a tail that a process crash alone cannot explain. */
  readonly onDamagedTail?: (damage: TailDamage) => Promise<void>
  /** Installs the staged snapshot (`log-reset.ts`). Rerun after a crash. */
  readonly installReset: () => Promise<void>
}

export interface OpenLogDeps {
  readonly folder: DataFolder
  /** The segment directory, if it is not `commitlog` in the data directory (RocketMQ storePathCommitLog). */
  readonly segmentFolder?: string
  readonly clock: Clock
  readonly options: CommitLogOptions
  readonly hooks: CommitLogHooks
}

/** The metadata files opened before the segments are recovered. */
interface LogFolder extends LogSetupDeps {
  readonly indexes: SegmentIndexes
  readonly markFile: SyncMarkFile
  /** The log end recorded by a clean shutdown; otherwise undefined. */
  readonly cleanEnd: LogPosition | undefined
}

/** Opens or creates the log. Rejects with a store error (see `recovery-table.ts`) or a file system error. */
export async function openCommitLog(deps: OpenLogDeps): Promise<CommitLog> {
  const folder = await openLogFolder(deps)
  const recovered = await recover(deps, folder)
  return putTogether(deps, folder, recovered)
}

async function openLogFolder({ folder, clock, options, ...deps }: OpenLogDeps): Promise<LogFolder> {
  const { fileSystem } = folder
  const segmentFolder = deps.segmentFolder ?? `${folder.path}/commitlog`
  await fileSystem.mkdir(segmentFolder)
  const pathOf = (offset: number): string => `${segmentFolder}/${segmentName(offset)}`
  const descriptors = new DescriptorPool({ fileSystem, clock, pathOf, maxOpen: options.maxOpenSegments })
  const indexes = new SegmentIndexes({
    fileSystem,
    folder: segmentFolder,
    descriptors,
    maxLoaded: options.maxOpenSegments,
  })
  const startFile = await LogStartFile.open(fileSystem, `${folder.path}/log-start`)
  const markFile = await SyncMarkFile.open(fileSystem, `${folder.path}/sync-mark`)
  const cleanEnd = await folder.takeCleanMarker()
  // Directory entries created by a killed process may be visible but not yet durable.
  await fileSystem.fsyncFolder(folder.path)
  await fileSystem.fsyncFolder(segmentFolder)
  const setMark = (content: MarkContent): Promise<void> => markFile.set(content)
  return { fileSystem, folder: segmentFolder, descriptors, indexes, startFile, markFile, setMark, cleanEnd }
}

/** Recovers the segments and makes their contents durable. */
async function recover(deps: OpenLogDeps, found: LogFolder): Promise<RecoveredLog> {
  const offsets = await prepare(deps, found)
  const { hooks } = deps
  const { startFile, markFile, cleanEnd } = found
  const start = startFile.value
  const mark = markFile.content
  if (start === undefined || mark === undefined)
    throw storeErrors.create('STORE_FILE_MISSING', `${deps.folder.path} is incomplete`)
  const { position } = mark
  const isClean = cleanEnd !== undefined && cleanEnd.offset === position.offset && cleanEnd.crc === position.crc
  const recovered = await recoverLog(
    { ...found, start, mark, isClean, onDamagedTail: (damage) => hooks.onDamagedTail?.(damage) ?? Promise.resolve() },
    offsets,
  )
  const { outline } = recovered
  if (position.offset !== outline.end.offset) await markFile.set(markContent(outline, outline.end))
  return recovered
}

function putTogether(deps: OpenLogDeps, found: LogFolder, recovered: RecoveredLog): CommitLog {
  const { clock, options, hooks } = deps
  const { fileSystem, folder, descriptors, indexes, startFile } = found
  const { outline, segments, bad, file } = recovered
  const tail = new TailCache(options.tailCacheBytes)
  const chunks = new VerifiedChunks(options.readCacheBytes)
  // Each read returns one block to the pool; sent responses return several at a time.
  const blocks = new BufferPool(options.readCacheBytes / 4)
  const reader = new LogReader({
    outline,
    segments,
    tail,
    bad,
    chunks,
    loader: new ChunkLoader({ tail, bad, descriptors, chunkBytes: options.readChunkBytes, blocks }),
    loadPoints: (segment) => indexes.loadPoints(segment),
    onRot: hooks.onRot,
  })
  const repair = new LogRepair({ fileSystem, folder, outline, segments, bad, reader })
  const files = new LogFiles(
    {
      fileSystem,
      folder,
      descriptors,
      padding: new Padding(clock, options.segmentBytes),
      async beforeTruncate(to, cut) {
        await repair.idle()
        if (hooks.beforeCut !== undefined) await hooks.beforeCut(to, await framesBehind(descriptors, to, cut))
        await mark.lower(markContent(outline, to))
        await upkeep.truncating(to, cut)
      },
    },
    segments.all.map((segment) => segment.start.offset),
    file,
  )
  const commit = new GroupCommit(
    {
      target: hooks.syncWatch === undefined ? files : watchedTarget(files, hooks.syncWatch),
      clock,
      options,
      onFlushed: (position) => upkeep.flushed(position),
      onWritten: (offset) => tail.evict(offset),
      onDiskFull: hooks.onDiskFull,
      onFailed: hooks.onFailed,
    },
    outline.end,
  )
  const mark = new SyncMark(found.markFile, {
    clock,
    delayMs: options.markDelayMs,
    content: () => (commit.isTruncating ? undefined : markContent(outline, commit.flushed)),
    onFailed: hooks.onFailed,
  })
  const upkeep = new LogMaintenance(
    {
      fileSystem,
      folder,
      outline,
      segments,
      bad,
      chunks,
      commit,
      files,
      indexes,
      descriptors,
      mark,
      startFile,
      indexEveryBytes: options.indexEveryBytes,
      onFailed: hooks.onFailed,
    },
    recovered.indexedOffset,
  )
  const scrub = new Scrub({ segments, reader, clock, options, onFailed: hooks.onFailed })
  scrub.start()
  return new CommitLog({
    clock,
    outline,
    segments,
    tail,
    bad,
    reader,
    commit,
    upkeep,
    repair,
    reset: new LogReset({ setup: found, outline, segments, tail, bad, reader, commit, files, upkeep }),
    positions: new PositionLookup({ fileSystem, folder, outline, segments, tail, chunks, reader }),
    segmentBytes: options.segmentBytes,
    report: recovered.report,
    async close(end) {
      await scrub.stop()
      await mark.close()
      await startFile.close()
      await files.close(end)
      descriptors.close()
      if (end !== undefined) await deps.folder.leaveCleanMarker(end)
    },
  })
}

/** Creates the log or completes an interrupted snapshot installation, and returns the segment offsets. */
async function prepare({ folder, hooks }: OpenLogDeps, setup: LogFolder): Promise<readonly number[]> {
  const { fileSystem, startFile, markFile } = setup
  if (startFile.value?.resetting === 'front') {
    await hooks.installReset()
    await startFile.save({ ...startFile.value, resetting: false })
  }
  const start = startFile.value
  const mark = markFile.content
  const startOffset = start?.position.offset ?? 0
  const offsets =
    folder.isNew || start?.resetting === true
      ? []
      : await listSegments({ fileSystem, folder: setup.folder, startOffset })
  const action = decide(FOLDER_CASES, {
    directory: folder.isNew ? 'new' : 'initialized',
    start: start === undefined ? 'none' : start.resetting === true ? 'resetting' : 'valid',
    mark: mark === undefined ? 'none' : 'valid',
    // Gaps between segments are detected later, from their lengths.
    segments: offsets.length === 0 ? 'none' : offsets[0] === startOffset ? 'complete' : 'gap',
  })
  switch (action) {
    case 'create': {
      const file = await beginLog(setup, { position: LOG_ORIGIN, membership: undefined, resetting: false })
      await file.close()
      return [LOG_ORIGIN.offset]
    }
    case 'finishSnapshot': {
      await hooks.installReset()
      const position = start?.position ?? LOG_ORIGIN
      const file = await beginLog(setup, { position, membership: start?.membership, resetting: false })
      await file.close()
      return [position.offset]
    }
    case 'open':
      return offsets
    case 'rejectFileMissing':
      throw storeErrors.create('STORE_FILE_MISSING', `${folder.path}: log-start or sync-mark is missing`)
    case 'rejectSegmentMissing':
      throw storeErrors.create(
        'STORE_SEGMENT_MISSING',
        `${setup.folder}: a segment is missing; found ${offsets.map(segmentName).join(', ')}`,
      )
    default:
      return unreachable(action)
  }
}
