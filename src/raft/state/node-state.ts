/**
 * State shared by all roles: the log's term runs, the hard state, the commit index and two outgoing queues.
 *
 * `messages` are sent once the hard state is saved, `afterStable` once all earlier appends are stable as well. The
 * choice of queue thus guarantees that whatever a message claims is on disk when it is sent. The node's own votes and
 * acknowledgements use the same queues.
 */
import { assert } from '../../lib/assert.ts'
import type { Random } from '../../lib/prng.ts'
import type { RaftConfig } from '../protocol/config.ts'
import { LogRuns } from './log-runs.ts'
import { SlowPeers } from './slow-peers.ts'
import { isOnlyVoter, isRemoved, isVoter, Memberships } from '../membership/memberships.ts'
import {
  pushCoalescingAcks,
  type Append,
  type HeartbeatReply,
  type Message,
  type SnapshotChunk,
  type SnapshotReply,
  type VoteReply,
} from '../protocol/message.ts'
import type { LogState } from '../protocol/ports.ts'
import type { EntryId, NodeHealth, HardState, Index, Membership, NodeId, Term } from '../protocol/types.ts'

/**
 * Executes the core's log operations synchronously and in order. They cannot be deferred to `Ready`: only the store can
 * validate frames, and the core needs the result before it replies.
 */
export interface LogSink {
  appendEmpty(id: EntryId): void
  appendMembership(id: EntryId, membership: Membership): void
  /** Appends all frames of `message`. Returns false and appends nothing if they are invalid or the disk is full. */
  appendFrames(message: Append): boolean
  /** Returns false and removes nothing if truncation is not possible yet. */
  truncateAfter(index: Index): boolean
  /** Selects whether entries are stable once fsynced or once written. */
  setDurable(durable: boolean): void
  snapshotChunk(message: SnapshotChunk): void
  snapshotReply(message: SnapshotReply): void
}

export type UntrustedFields = Pick<VoteReply, 'untrustedIncarnation' | 'keptDurable'>

const noMessages: readonly Message[] = []
const trustedFields = {}
const healthyFields = {}

export interface NodeStateInit {
  readonly id: NodeId
  readonly config: RaftConfig
  readonly random: Random
  readonly sink: LogSink
  readonly hardState: HardState
  readonly log: LogRuns
  readonly memberships: Memberships
  readonly nowMs: number
}

export class NodeState {
  readonly id: NodeId
  readonly config: RaftConfig
  readonly random: Random
  readonly sink: LogSink
  log: LogRuns
  memberships: Memberships
  /** A random number that identifies this process, so that it can ignore messages meant for an earlier one. */
  readonly incarnation: number
  readonly slowPeers: SlowPeers
  nowMs: number
  /** Voters whose untrusted votes count until there is a leader. Set by `raftmq recover`. */
  acceptedUntrustedVoters: ReadonlySet<NodeId> | undefined
  health: NodeHealth = {
    diskFull: false,
    corruptFrom: undefined,
    unrepairableIndex: undefined,
    avoidsLeadership: false,
  }
  /** A snapshot is being installed; the node neither campaigns nor accepts appends. */
  installingSnapshot = false
  /** Somebody waits for commits on this node (`Replica.setAwaited`). */
  isAwaited = false
  /** The driver is to fsync the log, and then call `RaftCore.flushed`. */
  isFlushRequested = false
  /**
   * The log is known to match the current term's leader up to this index. It is kept for the whole term, even across a
   * failed PreVote: the leader does not probe again, so clearing it would stall the commit index until the next write.
   */
  verified: Index = 0

  #hardState: HardState
  #hardStateChanged = false
  #commit: Index
  /**
   * If this node starts as the only voter, the index of that membership, which is treated as committed. Otherwise
   * removed nodes that return before the first new commit could truncate it.
   */
  readonly #soleVoterIndex: Index
  #stable: Index
  #durable: Index
  #requiresFsync = true
  #messages: Message[] = []
  #afterStable: Message[] = []

  constructor(init: NodeStateInit) {
    this.id = init.id
    this.config = init.config
    this.random = init.random
    this.sink = init.sink
    this.log = init.log
    this.memberships = init.memberships
    this.slowPeers = new SlowPeers(init.config)
    this.nowMs = init.nowMs
    this.incarnation = init.random.integer(1, 2 ** 31 - 1)
    const { hardState, log } = init
    // Entries can reach the disk before their term does. No vote was cast in that term, as votes are saved before
    // sending.
    this.#hardState = log.lastTerm > hardState.term ? { ...hardState, term: log.lastTerm, vote: null } : hardState
    this.#commit = log.start.index
    this.#soleVoterIndex = isOnlyVoter(this.membership, this.id) ? this.memberships.currentIndex : 0
    this.#stable = log.lastIndex
    // Recovery rewrites and fsyncs the log tail before exposing it.
    this.#durable = log.lastIndex
  }

  get term(): Term {
    return this.#hardState.term
  }

  get vote(): NodeId | null {
    return this.#hardState.vote
  }

  get isSynced(): boolean {
    return this.#hardState.isSynced
  }

  /** False while the log may lack entries that this node acknowledged. */
  get trusted(): boolean {
    return this.#hardState.trusted
  }

  /** The vote reply fields that mark an untrusted log. */
  get untrustedFields(): UntrustedFields {
    const isCorrupt = this.health.corruptFrom !== undefined
    if (this.trusted && !isCorrupt) return trustedFields
    const { keptDurable, wasForced } = this.#hardState
    return { untrustedIncarnation: this.incarnation, ...(keptDurable && !wasForced && !isCorrupt && { keptDurable }) }
  }

  /** The heartbeat reply fields that report this node's health. */
  get healthFields(): Pick<HeartbeatReply, 'diskBad' | 'diskFull' | 'unrepairableIndex'> {
    const { diskFull, avoidsLeadership, unrepairableIndex } = this.health
    if (!avoidsLeadership && this.isHealthy) return healthyFields
    return {
      diskBad: true,
      ...(diskFull && { diskFull }),
      ...(unrepairableIndex !== undefined && { unrepairableIndex }),
    }
  }

  get clusterId(): string | null {
    return this.#hardState.clusterId
  }

  get membership(): Membership {
    return this.memberships.current
  }

  get commit(): Index {
    return this.#commit
  }

  /** The highest stable index. Decreases on truncation. */
  get stable(): Index {
    return this.#stable
  }

  /** The highest fsynced index. At most `stable`, and equal to it under sync flush. */
  get durable(): Index {
    return this.#durable
  }

  /** This node's incarnation while it is in initial sync or untrusted; otherwise 0. */
  get syncIncarnation(): number {
    return this.isSynced && this.trusted ? 0 : this.incarnation
  }

  /** Whether the node has no log, term or vote. */
  get isEmpty(): boolean {
    return this.log.lastIndex === 0 && this.term === 0 && this.vote === null
  }

  get mayCampaign(): boolean {
    return this.isSynced && this.isIntact && !this.installingSnapshot && this.#isEligible
  }

  get isHealthy(): boolean {
    return !this.health.diskFull && this.isIntact
  }

  /** Whether this node could replicate its log to others, ignoring a full disk. */
  get canReplicate(): boolean {
    return this.isSynced && this.isIntact
  }

  /** Whether the log has no unrepairable corrupt entries. */
  get isIntact(): boolean {
    const { corruptFrom, unrepairableIndex } = this.health
    return corruptFrom === undefined && unrepairableIndex === undefined
  }

  /** Whether a log ending in `last` is at least as up to date as the intact part of this log (Raft §5.4.1). */
  isUpToDate(last: EntryId): boolean {
    const { corruptFrom } = this.health
    return this.log.isUpToDate(last, corruptFrom === undefined ? this.log.lastIndex : corruptFrom - 1)
  }

  /**
   * True for a voter, and for a former voter whose removal is not known to be committed: it may have the only log that
   * the remaining voters accept (thesis §4.2.2).
   */
  get #isEligible(): boolean {
    if (isVoter(this.membership, this.id)) return true
    const { currentIndex, previous } = this.memberships
    return currentIndex > this.#commit && previous !== undefined && isVoter(previous, this.id)
  }

  /** Whether the last committed membership lists `id` as removed. */
  isRemoved(id: NodeId): boolean {
    return isRemoved(this.memberships.at(Math.max(this.#commit, this.#soleVoterIndex)).membership, id)
  }

  /** Moves to a higher term and clears the vote. */
  enterTerm(term: Term): void {
    assert(term > this.term, 'new term % must be above %', term, this.term)
    this.verified = 0
    this.#setHardState({ ...this.#hardState, term, vote: null })
  }

  voteFor(candidate: NodeId): void {
    assert(this.vote === null || this.vote === candidate, 'already voted in term %', this.term)
    if (this.vote !== candidate) this.#setHardState({ ...this.#hardState, vote: candidate })
  }

  completeInitialSync(): void {
    if (this.isSynced && this.trusted) return
    const { wasForced: _wasForced, keptDurable: _keptDurable, ...hard } = this.#hardState
    this.#setHardState({ ...hard, isSynced: true, trusted: true })
  }

  commitTo(index: Index): void {
    if (index <= this.#commit) return
    assert(index <= this.log.lastIndex, 'commit index % is beyond the last index %', index, this.log.lastIndex)
    this.#commit = index
    this.#joinCluster()
  }

  stableTo(index: Index): void {
    assert(index <= this.log.lastIndex, 'stable index % is beyond the last index %', index, this.log.lastIndex)
    this.#stable = Math.max(this.#stable, index)
    this.#joinCluster()
  }

  /**
   * Adopts the cluster id permanently. The entry with that id must be stable first. Otherwise a crash could bring back
   * an earlier entry at that index, whose cluster id would differ from the adopted one.
   */
  #joinCluster(): void {
    if (this.clusterId !== null) return
    const clusterId = this.memberships.at(Math.min(this.#commit, this.#stable)).membership.clusterId
    if (clusterId !== undefined) this.#setHardState({ ...this.#hardState, clusterId })
  }

  durableTo(index: Index): void {
    this.#durable = Math.max(this.#durable, Math.min(index, this.#stable))
  }

  /** Applies the leader's flush requirement to the local log. */
  requireFsync(durable: boolean): void {
    if (durable === this.#requiresFsync) return
    this.#requiresFsync = durable
    this.sink.setDurable(durable)
  }

  /**
   * Truncates the entries after `index` if the store can, and lowers the stable index to match (rabbitmq/ra issue 637).
   */
  truncateAfter(index: Index): boolean {
    // Call the sink before asserting: it raises a specific error if an unclean election dropped committed entries.
    if (!this.sink.truncateAfter(index)) return false
    assert(index >= this.#commit, 'cannot truncate to %, below commit index %', index, this.#commit)
    this.log.truncateAfter(index)
    this.memberships.truncateAfter(index)
    if ((this.health.corruptFrom ?? 0) > index) this.health = { ...this.health, corruptFrom: undefined }
    this.verified = Math.min(this.verified, index)
    this.#stable = Math.min(this.#stable, index)
    this.#durable = Math.min(this.#durable, index)
    return true
  }

  /** Whether a snapshot at `start` covers the corrupt entry that this node cannot apply. */
  isRepairedBySnapshot(start: EntryId): boolean {
    const { unrepairableIndex } = this.health
    return unrepairableIndex !== undefined && unrepairableIndex <= start.index && start.index > this.log.start.index
  }

  /** Replaces the log with `state` after a snapshot was installed. */
  replaceLog(state: LogState): void {
    this.log = new LogRuns(state.start, state.runs)
    const { lastIndex } = this.log
    assert(lastIndex >= this.#commit, 'the snapshot cut the log to %, below commit index %', lastIndex, this.#commit)
    this.memberships = new Memberships(this.membership, state.memberships, state.start.index)
    const { corruptFrom = Infinity } = this.health
    const isCorrupt = corruptFrom <= this.log.lastIndex
    this.health = { ...this.health, corruptFrom: isCorrupt ? corruptFrom : undefined, unrepairableIndex: undefined }
    this.#stable = this.log.lastIndex
    this.#durable = this.log.lastIndex
    this.verified = state.start.index
    this.commitTo(state.start.index)
  }

  send(message: Message): void {
    this.#messages.push(message)
  }

  sendStable(message: Message): void {
    pushCoalescingAcks(this.#afterStable, message)
  }

  get hasOutput(): boolean {
    return this.#hardStateChanged || this.#messages.length > 0 || this.#afterStable.length > 0
  }

  takeHardState(): HardState | undefined {
    if (!this.#hardStateChanged) return undefined
    this.#hardStateChanged = false
    return this.#hardState
  }

  takeMessages(): readonly Message[] {
    if (this.#messages.length === 0) return noMessages
    const messages = this.#messages
    this.#messages = []
    return messages
  }

  takeAfterStable(): readonly Message[] {
    if (this.#afterStable.length === 0) return noMessages
    const messages = this.#afterStable
    this.#afterStable = []
    return messages
  }

  /** Called after each round of input, before its output can be sent. */
  checkInvariants(): void {
    const { lastIndex } = this.log
    assert(this.#commit <= lastIndex, 'the commit index must be in the log')
    assert(this.#stable <= lastIndex, 'the stable index must be in the log')
    assert(this.#durable <= this.#stable, 'a durable entry must be stable')
  }

  #setHardState(hard: HardState): void {
    const { term, vote, clusterId } = this.#hardState
    assert(hard.term >= term, 'the term must not decrease')
    assert(hard.term > term || vote === null || hard.vote === vote, 'a vote must not change within its term')
    assert(clusterId === null || hard.clusterId === clusterId, 'the cluster id must not change')
    this.#hardState = hard
    this.#hardStateChanged = true
  }
}
