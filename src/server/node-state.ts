/**
 * A node's persistent state: the data directory, log, hard state, derived indexes and replicated tables. They are
 * opened in this order and closed in reverse.
 */
import { type HardState, emptyHardState } from '../raft/protocol/types.ts'
import type { SnapshotMeta, SnapshotSource, StableStore } from '../raft/protocol/ports.ts'
import { errorCode } from '../lib/errors.ts'
import { restrictDirectory } from '../lib/private-files.ts'
import {
  type CorruptRange,
  type CommitLog,
  DataDirectory,
  EarlyAckFile,
  type FileSystem,
  type HardStateFields,
  HardStateFile,
  installSnapshot,
  type LogSource,
  LostMessages,
  MessageStore,
  nodeBootId,
  nodeFileSystem,
  corruptTimerIndex,
  type OpenDatabase,
  openLevelDatabase,
  repairLevelDatabase,
  timerPartitionOf,
  recoverableDatabase,
  SpaceReserve,
  TableStore,
  TimerIndex,
  TrustFile,
  UnrecoverableEntries,
} from '../store/index.ts'
import { openNodeLog } from './node-log.ts'
import { StateSnapshots } from './state-snapshots.ts'
import { saveDiverged } from './save-uncommitted.ts'
import type { BackupSource } from '../broker/admin/backups.ts'
import { SlowDisk } from '../broker/cluster/slow-disk.ts'
import { FlushSwitch } from '../broker/replication/flush-switch.ts'
import type { BrokerOptions } from '../broker/config/options.ts'
import type { BrokerParts } from './running-broker.ts'
import type { NodeTables } from './node-tables.ts'

export interface NodeStateDeps {
  readonly options: BrokerOptions
  readonly parts: BrokerParts
  /** Loaded from their snapshot, which is written with every checkpoint of the queues and indexes. */
  readonly tables: Pick<NodeTables, 'byName' | 'lastAppliedIndex' | 'loaded'>
  readonly onDiskFull: (full: boolean) => void
  readonly onCorruption: (range: CorruptRange) => void
  readonly fatal: (error: Error) => void
}

export interface NodeState {
  readonly directory: DataDirectory
  readonly log: CommitLog
  readonly reserve: SpaceReserve
  /** Sets whether entries must be flushed to count as stable (`LogStore.setDurable`). */
  setDurable(durable: boolean): void
  readonly slowDisk: SlowDisk
  readonly early: EarlyAckFile
  readonly lost: LostMessages
  readonly unrecoverable: UnrecoverableEntries
  readonly stableStore: StableStore
  readonly store: MessageStore
  readonly timers: TimerIndex
  /** Opens a snapshot for a follower that is behind the start of this node's log. */
  openSnapshot(): Promise<SnapshotSource>
  /** Opens a backup of everything that is applied. */
  openBackup(): Promise<BackupSource>
  /** Replaces all state with a snapshot from the leader. No entries may be applied concurrently. */
  installSnapshot(meta: SnapshotMeta, chunks: AsyncIterable<Uint8Array>): Promise<void>
  bytesOnDisk(): Promise<number>
  close(): Promise<void>
  /**
   * Saves the diverged entries after `index` and archives the data, so that the next start resyncs. Does nothing if
   * `index` is undefined.
   */
  archiveDiverged(index: number | undefined): Promise<void>
  /** Closes the files without flushing, after a disk failure. */
  abandon(): Promise<void>
}

/**
 * Twice the default `maxInFlightBytes`, because pending entries are written before the entry that allows segment
 * deletion.
 */
const RESERVE_BYTES_MAX = 64 * 1024 * 1024

/** Opens and locks the data directory. Rejects with `STORE_*`. */
export async function openDataDirectory(options: BrokerOptions, parts: BrokerParts): Promise<DataDirectory> {
  const fileSystem = parts.fileSystem ?? nodeFileSystem
  const reserve = reserveOf(options, fileSystem)
  const openDirectory = (): Promise<DataDirectory> =>
    DataDirectory.open({
      fileSystem,
      path: options.storePathRootDir,
      segmentDirectory: options.storePathCommitLog,
      owner: { nodeId: options.nodeId, group: options.dLegerGroup },
    })
  // The reserve may belong to another process that uses this directory, so release it only if opening fails for lack of
  // space.
  const directory = await openDirectory().catch(async (error: unknown) => {
    if (!['ENOSPC', 'EDQUOT'].includes(errorCode(error) ?? '')) throw error
    await reserve.release()
    return openDirectory()
  })
  await reserve.open()
  if (fileSystem === nodeFileSystem) {
    for (const path of [options.storePathRootDir, options.storePathCommitLog]) {
      if ((await fileSystem.stat(path)) !== undefined) await restrictDirectory(path, parts.log)
    }
  }
  return directory
}

function reserveOf(options: BrokerOptions, fileSystem: FileSystem): SpaceReserve {
  const bytes = Math.min(RESERVE_BYTES_MAX, options.mappedFileSizeCommitLog)
  return new SpaceReserve({ fileSystem, directory: options.storePathCommitLog, bytes })
}

export async function openNodeState(directory: DataDirectory, deps: NodeStateDeps): Promise<NodeState> {
  const { options, parts, fatal, tables } = deps
  const { fileSystem } = directory
  const derived = `${directory.path}/derived`
  const staged = `${directory.path}/reset-state`
  const files = await openFiles(directory, parts, fatal)
  const { tableStore, timers, early, lost, unrecoverable, hardState, trust } = files
  const install = async (): Promise<void> => {
    await installSnapshot({ fileSystem, path: staged, directory: derived, tables: tableStore })
  }
  const loadTables = async (): Promise<void> => {
    await tableStore.load(tables.byName.values())
    tables.loaded(tableStore.appliedIndex)
  }
  const slowDisk = new SlowDisk({ limitMs: options.slowDiskLimitMs, windowMs: options.slowDiskWindowMs })
  const log = await openNodeLog({ ...deps, directory, files, slowDisk, installSnapshot: install }).catch(
    async (error: unknown) => {
      await Promise.allSettled([trust, early, hardState, tableStore, timers].map((file) => file.close()))
      throw error
    },
  )
  const flushSwitch = new FlushSwitch({ log, trust, fatal })
  // Load the tables first: a checkpoint taken during loading would record index 0 for them.
  await loadTables()
  const store = await MessageStore.open({
    fileSystem,
    directory: derived,
    log: logSource(log),
    clock: parts.clock,
    logger: parts.log,
    timers,
    unrecoverable: unrecoverable.ranges,
    captureCompanion: () => tableStore.capture(tables.lastAppliedIndex, tables.byName.values()),
    fatal,
  })
  const snapshots = new StateSnapshots({
    fileSystem,
    staged,
    log,
    store,
    files,
    tables,
    loadTables,
    install,
    logger: parts.log,
  })
  if (directory.isNew) await directory.markInitialized()
  const reserve = reserveOf(options, fileSystem)
  await reserve.open()
  const abandon = async (): Promise<void> => {
    await store.abandon()
    await log.abandon()
    await flushSwitch.settled()
    await trust.close()
    await early.close()
    await hardState.close()
    await tableStore.close()
    await timers.close()
  }
  return {
    directory,
    log,
    reserve,
    setDurable: (durable) => flushSwitch.set(durable),
    slowDisk,
    early,
    lost,
    unrecoverable,
    stableStore: stableStoreOf(hardState),
    store,
    timers,
    openSnapshot: () => snapshots.open(),
    openBackup: () => snapshots.openBackup(),
    installSnapshot: (meta, chunks) => snapshots.replace(meta, chunks),
    async archiveDiverged(index) {
      if (index === undefined) return
      await saveDiverged({ log, early, lost, logger: parts.log }, index)
      await directory.markForArchiving()
    },
    async bytesOnDisk() {
      const { pageBytes, keyIndexBytes, checkpointBytes } = await store.stats()
      return log.end.offset - log.start.offset + pageBytes + keyIndexBytes + checkpointBytes
    },
    async close() {
      // Pending writes cannot complete. The next start recovers from the data on disk, as after a crash.
      if (log.isDiskFull) return abandon()
      await store.close()
      await tableStore.close()
      await timers.close()
      await flushSwitch.settled()
      await log.close()
      await trust.close()
      await early.close()
      await hardState.close()
    },
    abandon,
  }
}

/** The state stored next to the log. */
export interface StateFiles {
  readonly tableStore: TableStore
  readonly timers: TimerIndex
  readonly early: EarlyAckFile
  readonly lost: LostMessages
  readonly unrecoverable: UnrecoverableEntries
  readonly hardState: HardStateFile
  readonly trust: TrustFile
}

/** Verifying all rows of the timer index at startup would take time in proportion to the pending timers. */
const TIMER_ROWS_VERIFIED_AT_STARTUP = 30_000

async function openFiles(
  directory: DataDirectory,
  parts: BrokerParts,
  fatal: (error: Error) => void,
): Promise<StateFiles> {
  const { fileSystem, path } = directory
  const recoverable = (open: OpenDatabase, repair?: typeof repairLevelDatabase): OpenDatabase =>
    parts.openDatabase ?? recoverableDatabase({ open, repair, fileSystem, log: parts.log })
  const onFailed = (cause: unknown): void => fatal(corruptTimerIndex(`${path}/timers`, cause))
  const lazy = { aboveRows: TIMER_ROWS_VERIFIED_AT_STARTUP, partitionOf: timerPartitionOf, onFailed }
  const openTimers = recoverable((at) => openLevelDatabase(at, lazy))
  return {
    tableStore: await TableStore.open(`${path}/tables`, recoverable(openLevelDatabase, repairLevelDatabase)),
    timers: await TimerIndex.open(`${path}/timers`, openTimers),
    early: await EarlyAckFile.open(fileSystem, `${path}/early`),
    lost: new LostMessages(fileSystem, `${path}/lost`),
    unrecoverable: await UnrecoverableEntries.open(fileSystem, `${path}/given-up`),
    hardState: await HardStateFile.open(directory, { ...emptyHardState }),
    trust: await TrustFile.open(fileSystem, `${path}/trust`, (parts.bootId ?? nodeBootId)()),
  }
}

function logSource(log: CommitLog): LogSource {
  return {
    frameInMemory: (offset, lease) => log.frameInMemory(offset, lease),
    frameAt: (offset, lease) => log.frameAt(offset, lease),
    get startOffset() {
      return log.start.offset
    },
    get startIndex() {
      return log.start.index
    },
    get endOffset() {
      return log.end.offset
    },
    async flushedThrough(offset) {
      if (log.flushed.offset < offset) await log.flush(offset)
    },
  }
}

function stableStoreOf(file: HardStateFile): StableStore {
  return {
    load: () => decode(file.value),
    save: (state) => file.save({ ...state }),
  }
}

function decode(fields: HardStateFields): HardState {
  const { term, vote, filled, trusted, clusterId, survivor } = fields as Partial<HardState>
  return {
    term: term ?? 0,
    vote: vote ?? null,
    filled: filled ?? false,
    trusted: trusted ?? true,
    clusterId: clusterId ?? null,
    ...(survivor === true && { survivor }),
  }
}
