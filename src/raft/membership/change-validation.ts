/** Validates membership changes before the leader proposes them (thesis §4; etcd's strict reconfiguration check). */
import { isRemoved, membersOf } from './memberships.ts'
import { hasQuorum } from './quorum.ts'
import { withIds } from './removed-ids.ts'
import type { Membership, MembershipTarget, NodeId } from '../protocol/types.ts'

/** The `raftErrors` codes that a change can be rejected with. */
export type ChangeRejection =
  | 'RAFT_NOT_LEADER'
  | 'RAFT_TRANSFERRING'
  | 'RAFT_BUSY'
  | 'RAFT_CHANGE_UNDERWAY'
  | 'RAFT_TOO_MANY_MEMBERS'
  | 'RAFT_ID_USED'
  | 'RAFT_NOT_CAUGHT_UP'
  | 'RAFT_WOULD_LOSE_QUORUM'

export interface ChangeView {
  readonly membership: Membership
  /** An entry of the leader's term and the current membership are both committed. */
  readonly isSettled: boolean
  /** The node has completed initial sync, has replied recently and has reported a match index to this leader. */
  readonly isActive: (id: NodeId) => boolean
  /** The node's lag is small enough not to stall a quorum that includes it (thesis §4.2.1). */
  readonly isCaughtUp: (id: NodeId) => boolean
}

/** A membership must fit in a message header and in the 4 KiB reserved for it in the log start file. */
const MAX_MEMBERS = 15
/** Limit on ranges of consecutive removed ids. Current members and unused ids split the ranges. */
const MAX_REMOVED_RANGES = 200

type Rule = readonly [refuses: (view: ChangeView, target: MembershipTarget) => boolean, refusal: ChangeRejection]

const rules: readonly Rule[] = [
  [({ isSettled, membership }) => !isSettled || membership.outgoing.length > 0, 'RAFT_CHANGE_UNDERWAY'],
  [
    ({ membership }, target) =>
      target.voters.length + target.learners.length > MAX_MEMBERS || exceedsRemovedRanges(membership, target),
    'RAFT_TOO_MANY_MEMBERS',
  ],
  [
    ({ membership }, { voters, learners }) => [...voters, ...learners].some((id) => isRemoved(membership, id)),
    'RAFT_ID_USED',
  ],
  // Only learners that have completed initial sync may become voters: empty nodes cannot contribute to a quorum.
  [
    ({ membership, isActive, isCaughtUp }, { voters }) =>
      voters.some(
        (id) => !membership.voters.includes(id) && !(isMember(membership, id) && isActive(id) && isCaughtUp(id)),
      ),
    'RAFT_NOT_CAUGHT_UP',
  ],
  [
    ({ membership, isActive }, { voters }) =>
      voters.length === 0 || !hasQuorum({ voters, outgoing: membership.voters, learners: [] }, isActive),
    'RAFT_WOULD_LOSE_QUORUM',
  ],
]

/** Whether the removed ids would exceed the range limit. A change that removes no node never does. */
function exceedsRemovedRanges(
  { removed = [], ...membership }: Membership,
  { voters, learners }: MembershipTarget,
): boolean {
  const leaving = membersOf(membership).filter((id) => !voters.includes(id) && !learners.includes(id))
  return withIds(removed, leaving).length > Math.max(MAX_REMOVED_RANGES, removed.length)
}

const isMember = (membership: Membership, id: NodeId): boolean => membersOf(membership).includes(id)

/** Returns the reason to reject the change to `target`, or undefined if it is allowed. */
export function validateChange(view: ChangeView, target: MembershipTarget): ChangeRejection | undefined {
  return rules.find(([rejects]) => rejects(view, target))?.[1]
}
