/** Translates an operator's membership request into a target membership. */
import { raftErrors } from '../protocol/errors.ts'
import { isRemoved } from './memberships.ts'
import type { Membership, MembershipTarget, NodeId } from '../protocol/types.ts'

export type MemberChange =
  /** Adds a learner with the peer address `peerAddress`. */
  | { readonly kind: 'add'; readonly id: NodeId; readonly peerAddress: string }
  /** Changes a member's peer address. */
  | { readonly kind: 'move'; readonly id: NodeId; readonly peerAddress: string }
  /** Promotes a learner to voter. */
  | { readonly kind: 'promote'; readonly id: NodeId }
  | { readonly kind: 'remove'; readonly id: NodeId }
  /** Removes `id` and promotes the learner `by` in a single change. */
  | { readonly kind: 'replace'; readonly id: NodeId; readonly by: NodeId }

/**
 * Returns the membership that `change` leads to, or undefined if it is already in effect, which makes requests
 * idempotent. Throws `RAFT_ID_USED` or `RAFT_UNKNOWN_MEMBER`.
 */
export function targetMembership(membership: Membership, change: MemberChange): MembershipTarget | undefined {
  const current = { voters: membership.voters, learners: [...membership.learners, ...(membership.learnersNext ?? [])] }
  if (change.kind === 'add') return withLearner(membership, current, change)
  if (change.kind === 'move') return withAddress(membership, current, change)
  if (change.kind === 'promote') return withVoter(membership, current, change.id)
  const { id } = change
  const isLeaving = isRemovedOrLeaving(membership, current, id)
  if (change.kind === 'remove') {
    if (isLeaving) return undefined
    requireMember(membership, current, id)
    return without(current, id)
  }
  const replaced = withVoter(membership, current, change.by)
  if (isLeaving && replaced === undefined) return undefined
  requireMember(membership, current, id)
  // Proceeding would silently shrink the group by one voter.
  if (replaced === undefined) {
    throw raftErrors.create('RAFT_ID_USED', `${change.by} is already a voter and cannot replace ${id}`)
  }
  return without(replaced, id)
}

function withLearner(
  { addresses, ...membership }: Membership,
  current: MembershipTarget,
  { id, peerAddress }: { readonly id: NodeId; readonly peerAddress: string },
): MembershipTarget | undefined {
  if (isRemovedOrLeaving(membership, current, id)) requireMember(membership, current, id)
  if (!isMember(current, id)) {
    return { voters: current.voters, learners: [...current.learners, id], addresses: { [id]: peerAddress } }
  }
  if (addresses?.[id] === peerAddress) return undefined
  throw raftErrors.create('RAFT_ID_USED', `${id} is already a member, at ${addresses?.[id] ?? '?'}`)
}

function withAddress(
  membership: Membership,
  current: MembershipTarget,
  { id, peerAddress }: { readonly id: NodeId; readonly peerAddress: string },
): MembershipTarget | undefined {
  requireMember(membership, current, id)
  return membership.addresses?.[id] === peerAddress ? undefined : { ...current, addresses: { [id]: peerAddress } }
}

function withVoter(membership: Membership, current: MembershipTarget, id: NodeId): MembershipTarget | undefined {
  requireMember(membership, current, id)
  return current.voters.includes(id) ? undefined : { ...without(current, id), voters: [...current.voters, id] }
}

function without({ voters, learners }: MembershipTarget, id: NodeId): MembershipTarget {
  return { voters: voters.filter((other) => other !== id), learners: learners.filter((other) => other !== id) }
}

function requireMember(membership: Membership, current: MembershipTarget, id: NodeId): void {
  if (isRemovedOrLeaving(membership, current, id)) {
    throw raftErrors.create('RAFT_ID_USED', `${id} was removed from the group`)
  }
  if (!isMember(current, id)) throw raftErrors.create('RAFT_UNKNOWN_MEMBER', `the group has no member ${id}`)
}

/** Whether `id` was removed or is being removed by the change in progress. */
const isRemovedOrLeaving = (membership: Membership, current: MembershipTarget, id: NodeId): boolean =>
  isRemoved(membership, id) || (membership.outgoing.includes(id) && !isMember(current, id))

const isMember = ({ voters, learners }: MembershipTarget, id: NodeId): boolean =>
  voters.includes(id) || learners.includes(id)
