/**
 * The part of a reset that leaves the log as it is: what the leader sent is staged, and what this node may have
 * acknowledged is set aside. What fails here and passes is an answer to the leader, which begins again.
 */
import { errorCode, errorMessage } from '../lib/errors.ts'
import { raftErrors } from '../raft/protocol/errors.ts'
import type { FileSystem } from '../store/fs/file-system.ts'
import { LACK_OF_ROOM } from '../store/fs/resource-retry.ts'
import { stageResetState, type ResetStart } from '../store/snapshot/snapshot-format.ts'

export interface StagedResetDeps {
  readonly fileSystem: FileSystem
  readonly path: string
  /** Done once what is staged is sound. */
  readonly setAside: (start: ResetStart) => Promise<void>
}

/** Rejects with `RAFT_BAD_ENTRIES` for bytes that are no state, with `RAFT_LOG_FULL` where the disk has no room. */
export async function stageReset(deps: StagedResetDeps, chunks: AsyncIterable<Uint8Array>): Promise<ResetStart> {
  try {
    const start = await stageResetState(deps.fileSystem, deps.path, chunks)
    await deps.setAside(start)
    return start
  } catch (error) {
    const code = errorCode(error) ?? ''
    if (code === 'STORE_SNAPSHOT_CORRUPT') throw raftErrors.create('RAFT_BAD_ENTRIES', errorMessage(error), error)
    if (LACK_OF_ROOM.has(code)) throw raftErrors.create('RAFT_LOG_FULL', errorMessage(error), error)
    throw error
  }
}
