/** Translates an operator's membership request into a target membership. */
import { raftErrors } from '../protocol/errors.ts'
import { isRemoved } from './memberships.ts'
import type { Membership, MembershipTarget, NodeId } from '../protocol/types.ts'

export type MemberChange =
  /** Adds a learner with the peer address `place`. */
  | { readonly kind: 'add'; readonly id: NodeId; readonly place: string }
  /** Changes a member's peer address. */
  | { readonly kind: 'move'; readonly id: NodeId; readonly place: string }
  /** Promotes a learner to voter. */
  | { readonly kind: 'promote'; readonly id: NodeId }
  | { readonly kind: 'remove'; readonly id: NodeId }
  /** Removes `id` and promotes the learner `by` in a single change. */
  | { readonly kind: 'replace'; readonly id: NodeId; readonly by: NodeId }

/**
 * Returns the membership that `change` leads to, or undefined if it is already in effect, which makes requests
 * idempotent. Throws `RAFT_ID_USED` or `RAFT_UNKNOWN_MEMBER`.
 */
export function targetOf(membership: Membership, change: MemberChange): MembershipTarget | undefined {
  const now = { voters: membership.voters, learners: [...membership.learners, ...(membership.learnersNext ?? [])] }
  if (change.kind === 'add') return withNew(membership, now, change)
  if (change.kind === 'move') return withPlace(membership, now, change)
  if (change.kind === 'promote') return withVote(membership, now, change.id)
  const { id } = change
  const isOut = leaves(membership, now, id)
  if (change.kind === 'remove') {
    if (isOut) return undefined
    known(membership, now, id)
    return without(now, id)
  }
  const replaced = withVote(membership, now, change.by)
  if (isOut && replaced === undefined) return undefined
  known(membership, now, id)
  // Proceeding would silently shrink the group by one voter.
  if (replaced === undefined)
    throw raftErrors.create('RAFT_ID_USED', `${change.by} is already a voter and cannot replace ${id}`)
  return without(replaced, id)
}

function withNew(
  { places, ...membership }: Membership,
  now: MembershipTarget,
  { id, place }: { readonly id: NodeId; readonly place: string },
): MembershipTarget | undefined {
  if (leaves(membership, now, id)) known(membership, now, id)
  if (!isIn(now, id)) return { voters: now.voters, learners: [...now.learners, id], places: { [id]: place } }
  if (places?.[id] === place) return undefined
  throw raftErrors.create('RAFT_ID_USED', `${id} is already a member, at ${places?.[id] ?? '?'}`)
}

function withPlace(
  membership: Membership,
  now: MembershipTarget,
  { id, place }: { readonly id: NodeId; readonly place: string },
): MembershipTarget | undefined {
  known(membership, now, id)
  return membership.places?.[id] === place ? undefined : { ...now, places: { [id]: place } }
}

function withVote(membership: Membership, now: MembershipTarget, id: NodeId): MembershipTarget | undefined {
  known(membership, now, id)
  return now.voters.includes(id) ? undefined : { ...without(now, id), voters: [...now.voters, id] }
}

function without({ voters, learners }: MembershipTarget, id: NodeId): MembershipTarget {
  return { voters: voters.filter((other) => other !== id), learners: learners.filter((other) => other !== id) }
}

function known(membership: Membership, now: MembershipTarget, id: NodeId): void {
  if (leaves(membership, now, id)) throw raftErrors.create('RAFT_ID_USED', `${id} was removed from the group`)
  if (!isIn(now, id)) throw raftErrors.create('RAFT_UNKNOWN_MEMBER', `the group has no member ${id}`)
}

/** Whether `id` was removed or is being removed by the change in progress. */
const leaves = (membership: Membership, now: MembershipTarget, id: NodeId): boolean =>
  isRemoved(membership, id) || (membership.outgoing.includes(id) && !isIn(now, id))

const isIn = ({ voters, learners }: MembershipTarget, id: NodeId): boolean =>
  voters.includes(id) || learners.includes(id)
