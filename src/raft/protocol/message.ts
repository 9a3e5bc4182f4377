/**
 * Raft messages, discriminated by `type`. The driver attaches entry payloads separately (`Envelope` in `ports.ts`).
 *
 * Every message carries the sender's term. A leader's requests also carry a `session`, which replies echo. The leader
 * starts a new session when a peer restarts, so that replies from the old process are ignored.
 */
import type { Index, MembershipEntry, NodeId, Term, TermRun, SnapshotMeta } from './types.ts'

interface MessageHeader {
  readonly from: NodeId
  readonly to: NodeId
  readonly term: Term
}

/** Asks whether the receiver would grant its vote in `term`, the sender's next term. Changes no state (thesis §9.6). */
export interface PreVote extends MessageHeader {
  readonly type: 'preVote'
  readonly lastIndex: Index
  readonly lastTerm: Term
}

/** If granted, `term` is the requested term. Otherwise it is the higher of the two nodes' current terms. */
export interface PreVoteReply extends MessageHeader {
  readonly type: 'preVoteReply'
  readonly granted: boolean
  /** The sender's incarnation. Present only if its log is untrusted. */
  readonly untrustedIncarnation?: number
  /** The untrusted log has every entry that its node had fsynced. */
  readonly keptDurable?: true
  /** Set on a rejection if the sender is able to lead and has a more up-to-date log. */
  readonly hasMore?: true
}

/** RequestVote (Raft figure 2). */
export interface Vote extends MessageHeader {
  readonly type: 'vote'
  readonly lastIndex: Index
  readonly lastTerm: Term
  /** Set for a leadership transfer: voters ignore leader stickiness (thesis §3.10). */
  readonly transfer: boolean
}

export interface VoteReply extends MessageHeader {
  readonly type: 'voteReply'
  readonly granted: boolean
  /** As in `PreVoteReply`. */
  readonly untrustedIncarnation?: number
  readonly keptDurable?: true
}

/** AppendEntries (Raft figure 2). With no runs, it probes for the entry (prevIndex, prevTerm). */
export interface Append extends MessageHeader {
  readonly type: 'append'
  readonly session: number
  readonly prevIndex: Index
  readonly prevTerm: Term
  /** The terms of the entries, contiguous from `prevIndex + 1`. */
  readonly runs: readonly TermRun[]
  /** The membership entries in this append, the only entry content that Raft interprets. */
  readonly memberships: readonly MembershipEntry[]
  readonly commit: Index
  /** Whether the receiver must fsync entries before acknowledging them from now on; otherwise a write suffices. */
  readonly durable: boolean
  /** After its acknowledgement, the receiver fsyncs its log at once and reports that in a `HeartbeatReply`. */
  readonly flush?: true
}

/** The follower's log matches the leader's and is stable up to `match`. */
export interface AppendReply extends MessageHeader {
  readonly type: 'appendReply'
  readonly session: number
  readonly match: Index
  /** The last index of the append. If it exceeds `match`, the remainder must be resent. */
  readonly end: Index
  /** The highest fsynced index. At most `match`, and equal to it under sync flush. */
  readonly durable: Index
  /** The sender's incarnation while it is in initial sync or untrusted; otherwise 0. */
  readonly syncIncarnation: number
}

/** The follower lacks the entry (prevIndex, prevTerm). The hint skips whole terms (end of Raft §5.3). */
export interface AppendReject extends MessageHeader {
  readonly type: 'appendReject'
  readonly session: number
  readonly prevIndex: Index
  /** The follower's highest entry that may match: its index is at most `prevIndex` and its term at most `prevTerm`. */
  readonly hintIndex: Index
  readonly hintTerm: Term
  /** As in `AppendReply`. */
  readonly syncIncarnation: number
}

export interface Heartbeat extends MessageHeader {
  readonly type: 'heartbeat'
  readonly session: number
  /** The ReadIndex round that the reply will confirm (thesis §6.4). */
  readonly round: number
  /** The last index sent to this follower in this session. */
  readonly sent: Index
  /** Capped at the follower's match index. */
  readonly commit: Index
  /** As in `Append`. */
  readonly durable: boolean
  readonly flush?: true
  /** The leader's `SlowPeers.graceMs`, unless it is 0. */
  readonly graceMs?: number
}

/** Also sent unasked, with `round` and `sent` at 0, after a requested fsync and when `isAwaited` begins. */
export interface HeartbeatReply extends MessageHeader {
  readonly type: 'heartbeatReply'
  readonly session: number
  readonly round: number
  readonly sent: Index
  /** The last index known to match the leader, stable or not. A value below `sent` means that appends were lost. */
  readonly received: Index
  /** As in `AppendReply`; compensates for lost replies. */
  readonly match: Index
  readonly durable: Index
  /** As in `AppendReply`. */
  readonly syncIncarnation: number
  /** Somebody waits for commits on the sender. */
  readonly isAwaited?: true
  /** The sender should not become leader: its disk is slow, full or corrupt, or it has apply lag (`NodeHealth`). */
  readonly diskBad?: true
  /** The sender cannot store entries (`NodeHealth.diskFull`). */
  readonly diskFull?: true
  /** A corrupt entry that the sender can neither apply nor repair (`NodeHealth.unrepairableIndex`). */
  readonly unrepairableIndex?: Index
}

/** Announces the commit index when no append is due to carry it. Has no reply. */
export interface Commit extends MessageHeader {
  readonly type: 'commit'
  readonly session: number
  readonly commit: Index
}

/** Informs a stale leader of a higher term. */
export interface Stale extends MessageHeader {
  readonly type: 'stale'
}

/** Makes the target of a leadership transfer campaign immediately (thesis §3.10). */
export interface TimeoutNow extends MessageHeader {
  readonly type: 'timeoutNow'
}

/** InstallSnapshot (Raft §7): one chunk of a snapshot, for a follower that needs compacted entries. */
export interface SnapshotChunk extends MessageHeader {
  readonly type: 'snapshotChunk'
  readonly session: number
  /** Identifies the snapshot transfer within the session. */
  readonly transferId: number
  readonly meta: SnapshotMeta
  readonly position: number
}

/** The fields of a snapshot chunk without the message header. */
export type SnapshotChunkInfo = Pick<SnapshotChunk, 'session' | 'transferId' | 'meta' | 'position'>

/** Acknowledges the bytes below `position`. `done` means that the snapshot is installed durably. */
export interface SnapshotReply extends MessageHeader {
  readonly type: 'snapshotReply'
  readonly session: number
  readonly transferId: number
  readonly position: number
  readonly done: boolean
  readonly match: Index
  /** As in `AppendReply`. */
  readonly syncIncarnation: number
}

/** Completes a follower's initial sync: it now holds every committed entry. */
export interface InitialSyncComplete extends MessageHeader {
  readonly type: 'syncComplete'
  /** The incarnation that the follower reported. A later one, possibly with another disk, ignores the message. */
  readonly syncIncarnation: number
}

/** Bootstrap query from the voter with the lowest id: is the receiver empty and configured with the same members? */
export interface BootstrapQuery extends MessageHeader {
  readonly type: 'bootstrapQuery'
  readonly round: number
  readonly members: readonly NodeId[]
}

export interface BootstrapReply extends MessageHeader {
  readonly type: 'bootstrapReply'
  readonly round: number
  readonly empty: boolean
  /** Whether the sender has completed its initial sync. */
  readonly isSynced: boolean
  /** The sender's incarnation. */
  readonly start: number
}

/** Makes the receiver a voter of the new cluster, once all configured nodes have reported that they are empty. */
export interface BootstrapCommand extends MessageHeader {
  readonly type: 'bootstrap'
  readonly round: number
  /** The incarnation from the receiver's reply. */
  readonly start: number
}

export type Message =
  | PreVote
  | PreVoteReply
  | Vote
  | VoteReply
  | Append
  | AppendReply
  | AppendReject
  | Heartbeat
  | HeartbeatReply
  | Commit
  | Stale
  | TimeoutNow
  | SnapshotChunk
  | SnapshotReply
  | InitialSyncComplete
  | BootstrapQuery
  | BootstrapReply
  | BootstrapCommand

/** Whether the message is valid regardless of the sender's current term, as PreVote and bootstrap messages are. */
export function isTermIndependent(message: Message): boolean {
  return termIndependentTypes.has(message.type)
}

const termIndependentTypes: ReadonlySet<Message['type']> = new Set<Message['type']>([
  'preVote',
  'preVoteReply',
  'bootstrapQuery',
  'bootstrapReply',
  'bootstrap',
])

/** Caps the durable index of an acknowledgement at `durable`, its value at send time. */
export function capDurableIndex(message: Message, durable: Index): Message {
  if (message.type !== 'appendReply') return message
  return message.durable <= durable ? message : { ...message, durable }
}

/** Queues a message. Acknowledgements are cumulative, so a new one replaces the one directly before it. */
export function pushCoalescingAcks(messages: Message[], message: Message): void {
  const last = messages.at(-1)
  if (
    last?.type === 'appendReply' &&
    message.type === 'appendReply' &&
    last.to === message.to &&
    last.session === message.session &&
    last.term === message.term &&
    last.match <= message.match
  ) {
    messages.pop()
  }
  messages.push(message)
}

/** A follower's reply to the leader. */
export type FollowerReply = AppendReply | AppendReject | HeartbeatReply | SnapshotReply

export function isFollowerReply(message: Message): message is FollowerReply {
  return followerReplyTypes.has(message.type)
}

const followerReplyTypes: ReadonlySet<Message['type']> = new Set<FollowerReply['type']>([
  'appendReply',
  'appendReject',
  'heartbeatReply',
  'snapshotReply',
])
