/**
 * Decides which members the leader retains its log for when disks fill up. A member that is unreachable or not making
 * progress (its disk is full, or the entries it needs are unreadable) gets a grace period for repairs. After that it is
 * no longer waited for and will need a snapshot. Otherwise one such member would fill the other disks until not even
 * the entry that deletes segments could be written.
 */
import { isVoter } from '../../../raft/membership/memberships.ts'
import type { ReplicaStatus } from '../../../raft/core/status.ts'

type Status = Pick<ReplicaStatus, 'members' | 'progress'>

const GRACE_MS = 600_000
/** The grace period for learners, and for all members when disks are about to fill up. */
const SHORT_GRACE_MS = 30_000

/** The highest index stored by every voter that responded within `graceMs` and by every active learner. */
export function minMatchIndex({ members, progress }: Status, graceMs = GRACE_MS): number {
  const replicatedIndex = Object.entries(progress)
    .filter(([id, { lastContactMs }]) => lastContactMs < (isVoter(members, id) ? graceMs : SHORT_GRACE_MS))
    .map(([, { match }]) => match)
  return Math.min(...replicatedIndex)
}

export class ReplicaProgress {
  /** Each member's match index at the last check, and how long it has been stalled there while lagging. */
  #positions = new Map<string, { readonly match: number; readonly stalledMs: number }>()

  /**
   * Updates the stall times and returns the members whose disk usage counts. A stalled member would not receive the
   * entry that deletes segments, so deleting for its sake would only cost the others their data.
   */
  update({ progress }: Status, elapsedMs: number): readonly string[] {
    const previous = this.#positions
    this.#positions = new Map(
      Object.entries(progress).map(([id, { match, lagEntries }]) => {
        const position = previous.get(id)
        return [
          id,
          { match, stalledMs: position?.match === match && lagEntries > 0 ? position.stalledMs + elapsedMs : 0 },
        ]
      }),
    )
    return [...this.#positions].flatMap(([id, { stalledMs }]) => (stalledMs === 0 ? id : []))
  }

  /** The highest index stored by all members that are waited for. `isUrgent` selects the short grace period. */
  replicatedIndex({ members, progress }: Status, isUrgent: boolean): number {
    const graceMs = isUrgent ? SHORT_GRACE_MS : GRACE_MS
    const progressing = Object.entries(progress).filter(([id]) => (this.#positions.get(id)?.stalledMs ?? 0) < graceMs)
    return minMatchIndex({ members, progress: Object.fromEntries(progressing) }, graceMs)
  }
}
