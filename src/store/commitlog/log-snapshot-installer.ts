/**
 * Moves the log start to a snapshot. If the log contains the snapshot's last entry, later entries are kept, because
 * they match the leader and were acknowledged. Otherwise the log is emptied. Each step is idempotent:
 *
 * 1. The caller durably stages the snapshot (tables and queue bounds) next to the old state.
 * 2. The log start file is marked `replacing`. The old log, or its prefix, is now invalid.
 * 3. `install` activates the snapshot, old segments are deleted, a new segment is created if needed, and the mark is
 *    cleared. After a crash, the next start repeats this step.
 */
import { storeErrors } from '../common/errors.ts'
import type { GroupCommit } from './group-commit.ts'
import { createLog, type LogFiles, type LogSetupDeps } from './log-files.ts'
import type { MembershipBytes } from '../segment/log-outline.ts'
import type { LogPosition } from '../common/log-position.ts'
import type { LogContents, LogReader } from './log-reader.ts'
import type { LogMaintenance } from './log-maintenance.ts'
import { Segment } from '../segment/segment.ts'
import type { TailCache } from '../segment/tail-cache.ts'

export interface SnapshotTarget {
  readonly start: LogPosition
  /** The membership in effect at `start`. */
  readonly membership: MembershipBytes | undefined
  readonly install: () => Promise<void>
}

export interface LogSnapshotInstallerDeps extends LogContents {
  readonly setup: LogSetupDeps
  readonly tail: TailCache
  readonly reader: LogReader
  readonly commit: GroupCommit
  readonly files: LogFiles
  readonly maintenance: LogMaintenance
}

export class LogSnapshotInstaller {
  readonly #deps: LogSnapshotInstallerDeps

  constructor(deps: LogSnapshotInstallerDeps) {
    this.#deps = deps
  }

  async run({ start, membership, install }: SnapshotTarget): Promise<void> {
    const { setup, outline, segments, tail, corrupt, reader, commit, files, maintenance } = this.#deps
    await commit.flush()
    await maintenance.drain()
    if (start.index < outline.start.index) {
      throw storeErrors.create('RAFT_BAD_ENTRIES', `the snapshot at entry ${start.index} is older than the log start`)
    }
    if (outline.termAt(start.index) === start.term) return maintenance.dropBefore(start.offset, install)
    await files.removeJournal()
    await setup.startFile.save({ position: start, membership, replacing: true })
    await install()
    const file = await createLog(setup, { position: start, membership, replacing: false })
    await files.reset(start.offset, file)
    outline.reset(start, membership)
    segments.replace(new Segment(start))
    tail.clear()
    corrupt.clear()
    reader.clear()
    commit.reset(start)
    maintenance.reset(start.offset)
  }
}
