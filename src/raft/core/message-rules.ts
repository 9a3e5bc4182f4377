/**
 * Rejects messages that no correct peer sends, before they reach the core: its assertions are for our own bugs. Raft still
 * trusts a peer that follows these rules; it is not Byzantine fault tolerant.
 */
import type { RaftCore } from './core.ts'
import { isFromLeader } from './follower.ts'
import { isOnlyVoter, isRemoved, membersOf } from '../membership/memberships.ts'
import { type Append, isAnswer, type Answer, type Message, type ResetChunk } from '../protocol/message.ts'
import type { NodeState } from '../state/node-state.ts'
import type { Membership, NodeId, Term } from '../protocol/types.ts'

/** What is logged when a message is dropped. */
export const INVALID_MESSAGE = 'an invalid Raft message was dropped'

/** More than a century of back-to-back elections. Terms up to here are accepted whatever the clock says. */
const TERM_BASE = 2 ** 32

/**
 * The highest term that a peer may announce. Any fixed limit could be reached and would then forbid the next election; a limit per
 * jump could be used repeatedly, and to drive nodes out of each other's reach. This one is the same on all nodes and rises
 * faster than elections use terms, so there is always a next one.
 */
export function termCeiling(wallMs: number): Term {
  return TERM_BASE + Math.max(0, Math.floor(wallMs))
}

/** Why `message`, which passed `isMessage`, must be dropped; undefined if the core may take it. */
export function messageFault(core: RaftCore, message: Message, wallMs: () => number): string | undefined {
  const { node, leading, leader } = core
  const { term, from } = message
  if (from === node.id) return 'it claims to come from this node'
  if (term > TERM_BASE && term > termCeiling(wallMs())) return `term ${term} is implausibly high`
  if (term < node.term) return undefined
  if (message.type === 'vote' || message.type === 'preVote') {
    return message.lastTerm < term ? undefined : `its log ends in term ${message.lastTerm}, not before term ${term}`
  }
  if (isAnswer(message)) {
    if (leading === undefined || term > node.term) return undefined
    return answerFault(message, node.log.lastIndex, leading.reads.round)
  }
  if (!isFromLeader(message)) return undefined
  if (term === 0) return 'nobody leads in term 0'
  if (term === node.term && leader !== null && leader !== from) return `${leader} leads in term ${term}`
  if (message.type === 'append') return appendFault(node, message)
  return message.type === 'resetChunk' ? resetFault(node, message) : undefined
}

/** Answers echo what this leader sent. */
function answerFault(message: Answer, lastIndex: number, round: number): string | undefined {
  if (message.type === 'resetReply') return undefined
  if (message.type === 'heartbeatReply' && message.round > round) return `read round ${message.round} has not begun`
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
  if (term > message.term) return `it has entries of the future term ${term}`
  // The first entry names the cluster, and is the only one that can be forged without knowing the checksum of its predecessor.
  if (prevIndex === 0 && node.clusterId !== null && node.log.start.index === 0 && node.log.lastIndex > 0) {
    if (runs.length > 0 && runs[0]?.term !== node.log.termAt(1)) return 'it replaces the first entry of the cluster'
  }
  if (memberships.length === 0) return undefined
  // Otherwise nothing of it is appended, and this log does not tell which membership precedes it.
  const isAttached = node.log.termAt(prevIndex) === prevTerm
  let before = node.memberships.at(prevIndex)
  for (const entry of memberships) {
    if (entry.index <= Math.max(prevIndex, before.index) || entry.index > index) return 'a membership is out of place'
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
  return fault === undefined ? undefined : `the membership of the snapshot ${fault}`
}

function membershipFault({ clusterId }: Readonly<NodeState>, membership: Membership): string | undefined {
  const { voters, outgoing, learners } = membership
  if (voters.length === 0) return 'has no voter'
  if ([[...voters, ...learners], outgoing].some((ids) => new Set(ids).size < ids.length)) return 'names a node twice'
  if (membersOf(membership).some((id) => isRemoved(membership, id))) return 'names a node that it calls removed'
  return clusterId === null || membership.clusterId === clusterId ? undefined : 'belongs to another cluster'
}

/** A membership counts once appended, so one that no leader proposes could leave a group without a quorum for good. */
function changeFault(before: Membership, after: Membership, ownId: NodeId): string | undefined {
  if (after.clusterId !== before.clusterId) return 'belongs to another cluster'
  const known = membersOf(before)
  const isJoint = before.outgoing.length > 0
  const isStep = isJoint
    ? after.outgoing.length === 0 && isSame(after.voters, before.voters)
    : isSame(after.outgoing, before.voters) && after.voters.every((id) => known.includes(id))
  // `leftAlone` removes everybody else, so it is replayed only by its survivor and by nodes that joined later.
  const isRecovery =
    isOnlyVoter(after, ownId) || (after.voters.length === 1 && after.outgoing.length === 0 && !known.includes(ownId))
  return isStep || isRecovery ? undefined : 'does not follow from the one before it'
}

const isSame = (a: readonly NodeId[], b: readonly NodeId[]): boolean =>
  a.length === b.length && a.every((id) => b.includes(id))
