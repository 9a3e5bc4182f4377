/** The follower role: accepts entries from the leader and runs the election timer (Raft §5.2, §5.3). */
import { assert } from '../../lib/assert.ts'
import type {
  Append,
  Commit,
  InitialSyncComplete,
  Heartbeat,
  Message,
  SnapshotChunk,
  TimeoutNow,
} from '../protocol/message.ts'
import type { NodeState } from '../state/node-state.ts'
import { hasQuorum } from '../membership/quorum.ts'
import type { Index, NodeId } from '../protocol/types.ts'

export type LeaderMessage = Append | Heartbeat | Commit | SnapshotChunk | InitialSyncComplete | TimeoutNow

export class Follower {
  readonly role = 'follower'
  readonly #node: NodeState
  #leader: NodeId | null
  #leaderContactMs: number
  #deadlineMs: number
  /** From the last heartbeat. */
  #reportedGraceMs = 0
  /** From the last append or heartbeat. */
  #session: number | undefined

  constructor(node: NodeState, leader: NodeId | null) {
    this.#node = node
    this.#leader = leader
    this.#leaderContactMs = node.nowMs
    this.#deadlineMs = randomElectionDeadline(node)
  }

  get leader(): NodeId | null {
    return this.#leader
  }

  /** While true, this node rejects vote requests (leader stickiness, thesis §4.2.3). */
  get leaderAlive(): boolean {
    return this.#leader !== null && this.#hasRecentContact
  }

  get #hasRecentContact(): boolean {
    const { nowMs, config } = this.#node
    return nowMs - this.#leaderContactMs < config.electionTimeoutMinMs + this.#graceMs
  }

  /** A starved leader reads late long before it sends late, so it notices its slowness before its followers do. */
  get #graceMs(): number {
    const { config, slowPeers } = this.#node
    return Math.max(slowPeers.graceMs, Math.min(this.#reportedGraceMs, config.electionTimeoutMaxMs))
  }

  /** Returns true when the election timeout has elapsed and this node may campaign. */
  tick(): boolean {
    if (this.#node.nowMs < this.#deadlineMs) return false
    if (this.#node.mayCampaign) return true
    this.#leader = this.leaderAlive ? this.#leader : null
    this.#deadlineMs = randomElectionDeadline(this.#node)
    return false
  }

  /** Extends the timers by the `gapMs` for which this process was paused. */
  stalled(gapMs: number): void {
    this.#deadlineMs += gapMs
    this.#leaderContactMs += gapMs
  }

  resetElectionTimer(): void {
    this.#deadlineMs = randomElectionDeadline(this.#node)
  }

  /** Shortens the election timeout to a random delay of at most `withinMs`. */
  shortenElectionTimer(withinMs: number): void {
    const { nowMs, random } = this.#node
    this.#deadlineMs = Math.min(this.#deadlineMs, nowMs + random.integer(0, withinMs))
  }

  /** Forgets a leader that restarted or disconnected. */
  leaderLost(): void {
    this.#leader = null
    this.#leaderContactMs = -Infinity
    if (!this.#node.health.diskFull) this.shortenElectionTimer(this.#node.config.heartbeatMs)
  }

  /**
   * Whether to campaign immediately after rejecting the PreVote of `peer`, whose log is behind (typical of a spare
   * voter). Requires that this node has lost the leader too and that the two form a quorum. In larger groups several
   * nodes would campaign together and split the vote.
   */
  shouldCampaignInsteadOf(peer: NodeId): boolean {
    const { id, membership, mayCampaign } = this.#node
    if (!mayCampaign || this.#hasRecentContact) return false
    return hasQuorum(membership, (voter) => voter === id || voter === peer)
  }

  /** Handles a message from the current leader. Returns true if this node must campaign now (TimeoutNow). */
  step(message: LeaderMessage): boolean {
    if (message.type === 'heartbeat') this.#reportedGraceMs = message.graceMs ?? 0
    this.#recordLeaderContact(message.from)
    if (message.type === 'timeoutNow') return this.#node.mayCampaign && this.#node.trusted && this.#node.isHealthy
    this.#dispatch(message)
    return false
  }

  /** Sends the leader this node's state without waiting for a heartbeat. */
  report(): void {
    if (this.#leader === null || this.#session === undefined) return
    this.#replyToHeartbeat({ from: this.#leader, session: this.#session, round: 0, sent: 0 })
  }

  #follow({ session, durable, flush }: Append | Heartbeat): void {
    this.#session = session
    this.#node.requireFsync(durable)
    if (flush) this.#node.isFlushRequested = true
  }

  #dispatch(message: Exclude<LeaderMessage, TimeoutNow>): void {
    switch (message.type) {
      case 'append':
        return this.#handleAppend(message)
      case 'heartbeat':
        return this.#handleHeartbeat(message)
      case 'commit':
        return this.#commitTo(message.commit)
      case 'snapshotChunk':
        return this.#handleSnapshotChunk(message)
      case 'syncComplete':
        if (message.syncIncarnation === this.#node.incarnation) this.#node.completeInitialSync()
    }
  }

  #recordLeaderContact(leader: NodeId): void {
    assert(this.#leader === null || this.#leader === leader, 'two leaders in term %', this.#node.term)
    this.#leader = leader
    this.#leaderContactMs = this.#node.nowMs
    this.#node.slowPeers.contact(this.#node.nowMs)
    this.#deadlineMs = randomElectionDeadline(this.#node) + this.#graceMs
    this.#node.acceptedUntrustedVoters = undefined
  }

  #handleAppend(message: Append): void {
    const node = this.#node
    const { log } = node
    this.#follow(message)
    const last = message.runs.at(-1)?.last ?? message.prevIndex
    // Compacted entries are committed, so they are acknowledged without being appended. The acknowledgement stops at
    // `last`: a leader from an unclean election may have different entries after it, which the driver detects when they
    // are sent.
    if (message.prevIndex < log.start.index) return this.#ack(message, Math.min(last, log.start.index))
    if (log.termAt(message.prevIndex) !== message.prevTerm) return this.#reject(message)

    const divergence = message.runs.length === 0 ? last + 1 : log.findConflict(message.runs)
    let match = Math.min(divergence - 1, last)
    if (divergence <= last) {
      // If truncation is not possible yet, drop the append. The leader detects the loss on its next heartbeat and
      // retries.
      if (divergence <= log.lastIndex && !node.truncateAfter(divergence - 1)) return
      // Frames are appended all or nothing. After a partial overlap the leader resends the missing entries.
      if (divergence === message.prevIndex + 1) {
        if (!node.sink.appendFrames(message)) return
        log.append(message.runs)
        for (const entry of message.memberships) node.memberships.append(entry)
        match = last
      }
    }
    node.verified = Math.max(node.verified, match)
    node.commitTo(Math.min(message.commit, match))
    this.#ack(message, match)
  }

  /** The acknowledgement is sent once all entries appended so far are stable. */
  #ack(message: Append, match: Index): void {
    const node = this.#node
    assert(match <= node.log.lastIndex, 'a follower must acknowledge only entries that it has')
    node.sendStable({
      type: 'appendReply',
      from: node.id,
      to: message.from,
      term: node.term,
      session: message.session,
      match,
      end: message.runs.at(-1)?.last ?? message.prevIndex,
      // The ready queue lowers this to the actual durable index when it sends the reply.
      durable: match,
      syncIncarnation: node.syncIncarnation,
    })
  }

  #reject(message: Append): void {
    const node = this.#node
    const hint = node.log.findConflictByTerm(Math.min(message.prevIndex, node.log.lastIndex), message.prevTerm)
    // Committed entries are in every leader's log.
    const committed = { index: node.commit, term: node.log.termAt(node.commit) ?? 0 }
    const best = hint === undefined || hint.index < committed.index ? committed : hint
    node.send({
      type: 'appendReject',
      from: node.id,
      to: message.from,
      term: node.term,
      session: message.session,
      prevIndex: message.prevIndex,
      hintIndex: best.index,
      hintTerm: best.term,
      syncIncarnation: node.syncIncarnation,
    })
  }

  #handleHeartbeat(message: Heartbeat): void {
    this.#commitTo(message.commit)
    this.#follow(message)
    this.#replyToHeartbeat(message)
  }

  #replyToHeartbeat(message: Pick<Heartbeat, 'from' | 'session' | 'round' | 'sent'>): void {
    const node = this.#node
    const match = Math.min(node.verified, node.stable)
    node.send({
      type: 'heartbeatReply',
      from: node.id,
      to: message.from,
      term: node.term,
      session: message.session,
      round: message.round,
      sent: message.sent,
      received: node.verified,
      match,
      durable: Math.min(match, node.durable),
      syncIncarnation: node.syncIncarnation,
      ...node.healthFields,
      ...(node.isAwaited && { isAwaited: true }),
    })
  }

  #commitTo(commit: Index): void {
    this.#node.commitTo(Math.min(commit, this.#node.verified))
  }

  #handleSnapshotChunk(message: SnapshotChunk): void {
    const node = this.#node
    const { start } = message.meta
    const isCovered = start.index <= node.commit || node.log.has(start)
    // Finish a snapshot that is in progress even if the gap was repaired meanwhile: appends are blocked until it ends.
    if (!isCovered || node.installingSnapshot || node.isRepairedBySnapshot(start)) {
      return node.sink.snapshotChunk(message)
    }
    // The log already covers the snapshot: an earlier reply was lost, or appends overtook it.
    node.verified = Math.max(node.verified, start.index)
    node.commitTo(start.index)
    node.sendStable({
      type: 'snapshotReply',
      from: node.id,
      to: message.from,
      term: node.term,
      session: message.session,
      transferId: message.transferId,
      position: message.meta.byteLength,
      done: true,
      match: start.index,
      syncIncarnation: node.syncIncarnation,
    })
  }
}

export function randomElectionDeadline(node: NodeState): number {
  const { electionTimeoutMinMs, electionTimeoutMaxMs } = node.config
  // A node with a full disk waits longer, so that nodes with free space campaign first.
  const delayMs = node.health.diskFull ? electionTimeoutMaxMs : 0
  return node.nowMs + delayMs + node.random.integer(electionTimeoutMinMs, electionTimeoutMaxMs)
}

export function isFromLeader(message: Message): message is LeaderMessage {
  return leaderMessageTypes.has(message.type)
}

const leaderMessageTypes: ReadonlySet<Message['type']> = new Set<LeaderMessage['type']>([
  'append',
  'heartbeat',
  'commit',
  'snapshotChunk',
  'syncComplete',
  'timeoutNow',
])
