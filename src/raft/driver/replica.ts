/**
 * The Raft driver: feeds time, messages and proposals to the core and executes its output. Entry payloads pass between
 * the store and the transport here.
 *
 * `#run` makes one pass at the end of an event loop turn. It sends appends to followers, syncs the log in parallel
 * (thesis §10.2.1), releases messages as their state becomes durable, and finally emits events.
 */
import type { BufferLoan } from '../../lib/buffer-pool.ts'
import { oncePerTurn, type Timer } from '../../lib/clock.ts'
import { errorMessage, toError } from '../../lib/errors.ts'
import { RateLimitedLogger } from '../../lib/rate-limited-logger.ts'
import { EventDispatcher } from './event-dispatcher.ts'
import { RaftCore, type ProposalRejection } from '../core/core.ts'
import { raftErrors } from '../protocol/errors.ts'
import { checkClusterId } from '../core/bootstrap.ts'
import { LeadershipTransfer } from './leadership-transfer.ts'
import type { CommitPoint, FlushPolicy } from '../replication/flush-rule.ts'
import type { Leader } from '../core/leader.ts'
import { LogWriter } from './log-writer.ts'
import {
  capDurableIndex,
  isTermIndependent,
  type Append,
  type Message,
  type SnapshotChunk,
} from '../protocol/message.ts'
import type { ChangeRejection } from '../membership/change-validation.ts'
import { INVALID_MESSAGE, validateMessage } from '../core/message-validation.ts'
import { ReadyQueue } from './ready-queue.ts'
import type { Envelope, LogState, ReplicaDeps } from '../protocol/ports.ts'
import { SnapshotReceiver } from '../snapshot/snapshot-receiver.ts'
import { EntrySender } from './entry-sender.ts'
import { replicaStatus, type ReplicaStatus } from '../core/status.ts'
import type { EntryId, NodeHealth, Index, MembershipTarget, NodeId } from '../protocol/types.ts'

/**
 * An incoming snapshot is aborted after this many election timeouts without a chunk: it blocks appends and campaigns.
 */
const SNAPSHOT_IDLE_TIMEOUTS = 10

export class Replica<Draft> {
  readonly #deps: ReplicaDeps<Draft>
  readonly #core: RaftCore
  readonly #writer: LogWriter<Draft>
  readonly #readyQueue: ReadyQueue
  readonly #snapshotReceiver: SnapshotReceiver
  readonly #entrySender: EntrySender
  readonly #eventDispatcher: EventDispatcher
  readonly #transfer: LeadershipTransfer
  readonly #runAtEndOfTurn: () => void
  readonly #warnings: RateLimitedLogger
  readonly #wallMs = (): number => this.#deps.clock.nowMs()
  #lastSnapshotChunkMs = 0
  #running = false
  #isFlushing = false
  #state: 'new' | 'running' | 'stopped' = 'new'
  #ticker: Timer | undefined
  #applied: Index

  /** Loads the hard state and the log. Throws `RAFT_OTHER_CLUSTER` if their cluster ids differ. */
  constructor(deps: ReplicaDeps<Draft>) {
    this.#deps = deps
    const { id, config, random, store, stableStore, clock } = deps
    this.#warnings = new RateLimitedLogger(deps)
    const hardState = stableStore.load()
    const logState = store.state()
    checkClusterId(hardState.clusterId, logState)
    const nowMs = clock.monotonicMs()
    this.#writer = new LogWriter({
      store,
      log: deps.log,
      truncated: (index) => {
        this.#readyQueue.truncateAfter(index)
        this.#eventDispatcher.truncated(index)
      },
      snapshotChunk: (message, payload) => {
        this.#lastSnapshotChunkMs = clock.monotonicMs()
        this.#snapshotReceiver.receive(message, payload)
        this.#core.setInstallingSnapshot(this.#snapshotReceiver.isActive)
      },
      snapshotReply: (message) => this.#entrySender.handleSnapshotReply(message),
    })
    this.#core = new RaftCore({
      id,
      config,
      random,
      sink: this.#writer,
      hardState,
      logState,
      configured: deps.peers,
      nowMs,
    })
    this.#applied = logState.start.index
    this.#eventDispatcher = new EventDispatcher(this.#core, deps.events)
    this.#transfer = new LeadershipTransfer({ core: this.#core, clock, config })
    this.#runAtEndOfTurn = oncePerTurn(clock, () => this.#run())
    this.#entrySender = new EntrySender({
      ...deps,
      core: this.#core,
      send: (message, payload, loan) => this.#send(message, payload, loan),
      runStep: (work) => {
        this.#guard(work)
        this.#run()
      },
    })
    this.#readyQueue = new ReadyQueue({
      stableStore,
      syncLog: () => store.stable(),
      send: (message) => this.#send(capDurableIndex(message, this.#core.node.durable), []),
      stable: (index) => this.#core.stabilized(index, store.durableIndex()),
      released: () => this.#run(),
      fatal: (error) => this.#fatal(error),
    })
    this.#snapshotReceiver = new SnapshotReceiver({
      install: (meta, chunks) => store.installSnapshot(meta, chunks),
      acknowledge: (message, position) => {
        this.#core.acknowledgeSnapshotChunk(message, position)
        this.#schedule()
      },
      done: (state, last) => this.#restored(state, last),
      failed: (error, isNewError) => {
        this.#core.setInstallingSnapshot(false)
        if (isNewError) {
          deps.log.warn({ reason: errorMessage(error) }, 'snapshot installation failed; the leader will retry')
        }
      },
      fatal: (error) => this.#fatal(error),
    })
  }

  /** The cluster id; null until the first entry is committed. */
  get clusterId(): string | null {
    return this.#core.node.clusterId
  }

  start(): void {
    if (this.#state !== 'new') return
    this.#state = 'running'
    const { clock, config } = this.#deps
    this.#ticker = clock.every(config.tickMs, () => this.#tick())
    this.#core.start()
    this.#schedule()
  }

  /**
   * Handles a message that passed `isMessage`. Never throws: invalid messages are dropped, bugs raise `events.fatal`.
   */
  receive(from: NodeId, envelope: Envelope): void {
    const { message } = envelope
    if (this.#state !== 'running' || message.from !== from) return
    const reason = validateMessage(this.#core, message, this.#wallMs)
    if (reason !== undefined) return this.#drop(message, reason)
    // Appends are dropped while a snapshot is replacing the log.
    if (message.type === 'append' && this.#snapshotReceiver.isActive) {
      return this.#snapshotReceiver.abortIfSuperseded(message)
    }
    this.#guard(() => {
      if (!this.#mayAssumeMatch(message)) return
      if (message.type === 'append' && !this.#mayOverwrite(message, envelope.payload)) return
      this.#core.advanceClock(this.#deps.clock.monotonicMs())
      this.#core.durableTo(this.#deps.store.durableIndex())
      this.#writer.withPayload(envelope.payload, () => this.#core.step(message))
      this.#schedule()
    })
  }

  /** Reports a new incarnation of `peer`. Must be called before its first message is delivered. */
  peerStarted(peer: NodeId): void {
    if (this.#state !== 'running') return
    this.#guard(() => {
      this.#core.peerStarted(peer)
      this.#schedule()
    })
  }

  /** Reports a lost connection. This hint is optional and speeds up elections. */
  peerLost(peer: NodeId): void {
    if (this.#state !== 'running') return
    this.#core.peerLost(peer)
    if (this.#core.leaderState !== undefined) this.#schedule()
  }

  /** Leader only: sets the durability that new entries need to be held (`Leader.setFlushPolicy`). */
  setFlushPolicy(policy: FlushPolicy, commitPoint?: CommitPoint): void {
    this.#core.leaderState?.setFlushPolicy(policy, commitPoint)
    this.#schedule()
  }

  /** Leader only: commits the entries proposed so far without waiting for the voters' own flush schedules. */
  expedite(): void {
    const leader = this.#core.leaderState
    leader?.expedite()
    if (leader?.requiresFsync === false) this.#schedule()
  }

  /** While this is set on any member, the leader expedites every entry. */
  setAwaited(isAwaited: boolean): void {
    if (isAwaited === this.#core.node.isAwaited) return
    this.#core.setAwaited(isAwaited)
    this.#schedule()
  }

  /** See `Leader.flushCommitted`. Returns false on any other node. */
  flushCommitted(): boolean {
    const isDurable = this.#core.leaderState?.flushCommitted() ?? false
    this.#schedule()
    return isDurable
  }

  /**
   * After an unclean election, reports that the possible data loss is recorded in a committed entry, or that there is
   * none. No node becomes trusted until this is called.
   */
  lossReported(): void {
    this.#core.leaderState?.lossReported()
    this.#schedule()
  }

  /**
   * Appends an entry built from `draft`. Returns undefined if `proposalRejection()` gives a reason. `events.committed`
   * reports the commit; if the entry at that index then has another term, the proposal was lost.
   */
  propose(draft: Draft): EntryId | undefined {
    if (this.proposalRejection() !== undefined) return undefined
    const id = this.#core.propose()
    this.#writer.append(id, draft)
    this.#schedule()
    return id
  }

  /** Processes pending output immediately instead of at the end of the event loop turn. */
  flush(): void {
    this.#run()
  }

  proposalRejection(): ProposalRejection | undefined {
    if (this.#state !== 'running') return 'notLeader'
    const rejection = this.#core.proposalRejection()
    if (rejection !== undefined) return rejection
    const { lastIndex } = this.#core.node.log
    const held = this.#core.leaderState?.heldIndex ?? lastIndex
    if (lastIndex === held) return undefined
    const bytes = this.#deps.store.byteLength(held + 1, lastIndex)
    return bytes >= this.#deps.config.maxUncommittedBytes ? 'busy' : undefined
  }

  /**
   * Resolves with an index that covers every entry committed before this call (ReadIndex, thesis §6.4). Rejects with
   * `RAFT_NOT_LEADER`, `RAFT_BUSY` or `RAFT_STOPPED`. Settles within two election timeouts, because a leader without a
   * quorum steps down.
   */
  readIndex(): Promise<Index> {
    const leader = this.#core.leaderState
    if (this.#state !== 'running') return Promise.reject(stoppedError())
    if (leader === undefined) return Promise.reject(raftErrors.create('RAFT_NOT_LEADER', 'this node is not the leader'))
    return new Promise((resolve, reject) => {
      if (!leader.reads.add({ resolve, reject })) {
        reject(raftErrors.create('RAFT_BUSY', 'too many pending reads; retry later'))
      }
      this.#schedule()
    })
  }

  /**
   * Transfers leadership. Resolves once this node sees `to` as the leader. Rejects with `RAFT_NOT_LEADER`,
   * `RAFT_BAD_TARGET`, `RAFT_TRANSFERRING` or `RAFT_TRANSFER_FAILED` within two election timeouts.
   */
  transferLeadership(to: NodeId): Promise<void> {
    const outcome = this.#transfer.start(this.#leaderState, to)
    this.#schedule()
    return outcome
  }

  /**
   * Changes the membership by joint consensus (thesis §4.3). Returns the index of the joint entry, or an error code.
   * `events.members` reports completion.
   */
  changeMembership(target: MembershipTarget): Index | ChangeRejection {
    const index = this.#core.changeMembership(target)
    this.#schedule()
    return index
  }

  /** Records that the state machine has applied all entries up to `index`. */
  applied(index: Index): void {
    this.#applied = Math.max(this.#applied, index)
  }

  /** Records that the store has compacted its log. */
  logCompacted(): void {
    this.#core.logCompacted(this.#deps.store.state().start)
  }

  /**
   * Forced recovery, accepting data loss: counts the votes of `ids` even if untrusted, until there is a leader. All of
   * them must reply.
   */
  acceptUntrustedVotes(ids: readonly NodeId[]): void {
    this.#core.acceptUntrustedVotes(ids)
  }

  setHealth(change: Partial<NodeHealth>): void {
    if (this.#state === 'stopped') return
    this.#core.setHealth(change)
    this.#schedule()
  }

  status(): ReplicaStatus {
    return replicaStatus(this.#core, this.#applied, this.#deps.clock.monotonicMs())
  }

  /** Tries to transfer leadership before a shutdown. If that fails, the other nodes hold a normal election. */
  async tryTransferLeadership(): Promise<void> {
    const successor = this.#leaderState?.bestSuccessor()
    if (successor !== undefined) await this.transferLeadership(successor).catch(() => undefined)
  }

  /** Stops without transferring leadership. Resolves when no disk operation is in flight. */
  async stop(): Promise<void> {
    const previousState = this.#state
    this.#state = 'stopped'
    this.#ticker?.cancel()
    this.#core.leaderState?.reads.fail(stoppedError())
    this.#transfer.abort(stoppedError())
    this.#entrySender.stop()
    this.#snapshotReceiver.stop()
    if (previousState !== 'stopped') await this.#readyQueue.close()
  }

  get #leaderState(): Leader | undefined {
    return this.#state === 'running' ? this.#core.leaderState : undefined
  }

  #tick(): void {
    this.#guard(() => {
      const nowMs = this.#deps.clock.monotonicMs()
      this.#core.durableTo(this.#deps.store.durableIndex())
      this.#core.tick(nowMs)
      this.#entrySender.tick(nowMs)
      const idleMs = nowMs - this.#lastSnapshotChunkMs
      if (idleMs > SNAPSHOT_IDLE_TIMEOUTS * this.#deps.config.electionTimeoutMaxMs) this.#snapshotReceiver.stop()
    })
    this.#run()
  }

  #drop({ from, type }: Message, reason: string): void {
    this.#warnings.warn({ from, type, reason }, INVALID_MESSAGE)
  }

  /**
   * The core acknowledges entries that this node has compacted, and a snapshot of entries that it has committed,
   * without comparing them with its own. Returns false if the message shows that they differ, which can happen after an
   * unclean election has replaced entries that this node had committed.
   */
  #mayAssumeMatch(message: Message): boolean {
    const { log, commit, term } = this.#core.node
    let id: EntryId | undefined
    if (message.type === 'snapshotChunk') id = message.meta.start
    else if (message.type === 'append' && message.prevIndex <= log.start.index) {
      id = lastEntryUpTo(message, log.start.index)
    }
    if (id === undefined || id.index === 0 || id.index > commit || message.term < term || !log.conflictsWith(id)) {
      return true
    }
    if (this.#core.node.isRemoved(message.from)) return false
    this.#deps.store.conflictsWithCommitted?.(id.index - 1)
    this.#drop(message, `conflicts with committed entry ${id.index}`)
    return false
  }

  /**
   * Returns false if a conflicting append must be dropped. Truncation is irreversible, so the entries are verified
   * first.
   */
  #mayOverwrite(message: Append, bytes: readonly Uint8Array[]): boolean {
    const { log, commit, term } = this.#core.node
    const { prevIndex, prevTerm, runs, memberships } = message
    const last = runs.at(-1)?.last
    if (last === undefined || prevIndex >= log.lastIndex || message.term < term) return true
    const conflict = log.termAt(prevIndex) === prevTerm ? log.findConflict(runs) : Infinity
    if (conflict > Math.min(last, log.lastIndex)) return true
    const { store } = this.#deps
    const reason = store.validateFrames({ first: prevIndex + 1, last, bytes }, runs, memberships)
    if (reason === undefined && conflict > commit) return true
    if (reason === undefined) store.conflictsWithCommitted?.(conflict - 1)
    this.#drop(message, reason ?? `conflicts with committed entry ${conflict}`)
    return false
  }

  #schedule(): void {
    if (!this.#running && this.#state === 'running') this.#runAtEndOfTurn()
  }

  #run(): void {
    if (this.#state !== 'running' || this.#running) return
    this.#running = true
    this.#guard(() => {
      do {
        const leader = this.#core.leaderState
        leader?.startReads()
        leader?.confirmReads()
        if (leader !== undefined) this.#entrySender.sendPending(leader)
        leader?.requestFlushes()
        this.#readyQueue.put(this.#core.ready(), this.#writer.takeChange())
      } while (this.#core.node.hasOutput)
      this.#startFlush()
      this.#snapshotReceiver.abortUnless(this.#core.term)
      this.#entrySender.closeStaleSnapshots()
      this.#transfer.poll()
    })
    this.#running = false
    this.#guard(() => this.#eventDispatcher.dispatch())
  }

  /** One at a time: the requests that arrive meanwhile share the next. A snapshot is about to replace the log. */
  #startFlush(): void {
    if (this.#isFlushing || this.#snapshotReceiver.isActive || !this.#core.takeFlushRequest()) return
    const { store } = this.#deps
    const flushed = store.flush?.()
    if (flushed === undefined) return
    this.#isFlushing = true
    flushed.then(
      () => {
        this.#isFlushing = false
        if (this.#state === 'running') this.#guard(() => this.#core.flushed(store.durableIndex()))
        this.#run()
      },
      (error: unknown) => this.#fatal(error),
    )
  }

  #restored(state: LogState, last: SnapshotChunk): void {
    if (this.#state !== 'running') return
    this.#guard(() => {
      this.#core.setInstallingSnapshot(false)
      this.#core.restored(state)
      this.#readyQueue.truncateAfter(this.#core.node.log.lastIndex)
      this.#eventDispatcher.snapshotInstalled(state)
      // Replay the last chunk: the log now covers the snapshot, so the core acknowledges it.
      this.#core.step(last)
    })
    this.#run()
  }

  #send(message: Message, payload: readonly Uint8Array[], loan?: BufferLoan): void {
    if (message.to === this.#deps.id) return this.#core.step(message)
    // Drop messages queued in an earlier term. PreVote and bootstrap messages are not tied to the current term.
    if (message.term < this.#core.term && !isTermIndependent(message)) return
    this.#deps.transport.send(message.to, { message, payload, loan })
  }

  #guard(run: () => void): void {
    try {
      run()
    } catch (error) {
      this.#fatal(error)
    }
  }

  /** Stops the replica after a disk failure or a violated invariant. */
  #fatal(thrown: unknown): void {
    if (this.#state === 'stopped') return
    const error = toError(thrown)
    void this.stop()
    this.#deps.events.fatal(error)
  }
}

/** The last entry of the leader's log, at or before `index`, that `append` describes. Requires `prevIndex <= index`. */
function lastEntryUpTo({ prevIndex, prevTerm, runs }: Append, index: Index): EntryId {
  const run = runs.findLast(({ first }) => first <= index)
  return run === undefined ? { index: prevIndex, term: prevTerm } : { index: Math.min(run.last, index), term: run.term }
}

const stoppedError = (): Error => raftErrors.create('RAFT_STOPPED', 'the replica is stopped')
