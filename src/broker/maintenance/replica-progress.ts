/**
 * Decides which members the leader retains its log for when disks fill up. A member that is unreachable or not making
 * progress (its disk is full, or the entries it needs are unreadable) gets a grace period for repairs. After that it is
 * no longer waited for and will need a snapshot. Otherwise one such member would fill the other disks until not even
 * the entry that deletes segments could be written.
 */
import { isVoter } from '../../raft/membership/memberships.ts'
import type { ReplicaStatus } from '../../raft/core/status.ts'

type Status = Pick<ReplicaStatus, 'members' | 'progress'>

const REPAIR_MS = 600_000
/** The grace period for learners, and for all members when disks are about to fill up. */
const HICCUP_MS = 30_000

/** The highest index stored by every voter that responded within `graceMs` and by every active learner. */
export function heldByMembers({ members, progress }: Status, patienceMs = REPAIR_MS): number {
  const held = Object.entries(progress)
    .filter(([id, { lastContactMs }]) => lastContactMs < (isVoter(members, id) ? patienceMs : HICCUP_MS))
    .map(([, { match }]) => match)
  return Math.min(...held)
}

export class ReplicaProgress {
  /** Each member's match index at the last check, and how long it has been stalled there while lagging. */
  #places = new Map<string, { readonly match: number; readonly stoodMs: number }>()

  /**
   * Updates the stall times and returns the members whose disk usage counts. A stalled member would not receive the
   * entry that deletes segments, so deleting for its sake would only cost the others their data.
   */
  look({ progress }: Status, passedMs: number): readonly string[] {
    const before = this.#places
    this.#places = new Map(
      Object.entries(progress).map(([id, { match, lagEntries }]) => {
        const place = before.get(id)
        return [id, { match, stoodMs: place?.match === match && lagEntries > 0 ? place.stoodMs + passedMs : 0 }]
      }),
    )
    return [...this.#places].flatMap(([id, { stoodMs }]) => (stoodMs === 0 ? id : []))
  }

  /** The highest index stored by all members that are waited for. `isUrgent` selects the short grace period. */
  held({ members, progress }: Status, isUrgent: boolean): number {
    const patienceMs = isUrgent ? HICCUP_MS : REPAIR_MS
    const taking = Object.entries(progress).filter(([id]) => (this.#places.get(id)?.stoodMs ?? 0) < patienceMs)
    return heldByMembers({ members, progress: Object.fromEntries(taking) }, patienceMs)
  }
}
