/**
 * The Raft core: a synchronous, deterministic state machine. Its inputs are messages, time and proposals; its outputs
 * are messages, hard state, log changes and the commit index. It never handles entry payloads.
 *
 * This file implements the rules for all servers in Raft figure 2: terms, votes and role transitions. Each role is a
 * separate class whose state is discarded on a transition.
 */
import { assert } from '../../lib/assert.ts'
import { raftErrors } from '../protocol/errors.ts'
import { Candidate } from './candidate.ts'
import { Follower, isFromLeader } from './follower.ts'
import { Bootstrap } from './bootstrap.ts'
import { Leader } from './leader.ts'
import type { ChangeRejection } from '../membership/change-validation.ts'
import { Memberships } from '../membership/memberships.ts'
import type { Message, PreVote, PreVoteReply, SnapshotChunk, Vote } from '../protocol/message.ts'
import { NodeState, type NodeStateInit } from '../state/node-state.ts'
import type { LogState } from '../protocol/ports.ts'
import type {
  EntryId,
  NodeHealth,
  HardState,
  Index,
  Membership,
  MembershipTarget,
  NodeId,
  Role,
  Term,
} from '../protocol/types.ts'
import { LogRuns } from '../state/log-runs.ts'

/** Output of the core. Persist `hardState`, then send `messages`; send `afterStable` once the log is stable as well. */
export interface Ready {
  readonly hardState: HardState | undefined
  readonly messages: readonly Message[]
  readonly afterStable: readonly Message[]
  /** The stable index once all entries appended so far are stable. */
  readonly lastIndex: Index
}

export type ProposalRejection = 'notLeader' | 'transferring' | 'busy' | 'diskFull'

const rejectionCodes: Readonly<Record<ProposalRejection, ChangeRejection>> = {
  notLeader: 'RAFT_NOT_LEADER',
  transferring: 'RAFT_TRANSFERRING',
  busy: 'RAFT_BUSY',
  diskFull: 'RAFT_BUSY',
}

export interface CoreInit extends Omit<NodeStateInit, 'log' | 'memberships'> {
  /** The initial membership, used until the log contains one. */
  readonly configured: Membership
  readonly logState: LogState
}

export class RaftCore {
  readonly #node: NodeState
  readonly #bootstrap: Bootstrap
  #role: Follower | Candidate | Leader
  #lastTickMs: number
  #stallEndedMs = -Infinity
  /** The commit index at the last `ready`. */
  #readyCommit: Index = 0

  constructor(init: CoreInit) {
    const { configured, logState } = init
    const log = new LogRuns(logState.start, logState.runs)
    this.#node = new NodeState({
      ...init,
      log,
      memberships: new Memberships(configured, logState.memberships, logState.start.index),
    })
    this.#bootstrap = new Bootstrap(this.#node)
    this.#role = new Follower(this.#node, null)
    this.#lastTickMs = init.nowMs
  }

  get node(): Readonly<NodeState> {
    return this.#node
  }

  get role(): Role {
    return this.#role.role
  }

  get term(): Term {
    return this.#node.term
  }

  get leader(): NodeId | null {
    return this.#role instanceof Candidate ? null : this.#role.leader
  }

  get leaderState(): Leader | undefined {
    return this.#role instanceof Leader ? this.#role : undefined
  }

  /** Starts the core. A single voter bootstraps its cluster and campaigns immediately. */
  start(): void {
    this.#bootstrap.tick()
    const { voters, outgoing } = this.#node.membership
    if (voters.length === 1 && outgoing.length === 0 && this.#node.mayCampaign) this.#campaign('candidate')
  }

  /** Advances the monotonic clock and runs expired timers. */
  tick(nowMs: number): void {
    const node = this.#node
    this.advanceClock(nowMs)
    this.#lastTickMs = nowMs
    this.#bootstrap.tick()
    if (this.#role instanceof Leader) {
      if (!this.#role.tick()) this.#becomeFollower(null)
    } else if (this.#role.tick()) {
      if (!node.mayCampaign) this.#becomeFollower(null)
      // Voters that did not reply before the timeout are treated as absent (see `Candidate.result`).
      else if (this.#role instanceof Candidate && this.#role.result === 'won') this.#tallyVotes(this.#role)
      else this.#campaign('preCandidate')
    }
  }

  /**
   * Advances the clock, also between ticks. After a process pause, timeouts are extended by the gap so that buffered
   * messages are read before any peer is considered unreachable. Doing this before each message keeps contact times
   * recorded after the pause from being extended too.
   *
   * A process that is starved of CPU pauses in every turn of its event loop, and reads its messages in between. For
   * such repeated pauses, the first `stallMs` of each counts as elapsed time. Otherwise the election timeout would
   * never expire, and the node would never campaign.
   */
  advanceClock(nowMs: number): void {
    const node = this.#node
    node.nowMs = Math.max(node.nowMs, nowMs)
    const gapMs = nowMs - this.#lastTickMs
    const { stallMs } = node.config
    if (gapMs <= stallMs) return
    const isRepeated = this.#lastTickMs - this.#stallEndedMs < stallMs
    const pausedMs = isRepeated ? gapMs - stallMs : gapMs
    this.#lastTickMs = nowMs
    this.#stallEndedMs = nowMs
    node.slowPeers.stalled(pausedMs)
    this.#role.stalled(pausedMs)
  }

  step(message: Message): void {
    const node = this.#node
    // Ignore removed nodes, including another disk that reuses a removed id.
    if (message.to !== node.id || node.isRemoved(message.from)) return
    if (this.#stepBootstrap(message)) return
    if (message.term > node.term && !this.#handleHigherTerm(message)) return
    if (message.term < node.term) return this.#replyToStaleTerm(message)
    if (message.type === 'preVote') return this.#handlePreVote(message)
    if (message.type === 'vote') return this.#handleVote(message)
    this.#stepRole(message)
  }

  /** Discards all state about a peer that restarted. */
  peerStarted(peer: NodeId): void {
    const role = this.#role
    if (role instanceof Leader) role.peerStarted(peer)
    else if (role instanceof Candidate) role.discardVote(peer)
    else if (role.leader === peer) role.leaderLost()
    this.#bootstrap.peerStarted()
  }

  /**
   * Handles a lost connection. If the peer was the leader it probably crashed, so the election timeout is shortened.
   */
  peerLost(peer: NodeId): void {
    const role = this.#role
    if (role instanceof Leader) role.peerLost(peer)
    else if (role instanceof Follower && role.leader === peer) role.leaderLost()
  }

  proposalRejection(): ProposalRejection | undefined {
    const role = this.#role
    if (!(role instanceof Leader)) return 'notLeader'
    if (role.isReadOnly) return 'diskFull'
    if (role.transferTarget !== undefined || !this.#node.isHealthy) return 'transferring'
    const { log, config } = this.#node
    return log.lastIndex - role.heldIndex >= config.maxUncommittedEntries ? 'busy' : undefined
  }

  /** Assigns the next index to a new entry. Requires `proposalRejection()` to be undefined. */
  propose(): EntryId {
    assert(this.#role instanceof Leader, 'only a leader can propose')
    return this.#role.propose()
  }

  /** Starts a membership change (thesis §4.3). Returns the index of the joint entry, or an error code. */
  changeMembership(target: MembershipTarget): Index | ChangeRejection {
    const rejection = this.proposalRejection()
    if (rejection !== undefined) return rejectionCodes[rejection]
    assert(this.#role instanceof Leader, 'only a leader can propose')
    return this.#role.changeMembership(target)
  }

  /**
   * Updates this node's health. A node with corrupt entries does not campaign; if it is the leader, it transfers
   * leadership or steps down. For a full disk, see `Leader.isReadOnly`.
   */
  setHealth(change: Partial<NodeHealth>): void {
    const wasIntact = this.#node.isIntact
    this.#node.health = { ...this.#node.health, ...change }
    this.leaderState?.transferIfDiskFull()
    if (!wasIntact || this.#node.isIntact) return
    if (this.#role instanceof Candidate) this.#becomeFollower(null)
    if (!(this.#role instanceof Leader)) return
    const successor = this.#role.bestSuccessor()
    if (successor === undefined) this.#becomeFollower(null)
    else this.#role.transferTo(successor)
  }

  /**
   * Forced recovery: counts the votes of `ids` even if their logs are untrusted, until there is a leader. Untrusted
   * nodes that return later are not counted, because the operator has not assessed their logs.
   */
  acceptUntrustedVotes(ids: readonly NodeId[]): void {
    if (!(this.#role instanceof Leader)) this.#node.acceptedUntrustedVoters = new Set(ids)
  }

  setInstallingSnapshot(isInstalling: boolean): void {
    this.#node.installingSnapshot = isInstalling
  }

  /** Marks the log stable up to `index` and durable up to `durable`. */
  stabilized(index: Index, durable: Index): void {
    this.#node.stableTo(index)
    this.#node.durableTo(durable)
  }

  /** Marks the log durable (fsynced) up to `index`. */
  durableTo(index: Index): void {
    this.#node.durableTo(index)
  }

  /** Returns whether an fsync has been requested since the last call. */
  takeFlushRequest(): boolean {
    const { isFlushRequested } = this.#node
    this.#node.isFlushRequested = false
    return isFlushRequested
  }

  /** Tells the leader, which may be this node, that a requested fsync has made the log durable up to `index`. */
  flushed(index: Index): void {
    this.#node.durableTo(index)
    if (!(this.#role instanceof Candidate)) this.#role.report()
  }

  setAwaited(isAwaited: boolean): void {
    this.#node.isAwaited = isAwaited
    if (isAwaited && this.#role instanceof Follower) this.#role.report()
  }

  /** Records that entries up to `start` were compacted. */
  logCompacted(start: EntryId): void {
    this.#node.log.compactTo(start)
    this.#node.memberships.compactTo(start.index)
  }

  /** Acknowledges the bytes below `position` of the snapshot that `message` belongs to. */
  acknowledgeSnapshotChunk(message: SnapshotChunk, position: number): void {
    const node = this.#node
    if (message.term !== node.term) return
    const { from: to, session, transferId } = message
    const syncIncarnation = node.syncIncarnation
    node.send({
      type: 'snapshotReply',
      from: node.id,
      to,
      term: node.term,
      session,
      transferId,
      position,
      done: false,
      match: 0,
      syncIncarnation,
    })
  }

  /** Records that a snapshot was installed durably; `state` describes the new log. */
  restored(state: LogState): void {
    this.#node.replaceLog(state)
  }

  /** Returns and clears the output accumulated since the last call. */
  ready(): Ready {
    const node = this.#node
    if (this.#role instanceof Leader) this.#role.acknowledgeSelf()
    node.checkInvariants()
    assert(node.commit >= this.#readyCommit, 'the commit index must not decrease')
    this.#readyCommit = node.commit
    return {
      hardState: node.takeHardState(),
      messages: node.takeMessages(),
      afterStable: node.takeAfterStable(),
      lastIndex: node.log.lastIndex,
    }
  }

  /** Handles bootstrap messages, which have no term. Returns false for any other message. */
  #stepBootstrap(message: Message): boolean {
    if (message.type === 'bootstrapQuery') this.#bootstrap.handleQuery(message)
    else if (message.type === 'bootstrap') this.#bootstrap.handleCommand(message)
    else if (message.type === 'bootstrapReply') {
      if (this.#bootstrap.handleReply(message) && this.role === 'follower') this.#campaign('preCandidate')
    } else return false
    return true
  }

  /** Steps down on a higher term (Raft §5.1). Returns false if the message needs no further handling. */
  #handleHigherTerm(message: Message): boolean {
    if (message.type === 'preVote' || (message.type === 'preVoteReply' && message.granted)) {
      if (message.type === 'preVote') this.#handlePreVote(message)
      else this.#stepRole(message)
      return false
    }
    if (message.type === 'vote' && !message.transfer && this.#leaderAlive) return false
    this.#node.enterTerm(message.term)
    this.#becomeFollower(isFromLeader(message) ? message.from : null)
    return true
  }

  /** Replies to a stale leader or candidate with the current term. */
  #replyToStaleTerm(message: Message): void {
    const node = this.#node
    const base = { from: node.id, to: message.from, term: node.term }
    if (message.type === 'preVote') node.send({ ...base, type: 'preVoteReply', granted: false })
    else if (message.type === 'vote') node.send({ ...base, type: 'voteReply', granted: false })
    else if (isFromLeader(message)) node.send({ ...base, type: 'stale' })
  }

  #handlePreVote(message: PreVote): void {
    const node = this.#node
    const isUpToDate = node.isUpToDate({ index: message.lastIndex, term: message.lastTerm })
    const granted = node.isSynced && message.term > node.term && !this.#leaderAlive && isUpToDate
    // The rejection must not carry a term below the sender's, or the sender would discard it as stale.
    const term = granted ? message.term : Math.max(node.term, message.term - 1)
    const more: Pick<PreVoteReply, 'hasMore'> = isUpToDate || !node.canReplicate ? {} : { hasMore: true }
    node.send({
      type: 'preVoteReply',
      from: node.id,
      to: message.from,
      term,
      granted,
      ...node.untrustedFields,
      ...more,
    })
    if (!isUpToDate && this.#role instanceof Follower && this.#role.shouldCampaignInsteadOf(message.from)) {
      this.#campaign('preCandidate')
    }
  }

  /** Grants at most one vote per term, and only to a log that is at least as up to date (Raft §5.2, §5.4.1). */
  #handleVote(message: Vote): void {
    const node = this.#node
    const last = { index: message.lastIndex, term: message.lastTerm }
    const canVote = node.vote === null ? this.leader === null : node.vote === message.from
    const granted = node.isSynced && canVote && node.isUpToDate(last)
    if (granted) {
      node.voteFor(message.from)
      if (this.#role instanceof Follower) this.#role.resetElectionTimer()
    }
    node.send({ type: 'voteReply', from: node.id, to: message.from, term: node.term, granted, ...node.untrustedFields })
  }

  #stepRole(message: Message): void {
    if (isFromLeader(message)) {
      assert(!(this.#role instanceof Leader), 'two leaders in term %: % and this node', this.term, message.from)
      if (this.#role instanceof Candidate) this.#becomeFollower(message.from)
      if (this.#role instanceof Follower && this.#role.step(message)) this.#campaign('candidate', true)
      return
    }
    if (this.#role instanceof Leader) {
      this.#role.step(message)
      if (!this.#role.isRemovedFromGroup) return
      this.#role.transferOnRemoval()
      this.#becomeFollower(null)
    } else if (this.#role instanceof Candidate) this.#tallyVotes(this.#role.step(message))
  }

  #tallyVotes(candidate: Candidate): void {
    const result = candidate.result
    if (result === 'pending') return
    if (result === 'lost') return this.#becomeFollower(null)
    if (candidate.role === 'preCandidate') return this.#campaign('candidate')
    assert(this.#node.vote === this.#node.id, 'a leader must have voted for itself in its term')
    const leader = new Leader(this.#node, candidate.untrustedVoters, candidate.mayLackDurable)
    this.#role = leader
    leader.start()
  }

  #campaign(role: 'preCandidate' | 'candidate', transfer = false): void {
    const candidate = new Candidate(this.#node, role, this.#role instanceof Candidate ? this.#role : undefined)
    this.#role = candidate
    candidate.campaign(transfer)
    this.#tallyVotes(candidate)
  }

  #becomeFollower(leader: NodeId | null): void {
    if (this.#role instanceof Leader) {
      this.#role.reads.fail(
        raftErrors.create('RAFT_NOT_LEADER', 'leadership was lost before a quorum confirmed the read'),
      )
    }
    this.#role = new Follower(this.#node, leader)
  }

  get #leaderAlive(): boolean {
    if (this.#role instanceof Leader) return true
    return this.#role instanceof Follower && this.#role.leaderAlive
  }
}
