/**
 * The first phase of snapshot installation, which leaves the log unchanged: stages the snapshot and saves messages that
 * may have been acknowledged. Transient failures are returned to the leader, which restarts the transfer.
 */
import { errorCode, errorMessage } from '../lib/errors.ts'
import { raftErrors } from '../raft/protocol/errors.ts'
import { type FileSystem, isExhaustion, type SnapshotHeader, stageSnapshot } from '../store/index.ts'

export interface StagedSnapshotDeps {
  readonly fileSystem: FileSystem
  readonly path: string
  /** Called after the staged snapshot is validated. */
  readonly saveUncommitted: (start: SnapshotHeader) => Promise<void>
}

/** Rejects with `RAFT_BAD_ENTRIES` if the snapshot is corrupt and `RAFT_LOG_FULL` if the disk is full. */
export async function stageReceivedSnapshot(
  deps: StagedSnapshotDeps,
  chunks: AsyncIterable<Uint8Array>,
): Promise<SnapshotHeader> {
  try {
    const start = await stageSnapshot(deps.fileSystem, deps.path, chunks)
    await deps.saveUncommitted(start)
    return start
  } catch (error) {
    const code = errorCode(error)
    if (code === 'STORE_SNAPSHOT_CORRUPT') throw raftErrors.create('RAFT_BAD_ENTRIES', errorMessage(error), error)
    if (isExhaustion(error)) throw raftErrors.create('RAFT_LOG_FULL', errorMessage(error), error)
    throw error
  }
}
