/**
 * Rejects messages that no correct peer would send before they reach the core, whose assertions are reserved for
 * internal bugs. Peers that follow these rules are trusted: Raft is not Byzantine fault tolerant.
 */
import type { RaftCore } from './core.ts'
import { isFromLeader } from './follower.ts'
import { isOnlyVoter, isRemoved, membersOf } from '../membership/memberships.ts'
import { type Append, isAnswer, type Answer, type Message, type ResetChunk } from '../protocol/message.ts'
import type { NodeState } from '../state/node-state.ts'
import type { Membership, NodeId, Term } from '../protocol/types.ts'

export const INVALID_MESSAGE = 'dropped an invalid Raft message'

/** Terms up to this value are always accepted. It allows more than a century of back-to-back elections. */
const TERM_BASE = 2 ** 32

/**
 * The highest term that a peer may announce. A fixed limit could be reached and would then block the next election. A
 * limit per jump could be exploited repeatedly to drive nodes apart. This limit is the same on all nodes and grows
 * faster than elections consume terms, so a next term always exists.
 */
export function termCeiling(wallMs: number): Term {
  return TERM_BASE + Math.max(0, Math.floor(wallMs))
}

/** Returns the reason to drop `message`, or undefined if it is valid. `message` must have passed `isMessage`. */
export function messageFault(core: RaftCore, message: Message, wallMs: () => number): string | undefined {
  const { node, leading, leader } = core
  const { term, from } = message
  if (from === node.id) return 'the sender id is the id of this node'
  if (term > TERM_BASE && term > termCeiling(wallMs())) return `term ${term} is implausibly high`
  if (term < node.term) return undefined
  if (message.type === 'vote' || message.type === 'preVote') {
    return message.lastTerm < term ? undefined : `last log term ${message.lastTerm} is not below term ${term}`
  }
  if (isAnswer(message)) {
    if (leading === undefined || term > node.term) return undefined
    return answerFault(message, node.log.lastIndex, leading.reads.round)
  }
  if (!isFromLeader(message)) return undefined
  if (term === 0) return 'term 0 cannot have a leader'
  if (term === node.term && leader !== null && leader !== from) return `the leader of term ${term} is ${leader}`
  if (message.type === 'append') return appendFault(node, message)
  return message.type === 'resetChunk' ? resetFault(node, message) : undefined
}

/** A reply can only echo values that this leader sent. */
function answerFault(message: Answer, lastIndex: number, round: number): string | undefined {
  if (message.type === 'resetReply') return undefined
  if (message.type === 'heartbeatReply' && message.round > round) return `read round ${message.round} has not started`
  // It would ask for a snapshot of a log that was never compacted.
  if (message.type === 'heartbeatReply' && message.stuckAt === 0) return 'there is no entry 0 to be stuck at'
  const echoed =
    message.type === 'appendReply' ? message.end : message.type === 'appendReject' ? message.prevIndex : message.sent
  return echoed > lastIndex ? `entry ${echoed} was never sent` : undefined
}

function appendFault(node: Readonly<NodeState>, message: Append): string | undefined {
  const { prevIndex, prevTerm, runs, memberships } = message
  let [index, term] = [prevIndex, prevTerm]
  for (const run of runs) {
    const follows = run.first === index + 1 && run.last >= run.first && run.term >= Math.max(term, 1)
    if (!follows) return `entries ${run.first} to ${run.last} of term ${run.term} do not follow entry ${index}`
    ;[index, term] = [run.last, run.term]
  }
  if (term > message.term) return `contains entries of future term ${term}`
  // The first entry holds the cluster id and is the only one that can be forged without its predecessor's checksum.
  if (prevIndex === 0 && node.clusterId !== null && node.log.start.index === 0 && node.log.lastIndex > 0) {
    if (runs.length > 0 && runs[0]?.term !== node.log.termAt(1)) return 'would overwrite the first entry of the cluster'
  }
  if (memberships.length === 0) return undefined
  // If the append does not match the log, it is rejected later and the preceding membership is unknown.
  const isAttached = node.log.termAt(prevIndex) === prevTerm
  let before = node.memberships.at(prevIndex)
  for (const entry of memberships) {
    if (entry.index <= Math.max(prevIndex, before.index) || entry.index > index)
      return 'membership index is out of range'
    const fault =
      membershipFault(node, entry.membership) ??
      (isAttached && before.index > 0 ? changeFault(before.membership, entry.membership, node.id) : undefined)
    if (fault !== undefined) return `membership ${entry.index} ${fault}`
    before = entry
  }
  return undefined
}

function resetFault(node: Readonly<NodeState>, { term, meta, position }: ResetChunk): string | undefined {
  const { start, membership, byteLength } = meta
  if (start.term > term || membership.index > start.index || position > byteLength)
    return 'the snapshot is inconsistent'
  const fault = membershipFault(node, membership.membership)
  return fault === undefined ? undefined : `snapshot membership ${fault}`
}

function membershipFault({ clusterId }: Readonly<NodeState>, membership: Membership): string | undefined {
  const { voters, outgoing, learners } = membership
  if (voters.length === 0) return 'has no voters'
  if ([[...voters, ...learners], outgoing].some((ids) => new Set(ids).size < ids.length)) return 'lists a node twice'
  if (membersOf(membership).some((id) => isRemoved(membership, id))) return 'lists a removed node'
  return clusterId === null || membership.clusterId === clusterId ? undefined : 'belongs to another cluster'
}

/** A membership takes effect when appended, so an illegal transition could cost the group its quorum permanently. */
function changeFault(before: Membership, after: Membership, ownId: NodeId): string | undefined {
  if (after.clusterId !== before.clusterId) return 'belongs to another cluster'
  const known = membersOf(before)
  const isJoint = before.outgoing.length > 0
  const isStep = isJoint
    ? after.outgoing.length === 0 && isSame(after.voters, before.voters)
    : isSame(after.outgoing, before.voters) && after.voters.every((id) => known.includes(id))
  // `forceSingleVoter` removes all other nodes, so only the survivor and nodes that joined later can receive it.
  const isRecovery =
    isOnlyVoter(after, ownId) || (after.voters.length === 1 && after.outgoing.length === 0 && !known.includes(ownId))
  return isStep || isRecovery ? undefined : 'is not a valid transition from the previous membership'
}

const isSame = (a: readonly NodeId[], b: readonly NodeId[]): boolean =>
  a.length === b.length && a.every((id) => b.includes(id))
