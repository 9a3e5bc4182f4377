/**
 * The membership entries of the log. The latest takes effect when appended, committed or not (thesis §4.1). If it is
 * truncated, the previous one applies again.
 */
import { assert } from '../../lib/assert.ts'
import { hasId, withIds, withoutId } from './removed-ids.ts'
import type { Index, Membership, MembershipEntry, MembershipTarget, NodeId } from '../protocol/types.ts'

export class Memberships {
  #entries: MembershipEntry[]

  /** `configured` applies while the log contains no membership entry. */
  constructor(configured: Membership, fromLog: readonly MembershipEntry[], startIndex: Index) {
    const first = fromLog[0]
    const coversLogStart = first !== undefined && first.index <= startIndex
    this.#entries = coversLogStart ? [...fromLog] : [{ index: 0, membership: configured }, ...fromLog]
  }

  get current(): Membership {
    return this.#last.membership
  }

  /** The previous membership, unless it was compacted. */
  get previous(): Membership | undefined {
    return this.#entries.at(-2)?.membership
  }

  get currentIndex(): Index {
    return this.#last.index
  }

  append(entry: MembershipEntry): void {
    assert(entry.index > this.currentIndex, 'membership % follows %', entry.index, this.currentIndex)
    this.#entries.push(entry)
  }

  /** Returns whether the current membership changed. */
  truncateAfter(index: Index): boolean {
    const before = this.#entries.length
    while (this.#entries.length > 1 && this.currentIndex > index) this.#entries.pop()
    return this.#entries.length !== before
  }

  /** Drops the memberships before the one in effect at `index`; no truncation can restore them. */
  compactTo(index: Index): void {
    while ((this.#entries[1]?.index ?? Infinity) <= index) this.#entries.shift()
  }

  /** The membership entries in `first..last`. */
  within(first: Index, last: Index): readonly MembershipEntry[] {
    if (this.currentIndex < first) return noEntries
    return this.#entries.filter((entry) => entry.index >= first && entry.index <= last)
  }

  /** The highest index up to `last` for which the range from `first` contains at most `count` membership entries. */
  limitRange(first: Index, last: Index, count: number): Index {
    const beyond = this.within(first, last)[count]
    return beyond === undefined ? last : beyond.index - 1
  }

  /** The membership in effect at `index`. */
  at(index: Index): MembershipEntry {
    return this.#entries.findLast((entry) => entry.index <= index) ?? this.#first
  }

  get #first(): MembershipEntry {
    const first = this.#entries[0]
    assert(first !== undefined, 'the membership list must not be empty')
    return first
  }

  get #last(): MembershipEntry {
    const last = this.#entries.at(-1)
    assert(last !== undefined, 'the membership list must not be empty')
    return last
  }
}

const noEntries: readonly MembershipEntry[] = []

/** All voters and learners, deduplicated and sorted. */
export function membersOf(membership: Membership): readonly NodeId[] {
  return [...new Set([...membership.voters, ...membership.outgoing, ...membership.learners])].sort()
}

export function isVoter(membership: Membership, id: NodeId): boolean {
  return membership.voters.includes(id) || membership.outgoing.includes(id)
}

export function isOnlyVoter({ voters, outgoing }: Membership, id: NodeId): boolean {
  return outgoing.length === 0 && voters.every((voter) => voter === id)
}

/** Whether `id` was permanently removed. */
export function isRemoved(membership: Membership, id: NodeId): boolean {
  return membership.removed !== undefined && hasId(membership.removed, id)
}

/** Enters the joint configuration, in which decisions need both the old and the new majority (thesis §4.3). */
export function enterJoint(current: Membership, target: MembershipTarget): Membership {
  assert(current.outgoing.length === 0, 'a membership change is already in progress')
  // A demoted voter keeps its vote until the change completes.
  const learnersNext = target.learners.filter((id) => current.voters.includes(id))
  const learners = target.learners.filter((id) => !learnersNext.includes(id))
  const joint = { ...current, voters: target.voters, outgoing: current.voters, learners, learnersNext }
  return withRemovals({ ...joint, addresses: { ...current.addresses, ...target.addresses } }, current)
}

/** Leaves the committed joint configuration; only the new majority counts from then on. */
export function leaveJoint(joint: Membership): Membership {
  assert(joint.outgoing.length > 0, 'the membership is not joint')
  const learners = [...joint.learners, ...(joint.learnersNext ?? [])]
  return withRemovals({ ...joint, outgoing: [], learners, learnersNext: [] }, joint)
}

/**
 * Forced single-node recovery: makes `id` the only voter and permanently removes all other members. Stored addresses
 * are cleared because the disk may have moved to another machine. A leader never proposes this.
 */
export function forceSingleVoter(current: Membership, id: NodeId): Membership {
  const removed = withoutId(current.removed ?? [], id)
  return withRemovals(
    { ...current, voters: [id], outgoing: [], learners: [], learnersNext: [], removed, addresses: {} },
    current,
  )
}

/** Marks the members of `before` that are no longer present as removed, and normalizes the result. */
function withRemovals(membership: Membership, before: Membership): Membership {
  const members = membersOf(membership)
  const departed = membersOf(before).filter((id) => !members.includes(id))
  const removed = withIds(membership.removed ?? [], departed)
  const addresses = Object.entries(membership.addresses ?? {}).filter(([id]) => members.includes(id))
  return withoutEmpty({ ...membership, removed, addresses: Object.fromEntries(addresses) })
}

/** Returns the canonical form of a membership, which omits empty optional fields. */
export function withoutEmpty({
  voters,
  outgoing,
  learners,
  learnersNext = [],
  removed = [],
  addresses = {},
  clusterId,
}: Membership): Membership {
  return {
    voters,
    outgoing,
    learners,
    ...(learnersNext.length === 0 ? {} : { learnersNext }),
    ...(removed.length === 0 ? {} : { removed }),
    ...(Object.keys(addresses).length === 0 ? {} : { addresses }),
    ...(clusterId === undefined ? {} : { clusterId }),
  }
}
