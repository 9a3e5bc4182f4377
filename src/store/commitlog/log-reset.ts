/**
 * Beginning a log where its leader's does, with the state that it stands on there. What the leader has not kept goes; what
 * follows stays, for it is the leader's, too, and was acknowledged. A log that does not reach so far becomes an empty one.
 * Three steps, each of which may be done again:
 *
 *   1. Whoever asks for it has staged the state that the new log stands on (tables, queue bounds): it is durable, beside
 *      the old one.
 *   2. The log start says "resetting". From here on the old log, or its front, is void.
 *   3. `install`: the staged state takes its place; the old segments go; the new segment is made where none is left;
 *      "resetting" is taken back. A crash before that does the whole step again at the next start.
 */
import type { CorruptRanges } from '../segment/corrupt-ranges.ts'
import { storeErrors } from '../common/errors.ts'
import type { GroupCommit } from './group-commit.ts'
import type { LogFiles } from './log-files.ts'
import type { MembershipBytes, LogOutline } from '../segment/log-outline.ts'
import type { LogPosition } from '../common/log-position.ts'
import type { LogReader } from './log-reader.ts'
import { type LogSetupDeps, beginLog } from './log-setup.ts'
import type { LogMaintenance } from './log-maintenance.ts'
import { Segment } from '../segment/segment.ts'
import type { SegmentList } from '../segment/segment-list.ts'
import type { TailCache } from '../segment/tail-cache.ts'

export interface ResetTo {
  readonly start: LogPosition
  /** The membership that the first entry will stand on. */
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
      throw storeErrors.create('RAFT_BAD_ENTRIES', `the log begins behind entry ${start.index}, where a state does`)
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
