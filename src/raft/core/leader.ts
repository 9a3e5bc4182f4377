/**
 * The leader role: proposals, commit index, CheckQuorum, membership changes and leadership transfer (Raft §5.4; thesis
 * §3.10, §4.3, §6.2).
 */
import { canSpareOne, type FlushDemand, FlushRule } from '../replication/flush-rule.ts'
import { ProgressTracker } from '../replication/progress-tracker.ts'
import { drawClusterId } from './bootstrap.ts'
import { ownAck, Replication, saidTo, type Wanted } from '../replication/replication.ts'
import { changeRefusal, type ChangeRefusal } from '../membership/member-rules.ts'
import { enterJoint, isVoter, leaveJoint } from '../membership/memberships.ts'
import { type Append, isAnswer, type Message, type ResetChunk, type ResetPiece } from '../protocol/message.ts'
import type { NodeState } from '../state/node-state.ts'
import type { Progress } from '../replication/progress.ts'
import { ReadRounds } from './read-index.ts'
import type { EntryId, Index, Membership, MembershipTarget, NodeId } from '../protocol/types.ts'

export class Leader {
  readonly role = 'leader'
  readonly reads: ReadRounds
  readonly #node: NodeState
  readonly #followers: ProgressTracker
  readonly #replication: Replication
  readonly #doubts: ReadonlyMap<NodeId, number>
  #heartbeatDueMs: number
  #quorumCheckMs: number
  #transfer: Transfer | undefined
  /** The first entry of this term. The commit index advances only once this entry is replicated (Raft §5.4.2). */
  #firstIndex: Index = 0
  /** Starts as `durable`: the configured flush mode is unknown until the first entry of this term is applied. */
  readonly #flushing: FlushRule
  /** True if the leader has appended entries that it has not yet acknowledged to itself through the outbox. */
  #ownAppended = false
  /**
   * True after an unclean election until the possible data loss is recorded in the log. No node becomes trusted before
   * that, so if this leader crashes, the next election is unclean too and its winner reports the loss.
   */
  #owesWord: boolean

  /** `untrustedVoters`: the untrusted voters that the election depended on, possibly including this node. */
  constructor(node: NodeState, doubts: ReadonlyMap<NodeId, number> = new Map()) {
    this.#node = node
    this.#doubts = doubts
    this.#owesWord = doubts.size > 0
    node.acceptsDoubt = undefined
    this.#heartbeatDueMs = node.nowMs + node.config.heartbeatMs
    this.#quorumCheckMs = node.nowMs + node.config.electionTimeoutMaxMs
    this.reads = new ReadRounds(node.config.maxReadWaiters)
    this.#flushing = new FlushRule(node.commit + 1)
    this.#followers = new ProgressTracker(node)
    this.#replication = new Replication(node, this.#followers, this.#flushing)
    node.askDurable(true)
  }

  /** Appends the no-op entry of the term (Raft §8) or, in an empty log, the membership that assigns the cluster id. */
  begin(): void {
    const node = this.#node
    if (node.log.lastIndex > 0) {
      this.#firstIndex = this.#appendEmpty()
    } else {
      this.#firstIndex = this.#appendMembership({ ...node.membership, clusterId: drawClusterId(node.random) })
    }
    for (const [id, start] of this.#doubts) {
      if (id !== node.id) this.#followers.get(id)?.absolve(start, this.#firstIndex)
    }
    this.#replication.probeAll()
  }

  /** Whether the election was unclean: it depended on untrusted logs, so acknowledged entries may be lost. */
  get isInDoubt(): boolean {
    return this.#doubts.size > 0
  }

  /** Called once the loss report of an unclean election is committed, or nothing was lost. */
  lossTold(): void {
    if (!this.#owesWord) return
    this.#owesWord = false
    this.#endDoubts()
  }

  get leader(): NodeId {
    return this.#node.id
  }

  get progress(): ReadonlyMap<NodeId, Progress> {
    return this.#followers.all
  }

  get transferTarget(): NodeId | undefined {
    return this.#transfer?.to
  }

  /** Assigns the next index to a new entry. */
  propose(): EntryId {
    const { log, term } = this.#node
    const index = log.appendOne(term)
    this.#ownAppended = true
    return { index, term }
  }

  /** Queues the leader's acknowledgement of its own entries. Like a follower's, it counts once the log is stable. */
  acknowledgeOwn(): void {
    if (!this.#ownAppended) return
    this.#ownAppended = false
    const { id, log } = this.#node
    this.#node.sendStable(ownAck(this.#node, this.#followers.get(id)?.session ?? 0, log.lastIndex))
  }

  /**
   * Sets the flush policy for new entries; a new leader starts with `durable`. Switching to `durable` applies from the
   * next entry, whose fsync also covers all earlier ones. Switching to `written` applies immediately.
   */
  demand(demand: FlushDemand): void {
    this.#flushing.demand(demand)
    this.#applyFlush()
  }

  get isFlushing(): boolean {
    return this.#flushing.isDurable
  }

  /** Starts a membership change. Returns the index of the joint entry, or an error code. */
  changeMembership(target: MembershipTarget): Index | ChangeRefusal {
    const { membership, memberships, commit, nowMs, config } = this.#node
    const sinceMs = nowMs - config.electionTimeoutMaxMs
    const refusal = changeRefusal(
      {
        membership,
        isSettled: commit >= Math.max(this.#firstIndex, memberships.currentIndex),
        isHeard: (id) => this.#followers.isHeard(id, sinceMs) && (this.#followers.get(id)?.match ?? 0) > 0,
        isCaughtUp: (id) => this.#followers.isCaughtUp(id),
      },
      target,
    )
    return refusal ?? this.#appendMembership(enterJoint(membership, target))
  }

  /** Returns false if this node must step down. */
  tick(): boolean {
    const { nowMs, config } = this.#node
    if (this.#transfer?.isOver(nowMs) === true) {
      this.#transfer = undefined
      if (!this.#node.isSound || this.#shouldYield) return false
    }
    this.yieldIfFull()
    if (nowMs >= this.#quorumCheckMs) {
      this.#quorumCheckMs = nowMs + config.heartbeatMs
      if (!this.#followers.isQuorumHeard(nowMs - config.electionTimeoutMaxMs)) return false
    }
    this.#applyFlush()
    if (nowMs >= this.#heartbeatDueMs) this.heartbeat()
    return true
  }

  /**
   * True if no quorum has disk space for another entry. Another leader would do no better, so this one stays: it
   * rejects proposals and keeps confirming reads, which need only heartbeats.
   */
  get isReadOnly(): boolean {
    return this.#followers.isQuorumFull
  }

  /** Transfers leadership if the local disk is full and the other voters can commit without it. */
  yieldIfFull(): void {
    if (this.#transfer !== undefined || !this.#shouldYield) return
    const successor = this.bestSuccessor()
    if (successor !== undefined) this.transferTo(successor)
  }

  get #shouldYield(): boolean {
    return this.#node.fitness.diskFull && !this.isReadOnly
  }

  /** Broadcasts a heartbeat. */
  heartbeat(): void {
    const { nowMs, config } = this.#node
    this.#heartbeatDueMs = nowMs + config.heartbeatMs
    this.#replication.heartbeat(this.reads.round)
  }

  stalled(gapMs: number): void {
    this.#followers.stalled(gapMs)
  }

  peerStarted(peer: NodeId): void {
    const progress = this.#followers.get(peer)
    if (progress === undefined || peer === this.#node.id) return
    this.#followers.restart(progress)
    this.#applyFlush()
    this.#replication.probe(progress)
  }

  /** Handles a lost connection, which may require entries to be fsynced before they commit. */
  peerLost(peer: NodeId): void {
    const progress = this.#followers.get(peer)
    if (progress !== undefined) progress.isLost = true
    this.#applyFlush()
  }

  /** Starts a leadership transfer. Proposals are rejected until it completes or an election timeout elapses. */
  transferTo(to: NodeId): void {
    const { nowMs, config } = this.#node
    this.#transfer = new Transfer(to, nowMs + config.electionTimeoutMinMs)
    this.#continueTransfer()
  }

  /** The reachable voter that can take over fastest, if any. */
  bestSuccessor(): NodeId | undefined {
    return this.#successor?.id
  }

  canTransferTo(to: NodeId): boolean {
    if (to === this.#node.id || !this.#node.membership.voters.includes(to)) return false
    return this.#followers.get(to)?.filling === 0 && this.#isDispensable
  }

  // Used by the driver to send entries, snapshots and commit notifications. See `Replication`.

  wants(peer: NodeId): Wanted | undefined {
    return this.#replication.wants(peer)
  }

  append(peer: NodeId, want: Wanted, last: Index, bytes: number): Append | undefined {
    return this.#replication.append(peer, want, last, bytes)
  }

  resetChunk(peer: NodeId, piece: ResetPiece): ResetChunk | undefined {
    return this.#replication.resetChunk(peer, piece)
  }

  tellCommit(): void {
    this.#replication.tellCommit()
  }

  get hasUntoldCommit(): boolean {
    return this.#replication.hasUntoldCommit
  }

  /** Handles a follower's reply in the current term. */
  step(message: Message): void {
    if (!isAnswer(message)) return
    const progress = this.#followers.get(message.from)
    if (progress === undefined || message.session !== progress.session) return
    if (message.filling !== progress.filling && !this.#refilling(progress, message.filling)) return
    progress.lastContactMs = this.#node.nowMs
    progress.isLost = false
    this.#replication.answered(progress, message)
    const { commit } = this.#node
    this.#advanceCommit()
    if (this.#node.commit > commit) this.#endDoubts()
    else this.#fill(progress)
    this.#continueTransfer()
  }

  /** Completes the ReadIndex round if a quorum has acknowledged it. */
  confirmReads(): void {
    if (!this.reads.isAsking || this.#node.commit < this.#firstIndex) return
    this.reads.confirm(this.#followers.quorumRound)
  }

  /** Starts one ReadIndex round for all queued reads, unless a round is in flight (thesis §6.4). */
  startReads(): void {
    const { commit } = this.#node
    if (commit < this.#firstIndex || !this.reads.startRound(commit)) return
    this.heartbeat()
    this.confirmReads()
  }

  /**
   * Handles a change in a follower's initial sync state. An unknown incarnation starts a new session and appends a
   * barrier entry that must commit without this follower (see `Progress.syncBarrierIndex`).
   */
  #refilling(progress: Progress, filling: number): boolean {
    if (filling === 0) {
      progress.filling = 0
      return true
    }
    progress.filling = filling
    this.#followers.restart(progress)
    progress.fillIndex = this.#appendEmpty()
    this.#replication.probe(progress)
    return false
  }

  /** Completes the initial sync of this node and of each follower that has caught up with the committed log. */
  #endDoubts(): void {
    const node = this.#node
    if (!this.#owesWord && node.commit >= this.#firstIndex) node.becomeFilled()
    for (const each of this.#followers.all.values()) this.#fill(each)
  }

  #fill(progress: Progress): void {
    const { filling, fillIndex, match } = progress
    if (this.#owesWord || filling === 0 || match < fillIndex || this.#node.commit < fillIndex) return
    this.#node.send({ ...saidTo(this.#node, progress), type: 'filled', filling })
  }

  /** Only entries of the current term are committed by counting replicas (Raft §5.4.2, figure 8). */
  #advanceCommit(): void {
    const node = this.#node
    const match = this.#flushing.committed(this.#followers.quorumMatch, () => this.#followers.quorumDurable)
    if (match <= node.commit || node.log.termAt(match) !== node.term) return
    node.commitTo(match)
    this.#finishChange()
  }

  /** Leaves the joint configuration as soon as it is committed (thesis §4.3). */
  #finishChange(): void {
    const { membership, memberships, commit } = this.#node
    if (membership.outgoing.length === 0 || memberships.currentIndex > commit) return
    this.#appendMembership(leaveJoint(membership))
  }

  /** Whether this node's removal is committed and the remaining voters can elect a leader. */
  get isDone(): boolean {
    const { membership, memberships, commit, id } = this.#node
    return memberships.currentIndex <= commit && !isVoter(membership, id) && this.#isDispensable
  }

  /** Sends TimeoutNow to the best successor, so that the group need not wait for an election timeout. */
  leave(): void {
    const successor = this.#successor
    if (successor !== undefined) this.#node.send({ ...saidTo(this.#node, successor), type: 'timeoutNow' })
  }

  #continueTransfer(): void {
    const transfer = this.#transfer
    if (transfer === undefined) return
    const target = this.#followers.get(transfer.to)
    if (target === undefined || !transfer.asks(target, this.#node.log.lastIndex)) return
    this.#node.send({ ...saidTo(this.#node, target), type: 'timeoutNow' })
  }

  get #successor(): Progress | undefined {
    return this.#isDispensable ? this.#followers.successor : undefined
  }

  /**
   * An uncleanly elected leader stays until the others can elect a leader; otherwise they would need an operator again.
   */
  get #isDispensable(): boolean {
    return !this.isInDoubt || this.#followers.canElect
  }

  #appendEmpty(): Index {
    const id = this.propose()
    this.#node.sink.appendEmpty(id)
    return id.index
  }

  #appendMembership(membership: Membership): Index {
    const id = this.propose()
    this.#node.sink.appendMembership(id, membership)
    this.#node.memberships.append({ index: id.index, membership })
    this.#followers.meet()
    this.#applyFlush()
    return id.index
  }

  /** Re-evaluates the flush policy for the voters that are up. Followers get the result with the next message. */
  #applyFlush(): void {
    const { id, membership, memberships, commit, nowMs, config, log, durable } = this.#node
    const changingAt = memberships.currentIndex > commit ? memberships.currentIndex : undefined
    const sinceMs = nowMs - config.electionTimeoutMinMs
    const own = this.#followers.get(id)
    if (own !== undefined) own.durable = Math.max(own.durable, Math.min(durable, own.match))
    const isUp = (voter: NodeId): boolean => this.#followers.isUp(voter, sinceMs)
    this.#flushing.look(log.lastIndex, changingAt, () => canSpareOne(membership, isUp))
    this.#node.askDurable(this.#flushing.isDurable)
    this.#advanceCommit()
  }
}

/** A leadership transfer in progress. The target is sent TimeoutNow once its log has caught up (thesis §3.10). */
class Transfer {
  readonly to: NodeId
  readonly #deadlineMs: number
  #isAsked = false

  constructor(to: NodeId, deadlineMs: number) {
    this.to = to
    this.#deadlineMs = deadlineMs
  }

  isOver(nowMs: number): boolean {
    return nowMs >= this.#deadlineMs
  }

  /** Returns true once, when the target has caught up to `lastIndex`. */
  asks(progress: Progress, lastIndex: Index): boolean {
    if (this.#isAsked || progress.match !== lastIndex) return false
    this.#isAsked = true
    return true
  }
}
