/**
 * Rejects messages that no correct peer would send before they reach the core, whose assertions are reserved for
 * internal bugs. Peers that follow these rules are trusted: Raft is not Byzantine fault tolerant.
 */
import type { RaftCore } from './core.ts'
import { isFromLeader } from './follower.ts'
import { isOnlyVoter, isRemoved, membersOf } from '../membership/memberships.ts'
import {
  type Append,
  isFollowerReply,
  type FollowerReply,
  type Message,
  type SnapshotChunk,
} from '../protocol/message.ts'
import type { NodeState } from '../state/node-state.ts'
import type { Membership, NodeId, Term } from '../protocol/types.ts'

export const INVALID_MESSAGE = 'dropped an invalid Raft message'

/** Terms up to this value are always accepted. It allows more than a century of back-to-back elections. */
const TERM_BASE = 2 ** 32

/**
 * The highest term that a peer may announce: `TERM_BASE` plus the wall clock time in milliseconds. A faulty peer could
 * raise the term to a fixed limit, which would block the next election. A limit per jump could be exploited repeatedly
 * to drive the terms of nodes apart. This limit is the same on all nodes and grows faster than elections consume terms,
 * so a next term always exists.
 */
export function maxAcceptedTerm(wallMs: number): Term {
  return TERM_BASE + Math.max(0, Math.floor(wallMs))
}

/** Returns the reason to drop `message`, or undefined if it is valid. `message` must have passed `isMessage`. */
export function validateMessage(core: RaftCore, message: Message, wallMs: () => number): string | undefined {
  const { node, leaderState, leader } = core
  const { term, from } = message
  if (from === node.id) return 'the sender id is the id of this node'
  if (term > TERM_BASE && term > maxAcceptedTerm(wallMs())) return `term ${term} is implausibly high`
  if (term < node.term) return undefined
  if (message.type === 'vote' || message.type === 'preVote') {
    return message.lastTerm < term ? undefined : `last log term ${message.lastTerm} is not below term ${term}`
  }
  if (isFollowerReply(message)) {
    if (leaderState === undefined || term > node.term) return undefined
    return validateReply(message, node.log.lastIndex, leaderState.reads.round)
  }
  if (!isFromLeader(message)) return undefined
  if (term === 0) return 'term 0 cannot have a leader'
  if (term === node.term && leader !== null && leader !== from) return `the leader of term ${term} is ${leader}`
  if (message.type === 'append') return validateAppend(node, message)
  return message.type === 'snapshotChunk' ? validateSnapshotChunk(node, message) : undefined
}

/** A reply can only echo values that this leader sent. */
function validateReply(message: FollowerReply, lastIndex: number, round: number): string | undefined {
  if (message.type === 'snapshotReply') return undefined
  if (message.type === 'heartbeatReply' && message.round > round) return `read round ${message.round} has not started`
  // Index 0 would make the leader send a repair snapshot even if its log was never compacted.
  if (message.type === 'heartbeatReply' && message.unrepairableIndex === 0) return 'there is no entry 0 to be stuck at'
  const echoed =
    message.type === 'appendReply' ? message.end : message.type === 'appendReject' ? message.prevIndex : message.sent
  return echoed > lastIndex ? `entry ${echoed} was never sent` : undefined
}

function validateAppend(node: Readonly<NodeState>, message: Append): string | undefined {
  const { prevIndex, prevTerm, runs, memberships } = message
  let index = prevIndex
  let term = prevTerm
  for (const run of runs) {
    const follows = run.first === index + 1 && run.last >= run.first && run.term >= Math.max(term, 1)
    if (!follows) return `entries ${run.first} to ${run.last} of term ${run.term} do not follow entry ${index}`
    index = run.last
    term = run.term
  }
  if (term > message.term) return `contains entries of future term ${term}`
  // The first entry holds the cluster id and is the only one that can be forged without its predecessor's checksum.
  if (prevIndex === 0 && node.clusterId !== null && node.log.start.index === 0 && node.log.lastIndex > 0) {
    if (runs.length > 0 && runs[0]?.term !== node.log.termAt(1)) return 'would overwrite the first entry of the cluster'
  }
  // An append that starts before the log is only acknowledged, and its memberships may be compacted already.
  if (memberships.length === 0 || prevIndex < node.log.start.index) return undefined
  // If the append does not match the log, it is rejected later and the preceding membership is unknown.
  const matchesLog = node.log.termAt(prevIndex) === prevTerm
  let previous = node.memberships.at(prevIndex)
  for (const entry of memberships) {
    if (entry.index <= Math.max(prevIndex, previous.index) || entry.index > index) {
      return 'membership index is out of range'
    }
    const reason =
      validateMembership(node, entry.membership) ??
      (matchesLog && previous.index > 0
        ? validateTransition(previous.membership, entry.membership, node.id)
        : undefined)
    if (reason !== undefined) return `membership ${entry.index} ${reason}`
    previous = entry
  }
  return undefined
}

function validateSnapshotChunk(node: Readonly<NodeState>, { term, meta, position }: SnapshotChunk): string | undefined {
  const { start, membership, byteLength } = meta
  if (start.term > term || membership.index > start.index || position > byteLength) {
    return 'the snapshot is inconsistent'
  }
  const reason = validateMembership(node, membership.membership)
  return reason === undefined ? undefined : `snapshot membership ${reason}`
}

function validateMembership({ clusterId }: Readonly<NodeState>, membership: Membership): string | undefined {
  const { voters, outgoing, learners } = membership
  if (voters.length === 0) return 'has no voters'
  if ([[...voters, ...learners], outgoing].some((ids) => new Set(ids).size < ids.length)) return 'lists a node twice'
  if (membersOf(membership).some((id) => isRemoved(membership, id))) return 'lists a removed node'
  return clusterId === null || membership.clusterId === clusterId ? undefined : 'belongs to another cluster'
}

/** A membership takes effect when appended, so an illegal transition could cost the group its quorum permanently. */
function validateTransition(previous: Membership, next: Membership, ownId: NodeId): string | undefined {
  if (next.clusterId !== previous.clusterId) return 'belongs to another cluster'
  const known = membersOf(previous)
  const isJoint = previous.outgoing.length > 0
  const isStep = isJoint
    ? next.outgoing.length === 0 && isSame(next.voters, previous.voters)
    : isSame(next.outgoing, previous.voters) && next.voters.every((id) => known.includes(id))
  // `forceSingleVoter` removes all other nodes, so only the survivor and nodes that joined later can receive it.
  const isRecovery =
    isOnlyVoter(next, ownId) || (next.voters.length === 1 && next.outgoing.length === 0 && !known.includes(ownId))
  return isStep || isRecovery ? undefined : 'is not a valid transition from the previous membership'
}

const isSame = (a: readonly NodeId[], b: readonly NodeId[]): boolean =>
  a.length === b.length && a.every((id) => b.includes(id))
