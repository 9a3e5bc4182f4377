/**
 * Moves the log start to a snapshot. If the log contains the snapshot's last entry, later entries are kept, because
 * they match the leader and were acknowledged. Otherwise the log is emptied. Each step is idempotent:
 *
 * 1. The caller durably stages the snapshot (tables and queue bounds) next to the old state.
 * 2. The log start file is marked `resetting`. The old log, or its prefix, is now invalid.
 * 3. `install` activates the snapshot, old segments are deleted, a new segment is created if needed, and the mark is
 *    cleared. After a crash, the next start repeats this step.
 */
import type { CorruptRanges } from '../segment/corrupt-ranges.ts'
import { storeErrors } from '../common/errors.ts'
import type { GroupCommit } from './group-commit.ts'
import { beginLog, type LogFiles, type LogSetupDeps } from './log-files.ts'
import type { LogOutline, MembershipBytes } from '../segment/log-outline.ts'
import type { LogPosition } from '../common/log-position.ts'
import type { LogReader } from './log-reader.ts'
import type { LogMaintenance } from './log-maintenance.ts'
import { Segment } from '../segment/segment.ts'
import type { SegmentList } from '../segment/segment-list.ts'
import type { TailCache } from '../segment/tail-cache.ts'

export interface ResetTo {
  readonly start: LogPosition
  /** The membership in effect at `start`. */
  readonly membership: MembershipBytes | undefined
  readonly install: () => Promise<void>
}

export interface LogResetDeps {
  readonly setup: LogSetupDeps
  readonly outline: LogOutline
  readonly segments: SegmentList
  readonly tail: TailCache
  readonly bad: CorruptRanges
  readonly reader: LogReader
  readonly commit: GroupCommit
  readonly files: LogFiles
  readonly upkeep: LogMaintenance
}

export class LogReset {
  readonly #deps: LogResetDeps

  constructor(deps: LogResetDeps) {
    this.#deps = deps
  }

  async run({ start, membership, install }: ResetTo): Promise<void> {
    const { setup, outline, segments, tail, bad, reader, commit, files, upkeep } = this.#deps
    await commit.flush()
    await upkeep.settle()
    if (start.index < outline.start.index) {
      throw storeErrors.create('RAFT_BAD_ENTRIES', `the snapshot at entry ${start.index} is older than the log start`)
    }
    if (outline.termAt(start.index) === start.term) return upkeep.dropBefore(start.offset, install)
    await setup.startFile.save({ position: start, membership, resetting: true })
    await install()
    const file = await beginLog(setup, { position: start, membership, resetting: false })
    await files.reset(start.offset, file)
    outline.reset(start, membership)
    segments.replace(new Segment(start))
    tail.clear()
    bad.clear()
    reader.clear()
    commit.reset(start)
    upkeep.reset(start.offset)
  }
}
