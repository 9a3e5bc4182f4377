/**
 * Spare voters: voters that commits are unlikely to wait for (docs/internals/decisions/0025; "thrifty" in Moraru et
 * al., EPaxos, SOSP 2013). This affects only when entries are sent, never how quorums are counted.
 */
import { isVoter } from '../membership/memberships.ts'
import type { Progress } from '../replication/progress.ts'
import { hasQuorum } from '../membership/quorum.ts'
import type { Membership, NodeId } from '../protocol/types.ts'

/**
 * Whether a quorum of other voters, including the leader, is ahead of `follower` ("thrifty" in Moraru et al., EPaxos,
 * SOSP 2013). This affects only when entries are sent, never how quorums are counted. A spare voter that overtakes
 * another follower takes its place, so the fastest voters never stay spare.
 *
 * Learners are never spare: the application may wait for them, as a SYNC_MASTER does for its slaves.
 */
export function isSpare(one: Progress, all: ReadonlyMap<NodeId, Progress>, membership: Membership): boolean {
  return isVoter(membership, one.id) && hasQuorum(membership, (id) => isAhead(all.get(id), one))
}

/** Whether `other` is replicating and has a higher match index, or reached the same one earlier. */
function isAhead(other: Progress | undefined, one: Progress): boolean {
  if (other === undefined || other.state !== 'replicate' || other.isLost) return false
  const match = other.countedMatch
  return match > one.match || (match === one.match && other.matchedMs < one.matchedMs)
}
