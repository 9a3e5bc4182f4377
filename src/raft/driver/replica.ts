/**
 * The Raft driver: feeds time, messages and proposals to the core and executes its output. Entry payloads pass between
 * the store and the transport here.
 *
 * `#run` makes one pass at the end of an event loop turn. It sends appends to followers, syncs the log in parallel
 * (thesis §10.2.1), releases messages as their state becomes durable, and finally emits events.
 */
import type { Loan } from '../../lib/buffer-pool.ts'
import { oncePerTurn, type Timer } from '../../lib/clock.ts'
import { errorMessage, toError } from '../../lib/errors.ts'
import { RateLimitedLogger } from '../../lib/rate-limited-logger.ts'
import { EventDispatcher } from './event-dispatcher.ts'
import { RaftCore, type ProposeRefusal } from '../core/core.ts'
import { raftErrors } from '../protocol/errors.ts'
import { refuseOtherCluster } from '../core/bootstrap.ts'
import { LeadershipTransfer } from './leadership-transfer.ts'
import type { FlushDemand } from '../replication/flush-rule.ts'
import type { Leader } from '../core/leader.ts'
import { LogWriter } from './log-writer.ts'
import { asDurable, isBeforeTerms, type Append, type Message, type ResetChunk } from '../protocol/message.ts'
import type { ChangeRefusal } from '../membership/member-rules.ts'
import { INVALID_MESSAGE, messageFault } from '../core/message-rules.ts'
import { Outbox } from './outbox.ts'
import type { Envelope, LogState, ReplicaDeps } from '../protocol/ports.ts'
import { SnapshotReceiver } from '../snapshot/snapshot-receiver.ts'
import { EntrySender } from './entry-sender.ts'
import { statusOf, type ReplicaStatus } from '../core/status.ts'
import type { EntryId, Fitness, Index, MembershipTarget, NodeId } from '../protocol/types.ts'

/**
 * An incoming snapshot is aborted after this many election timeouts without a chunk: it blocks appends and campaigns.
 */
const RESET_IDLE_TIMEOUTS = 10

export class Replica<Draft> {
  readonly #deps: ReplicaDeps<Draft>
  readonly #core: RaftCore
  readonly #writer: LogWriter<Draft>
  readonly #outbox: Outbox
  readonly #receiver: SnapshotReceiver
  readonly #shipper: EntrySender
  readonly #announcer: EventDispatcher
  readonly #handover: LeadershipTransfer
  readonly #runAtEndOfTurn: () => void
  readonly #warnings: RateLimitedLogger
  readonly #wallMs = (): number => this.#deps.clock.nowMs()
  #resetHeardMs = 0
  #running = false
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
    refuseOtherCluster(hardState.clusterId, logState)
    const nowMs = clock.monotonicMs()
    this.#writer = new LogWriter({
      store,
      log: deps.log,
      truncated: (index) => {
        this.#outbox.truncateAfter(index)
        this.#announcer.truncated(index)
      },
      resetChunk: (message, payload) => {
        this.#resetHeardMs = clock.monotonicMs()
        this.#receiver.take(message, payload)
        this.#core.setReplacing(this.#receiver.isActive)
      },
      resetReply: (message) => this.#shipper.replied(message),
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
    this.#announcer = new EventDispatcher(this.#core, deps.events)
    this.#handover = new LeadershipTransfer({ core: this.#core, clock, config })
    this.#runAtEndOfTurn = oncePerTurn(clock, () => this.#run())
    this.#shipper = new EntrySender({
      ...deps,
      core: this.#core,
      send: (message, payload, loan) => this.#send(message, payload, loan),
      later: (work) => {
        this.#guard(work)
        this.#run()
      },
    })
    this.#outbox = new Outbox({
      stableStore,
      syncLog: () => store.stable(),
      send: (message) => this.#send(asDurable(message, this.#core.node.durable), []),
      stable: (index) => this.#core.stabilized(index, store.durableIndex()),
      released: () => this.#run(),
      fatal: (error) => this.#fatal(error),
    })
    this.#receiver = new SnapshotReceiver({
      apply: (meta, chunks) => store.applyReset(meta, chunks),
      taken: (message, position) => {
        this.#core.resetTaken(message, position)
        this.#schedule()
      },
      done: (state, last) => this.#restored(state, last),
      refused: (error, isNews) => {
        this.#core.setReplacing(false)
        if (isNews)
          deps.log.warn({ reason: errorMessage(error) }, 'snapshot installation failed; the leader will retry')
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
    this.#core.begin()
    this.#schedule()
  }

  /**
   * Handles a message that passed `isMessage`. Never throws: invalid messages are dropped, bugs raise `events.fatal`.
   */
  receive(from: NodeId, envelope: Envelope): void {
    const { message } = envelope
    if (this.#state !== 'running' || message.from !== from) return
    const reason = messageFault(this.#core, message, this.#wallMs)
    if (reason !== undefined) return this.#drop(message, reason)
    // Appends are dropped while a snapshot is replacing the log.
    if (message.type === 'append' && this.#receiver.isActive) return this.#receiver.overtakenBy(message)
    this.#guard(() => {
      if (message.type === 'append' && !this.#mayOverwrite(message, envelope.payload)) return
      this.#core.at(this.#deps.clock.monotonicMs())
      this.#core.durableTo(this.#deps.store.durableIndex())
      this.#writer.holding(envelope.payload, () => this.#core.step(message))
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
    if (this.#core.leading !== undefined) this.#schedule()
  }

  /** Leader only: sets the durability that new entries need before they commit (`Leader.setFlushPolicy`). */
  demand(demand: FlushDemand): void {
    this.#core.leading?.demand(demand)
    this.#schedule()
  }

  /**
   * After an unclean election, reports that the possible data loss is recorded in a committed entry, or that there is
   * none. No node becomes trusted until this is called.
   */
  lossTold(): void {
    this.#core.leading?.lossTold()
    this.#schedule()
  }

  /**
   * Appends an entry built from `draft`. Returns undefined if `proposalRejection()` gives a reason. `events.committed`
   * reports the commit; if the entry at that index then has another term, the proposal was lost.
   */
  propose(draft: Draft): EntryId | undefined {
    if (this.proposeRefusal() !== undefined) return undefined
    const id = this.#core.propose()
    this.#writer.append(id, draft)
    this.#schedule()
    return id
  }

  /** Processes pending output immediately instead of at the end of the event loop turn. */
  flush(): void {
    this.#run()
  }

  proposeRefusal(): ProposeRefusal | undefined {
    if (this.#state !== 'running') return 'notLeader'
    const refusal = this.#core.proposeRefusal()
    if (refusal !== undefined) return refusal
    const { log, commit } = this.#core.node
    if (log.lastIndex === commit) return undefined
    const bytes = this.#deps.store.byteLength(commit + 1, log.lastIndex)
    return bytes >= this.#deps.config.maxUncommittedBytes ? 'busy' : undefined
  }

  /**
   * Resolves with an index that covers every entry committed before this call (ReadIndex, thesis §6.4). Rejects with
   * `RAFT_NOT_LEADER`, `RAFT_BUSY` or `RAFT_STOPPED`. Settles within an election timeout, because a leader without a
   * quorum steps down.
   */
  readIndex(): Promise<Index> {
    const leader = this.#core.leading
    if (this.#state !== 'running') return Promise.reject(stopped())
    if (leader === undefined) return Promise.reject(raftErrors.create('RAFT_NOT_LEADER', 'this node is not the leader'))
    return new Promise((resolve, reject) => {
      if (!leader.reads.add({ resolve, reject }))
        reject(raftErrors.create('RAFT_BUSY', 'too many pending reads; retry later'))
      this.#schedule()
    })
  }

  /**
   * Transfers leadership. Resolves once this node sees `to` as the leader. Rejects with `RAFT_NOT_LEADER`,
   * `RAFT_BAD_TARGET`, `RAFT_TRANSFERRING` or `RAFT_TRANSFER_FAILED` within two election timeouts.
   */
  transferLeadership(to: NodeId): Promise<void> {
    const ended = this.#handover.begin(this.#leading, to)
    this.#schedule()
    return ended
  }

  /**
   * Changes the membership by joint consensus (thesis §4.3). Returns the index of the joint entry, or an error code.
   * `events.members` reports completion.
   */
  changeMembership(target: MembershipTarget): Index | ChangeRefusal {
    const index = this.#core.changeMembership(target)
    this.#schedule()
    return index
  }

  /** Records that the state machine has applied all entries up to `index`. */
  applied(index: Index): void {
    this.#applied = Math.max(this.#applied, index)
  }

  /** Records that the store has compacted its log. */
  logStartMoved(): void {
    this.#core.logStartMoved(this.#deps.store.state().start)
  }

  /**
   * Forced recovery, accepting data loss: counts the votes of `ids` even if untrusted, until there is a leader. All of
   * them must reply.
   */
  acceptDoubt(ids: readonly NodeId[]): void {
    this.#core.acceptDoubt(ids)
  }

  setFitness(change: Partial<Fitness>): void {
    if (this.#state === 'stopped') return
    this.#core.setFitness(change)
    this.#schedule()
  }

  status(): ReplicaStatus {
    return statusOf(this.#core, this.#applied, this.#deps.clock.monotonicMs())
  }

  /** Tries to transfer leadership before a shutdown. If that fails, the other nodes hold a normal election. */
  async leave(): Promise<void> {
    const successor = this.#leading?.bestSuccessor()
    if (successor !== undefined) await this.transferLeadership(successor).catch(() => undefined)
  }

  /** Stops without transferring leadership. Resolves when no disk operation is in flight. */
  async stop(): Promise<void> {
    const before = this.#state
    this.#state = 'stopped'
    this.#ticker?.cancel()
    this.#core.leading?.reads.fail(stopped())
    this.#handover.abandon(stopped())
    this.#shipper.stop()
    this.#receiver.stop()
    if (before !== 'stopped') await this.#outbox.close()
  }

  get #leading(): Leader | undefined {
    return this.#state === 'running' ? this.#core.leading : undefined
  }

  #tick(): void {
    this.#guard(() => {
      const nowMs = this.#deps.clock.monotonicMs()
      this.#core.durableTo(this.#deps.store.durableIndex())
      this.#core.tick(nowMs)
      this.#shipper.tick(nowMs)
      const idleMs = nowMs - this.#resetHeardMs
      if (idleMs > RESET_IDLE_TIMEOUTS * this.#deps.config.electionTimeoutMaxMs) this.#receiver.stop()
    })
    this.#run()
  }

  #drop({ from, type }: Message, reason: string): void {
    this.#warnings.warn({ from, type, reason }, INVALID_MESSAGE)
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
    const conflict = log.termAt(prevIndex) === prevTerm ? log.divergence(runs) : Infinity
    if (conflict > Math.min(last, log.lastIndex)) return true
    const { store } = this.#deps
    const reason = store.framesFault({ first: prevIndex + 1, last, bytes }, runs, memberships)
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
        const leader = this.#core.leading
        leader?.startReads()
        leader?.confirmReads()
        if (leader !== undefined) this.#shipper.ship(leader)
        this.#outbox.put(this.#core.ready(), this.#writer.takeChange())
      } while (this.#core.node.hasOutput)
      this.#receiver.abortUnless(this.#core.term)
      this.#shipper.tidy()
      this.#handover.look()
    })
    this.#running = false
    this.#guard(() => this.#announcer.tell())
  }

  #restored(state: LogState, last: ResetChunk): void {
    if (this.#state !== 'running') return
    this.#guard(() => {
      this.#core.setReplacing(false)
      this.#core.restored(state)
      this.#outbox.truncateAfter(this.#core.node.log.lastIndex)
      this.#announcer.reset(state)
      // Replay the last chunk: the log now covers the snapshot, so the core acknowledges it.
      this.#core.step(last)
    })
    this.#run()
  }

  #send(message: Message, payload: readonly Uint8Array[], loan?: Loan): void {
    if (message.to === this.#deps.id) return this.#core.step(message)
    // Drop messages queued in an earlier term. PreVote and bootstrap messages are not tied to the current term.
    if (message.term < this.#core.term && !isBeforeTerms(message)) return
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

const stopped = (): Error => raftErrors.create('RAFT_STOPPED', 'the replica is stopped')
