/**
 * For whom a leader keeps its log when disks fill up: for members that take it. One that is away, or takes nothing as its
 * disk is full of something else or as nobody can read what it needs, is given the time of a repair. After that it is not
 * waited for, and has to be reset when it goes on: otherwise one such node would fill the disks of the others, and then
 * nothing can be written, not even that segments may go.
 */
import { isVoter } from '../../raft/membership/memberships.ts'
import type { ReplicaStatus } from '../../raft/core/status.ts'

type Status = Pick<ReplicaStatus, 'members' | 'progress'>

const REPAIR_MS = 600_000
/** For learners, and for all where disks have no time left for a repair. */
const HICCUP_MS = 30_000

/**
 * The highest index that every voter holds that was heard within `patienceMs`, and every learner that is being filled.
 * Pure.
 */
export function heldByMembers({ members, progress }: Status, patienceMs = REPAIR_MS): number {
  const held = Object.entries(progress)
    .filter(([id, { lastContactMs }]) => lastContactMs < (isVoter(members, id) ? patienceMs : HICCUP_MS))
    .map(([, { match }]) => match)
  return Math.min(...held)
}

export class ReplicaProgress {
  /** Where each member stood at the last look, and for how long it had stood there and lacked entries. */
  #places = new Map<string, { readonly match: number; readonly stoodMs: number }>()

  /**
   * Whose disks ask for room, `passedMs` after the last look. Who takes nothing does not hear either that segments may go,
   * and would only cost the others theirs.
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

  /** The highest index that all hold who are waited for; `isUrgent`: no repair is. */
  held({ members, progress }: Status, isUrgent: boolean): number {
    const patienceMs = isUrgent ? HICCUP_MS : REPAIR_MS
    const taking = Object.entries(progress).filter(([id]) => (this.#places.get(id)?.stoodMs ?? 0) < patienceMs)
    return heldByMembers({ members, progress: Object.fromEntries(taking) }, patienceMs)
  }
}
