/**
 * Which voters a commit is not likely to wait for (docs/internals/decisions/0025; "thrifty" in Moraru et al., EPaxos, SOSP 2013). It says
 * only when entries leave, never what counts: whoever holds an entry counts for it. Pure.
 */
import { isVoter } from '../membership/memberships.ts'
import type { Progress } from '../replication/progress.ts'
import { hasQuorum } from '../membership/quorum.ts'
import type { Membership, NodeId } from '../protocol/types.ts'

/**
 * Whether a quorum of others, of `all` that a leader knows of with itself, is ahead of the voter `one`. So the quickest are
 * never spare for long: one that holds more than another, though it was sent it later, has taken that one's place.
 *
 * A learner is not spare: the owner may wait for it, as a SYNC_MASTER does for its slaves.
 */
export function isSpare(one: Progress, all: ReadonlyMap<NodeId, Progress>, membership: Membership): boolean {
  return isVoter(membership, one.id) && hasQuorum(membership, (id) => isAhead(all.get(id), one))
}

/** It holds more, or held the same sooner, and is about to be sent what comes. */
function isAhead(other: Progress | undefined, one: Progress): boolean {
  if (other === undefined || other.state !== 'replicate' || other.isLost) return false
  const match = other.countedMatch
  return match > one.match || (match === one.match && other.matchedMs < one.matchedMs)
}
