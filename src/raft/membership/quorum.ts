/** Majority arithmetic for simple and joint configurations (thesis §4.3). */
import type { Membership, NodeId } from '../protocol/types.ts'

export type VoteResult = 'won' | 'lost' | 'pending'

export function majority(voters: number): number {
  return (voters >>> 1) + 1
}

/** The highest value reached by a majority of `voters`; Infinity if there are no voters. */
function majorityValue(voters: readonly NodeId[], valueOf: (id: NodeId) => number): number {
  const [first, second, third] = voters
  if (first === undefined) return Infinity
  if (second === undefined) return valueOf(first)
  // Hot path, run after every acknowledgement: the median of three needs no allocation.
  if (third !== undefined && voters.length === 3) return median(valueOf(first), valueOf(second), valueOf(third))
  const values: number[] = []
  for (const voter of voters) values.push(valueOf(voter))
  values.sort((a, b) => b - a)
  return values[majority(voters.length) - 1] ?? 0
}

function median(a: number, b: number, c: number): number {
  return Math.max(Math.min(a, b), Math.min(Math.max(a, b), c))
}

/** The highest value reached by a quorum. A joint configuration needs both majorities. */
export function quorumValue(membership: Membership, valueOf: (id: NodeId) => number): number {
  const value = majorityValue(membership.voters, valueOf)
  return membership.outgoing.length === 0 ? value : Math.min(value, majorityValue(membership.outgoing, valueOf))
}

/** Whether `predicate` holds for a quorum. */
export function hasQuorum(membership: Membership, predicate: (id: NodeId) => boolean): boolean {
  return quorumValue(membership, (id) => (predicate(id) ? 1 : 0)) >= 1
}

function majorityVoteResult(voters: readonly NodeId[], voteOf: (id: NodeId) => boolean | undefined): VoteResult {
  if (voters.length === 0) return 'won'
  let granted = 0
  let rejected = 0
  for (const voter of voters) {
    const vote = voteOf(voter)
    if (vote === true) granted++
    else if (vote === false) rejected++
  }
  const needed = majority(voters.length)
  if (granted >= needed) return 'won'
  return voters.length - rejected < needed ? 'lost' : 'pending'
}

/** Tallies an election. `voteOf` is called only for voters and returns undefined for a missing vote. */
export function tally(membership: Membership, voteOf: (id: NodeId) => boolean | undefined): VoteResult {
  const incoming = majorityVoteResult(membership.voters, voteOf)
  const outgoing = majorityVoteResult(membership.outgoing, voteOf)
  if (incoming === 'lost' || outgoing === 'lost') return 'lost'
  return incoming === 'won' && outgoing === 'won' ? 'won' : 'pending'
}
