/** Opens a node's CommitLog and records any data loss that the last shutdown may have caused. */
import {
  type CommitLog,
  type DataFolder,
  DEFAULT_COMMIT_LOG_OPTIONS,
  openCommitLog,
  storeErrors,
} from '../store/index.ts'
import type { SlowDisk } from '../broker/cluster/slow-disk.ts'
import { LogTrust } from './log-trust.ts'
import type { NodeStateDeps, StateFiles } from './node-state.ts'

export interface NodeLogDeps extends Pick<NodeStateDeps, 'options' | 'parts' | 'onDiskFull' | 'onRot' | 'fatal'> {
  readonly folder: DataFolder
  readonly files: StateFiles
  readonly slowDisk: SlowDisk
  /** See `CommitLogHooks`. */
  readonly installReset: () => Promise<void>
}

/** Rejects like `openCommitLog`, and with `STORE_TABLES_LOST` if the tables end before the log starts. */
export async function openNodeLog(deps: NodeLogDeps): Promise<CommitLog> {
  const { trust, hardState } = deps.files
  const logTrust = new LogTrust({ trust, hardState, log: deps.parts.log })
  const log = await openLog(deps, logTrust)
  await refuseLackOfTables(deps, log)
  await noteLastStop(deps, log, logTrust)
  return log
}

function openLog(deps: NodeLogDeps, logTrust: LogTrust): Promise<CommitLog> {
  const { options, parts, folder, files, slowDisk } = deps
  const { clock } = parts
  const { early, lost } = files
  return openCommitLog({
    folder,
    segmentFolder: options.storePathCommitLog,
    clock,
    options: {
      ...DEFAULT_COMMIT_LOG_OPTIONS,
      // The Raft leader sets the flush mode. Use the stricter one until a leader is known.
      mode: 'sync',
      segmentBytes: options.mappedFileSizeCommitLog,
      tailCacheBytes: options.tailCacheBytes,
      maxUnflushedBytes: options.maxUnflushedBytes,
      maxUnflushedMs: options.maxUnflushedMs,
    },
    hooks: {
      onDiskFull: deps.onDiskFull,
      onFailed: deps.fatal,
      onRot: deps.onRot,
      syncWatch: {
        began: () => slowDisk.began(clock.monotonicMs()),
        ended: () => slowDisk.ended(clock.monotonicMs()),
      },
      beforeCut: async (to, { frames, damaged }) => {
        const { term } = early.value
        if (term === 0) return
        for (const { offset, end } of damaged) {
          parts.log.warn({ term, offset, end }, 'cannot save corrupt entries before truncating the log')
          await early.rotted(offset, end)
        }
        await lost.setAside(to.offset, frames, early.value)
      },
      onDamagedTail: (damage) => logTrust.tailIsDamaged(damage),
      installReset: deps.installReset,
    },
  })
}

async function refuseLackOfTables({ folder, files }: NodeLogDeps, log: CommitLog): Promise<void> {
  const { appliedIndex } = files.tableStore
  if (appliedIndex >= log.start.index) return
  await log.abandon()
  throw storeErrors.create(
    'STORE_TABLES_LOST',
    `${folder.path}/tables is corrupt or incomplete: it ends at entry ${appliedIndex}, but the log starts after ${log.start.index}. ` +
      'Start this node while its group has a leader, or restore the directory from a backup',
  )
}

async function noteLastStop(deps: NodeLogDeps, log: CommitLog, logTrust: LogTrust): Promise<void> {
  const { folder, options } = deps
  const { early, lost, trust } = deps.files
  const lastStop = folder.isNew || folder.wasLeftInOrder ? 'clean' : 'unclean'
  // Entries acknowledged early but neither replicated nor flushed are in no log and cannot be counted, so report an
  // upper bound.
  if (early.value.term > 0 && trust.isInDoubt(lastStop)) {
    const { offset } = log.end
    await early.rotted(offset, offset + Math.min(options.maxUnflushedBytes, options.maxUnreplicatedBytes))
  }
  await logTrust.opened(lastStop)
  await lost.settle((index, term) => log.termAt(index) !== term)
}
