/**
 * Decides which members the leader retains its log for when disks fill up. A member that is unreachable or not making
 * progress (its disk is full, or the entries it needs are unreadable) gets a grace period for repairs. After that it is
 * no longer waited for and will need a snapshot. Otherwise one such member would fill the other disks until not even
 * the entry that deletes segments could be written.
 *
 * A leader that needs the space records in the log how long the member has been stalled. The next
 * leader then continues the grace period instead of starting it again.
 */
import { isVoter } from '../../../raft/membership/memberships.ts'
import type { FollowerStatus, ReplicaStatus } from '../../../raft/core/status.ts'
import type { Base } from '../base/base.ts'
import { rethrowBug } from '../leases/lease-watcher.ts'
import { type Silence, silenceCommands } from '../leases/silences.ts'
import type { InTerm } from '../tasks/terms.ts'

type Status = Pick<ReplicaStatus, 'members' | 'progress'>

const GRACE_MS = 600_000
/** The grace period for learners, and for all members when disks are about to fill up. */
const SHORT_GRACE_MS = 30_000
/** In the table `leaseSilences`. */
const KIND = 'member'
const RECORD_STEP_MS = 1_000

/** The highest index stored by every voter that responded within `graceMs` and by every active learner. */
export function minMatchIndex({ members, progress }: Status, graceMs = GRACE_MS): number {
  const replicatedIndex = Object.entries(progress)
    .filter(([id, { lastContactMs }]) => lastContactMs < (isVoter(members, id) ? graceMs : SHORT_GRACE_MS))
    .map(([, { match }]) => match)
  return Math.min(...replicatedIndex)
}

interface Position {
  readonly match: number
  /** How long this leader has seen the member lag at `match`. */
  readonly stalledMs: number
  /** `stalledMs` plus the stall time that earlier leaders have recorded. */
  readonly totalMs: number
  /**
   * The member has not told this leader its match index yet. Its first report changes `match`, but does not count as
   * progress.
   */
  readonly isUnknown: boolean
}

export class ReplicaProgress {
  readonly #deps: InTerm<Base>
  /** By member, as of the last check. */
  #positions = new Map<string, Position>()
  #checkedMs = -Infinity
  #isRecording = false

  constructor(deps: InTerm<Base>) {
    this.#deps = deps
  }

  /**
   * Updates the stall times and returns the members whose disk usage counts. A stalled member would not receive the
   * entry that deletes segments, so deleting for its sake would only cost the others their data. A gap between
   * checks counts as at most `periodMs`, because a leader that was paused observed no stalls in between.
   */
  update({ progress }: Status, periodMs: number): readonly string[] {
    const { leaseSilences, clock } = this.#deps
    const nowMs = clock.monotonicMs()
    const elapsedMs = Math.min(periodMs, nowMs - this.#checkedMs)
    this.#checkedMs = nowMs
    const next = (id: string, { match, lagEntries }: FollowerStatus): Position => {
      const last = this.#positions.get(id)
      const fresh = { match, stalledMs: 0, totalMs: 0, isUnknown: false }
      if (lagEntries === 0) return fresh
      if (last === undefined) {
        return { ...fresh, totalMs: leaseSilences.silentMs(KIND, id) ?? 0, isUnknown: match === 0 }
      }
      if (last.match !== match) return last.isUnknown ? { ...fresh, totalMs: last.totalMs } : fresh
      return { ...last, stalledMs: last.stalledMs + elapsedMs, totalMs: last.totalMs + elapsedMs }
    }
    this.#positions = new Map(Object.entries(progress).map(([id, follower]) => [id, next(id, follower)]))
    return [...this.#positions].flatMap(([id, { stalledMs }]) => (stalledMs === 0 ? id : []))
  }

  /**
   * Updates the replicated stall times. The record of a stall that has ended is removed. The other records are updated
   * only if `needsSpace`, that is, while the group is waiting for disk space.
   */
  record(needsSpace: boolean): void {
    const { leaseSilences, term } = this.#deps
    if (this.#isRecording) return
    const recordedMs = (id: string): number => leaseSilences.silentMs(KIND, id) ?? 0
    const ended = leaseSilences.ids(KIND).filter((id) => (this.#positions.get(id)?.totalMs ?? 0) < recordedMs(id))
    const longer = Array.from(
      this.#positions,
      ([id, { totalMs }]): Silence => [id, Math.min(GRACE_MS, Math.floor(totalMs))],
    ).filter(([id, totalMs]) => needsSpace && totalMs >= recordedMs(id) + RECORD_STEP_MS)
    if (ended.length + longer.length === 0) return
    this.#isRecording = true
    void term.proposals
      .commandWithRecords(silenceCommands.record({ kind: KIND, ended, elapsedMs: 0, begun: longer }), [])
      .catch(rethrowBug)
      .finally(() => {
        this.#isRecording = false
      })
  }

  /** The highest index stored by all members that are waited for. `isUrgent` selects the short grace period. */
  replicatedIndex({ members, progress }: Status, isUrgent: boolean): number {
    const graceMs = isUrgent ? SHORT_GRACE_MS : GRACE_MS
    const progressing = Object.entries(progress).filter(([id]) => {
      const { stalledMs = 0, totalMs = 0 } = this.#positions.get(id) ?? {}
      // This leader must have seen the stall too. A stall that only earlier leaders recorded is not enough, because the
      // member may have recovered just before the election.
      return stalledMs === 0 || totalMs < graceMs
    })
    return minMatchIndex({ members, progress: Object.fromEntries(progressing) }, graceMs)
  }
}
