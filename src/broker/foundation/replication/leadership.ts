/**
 * This node's view of the leader, and whether it may serve as one. A leader is *ready* once it has applied an entry of
 * its own term, because only then does it know every queue end, offset and lock (Raft §8, thesis §6.4).
 */
import type { Clock } from '../../../lib/clock.ts'
import { brokerErrors } from '../common/errors.ts'

export interface LeaderView {
  readonly role: 'follower' | 'candidate' | 'leader'
  readonly term: number
  readonly leader: string | null
}

export interface LeadershipDeps {
  /** Raft's ReadIndex. Rejects if this node is not the leader or loses its quorum. */
  readonly readIndex: () => Promise<number>
  /** Resolves once this node has applied everything up to `index`. */
  readonly whenApplied: (index: number) => Promise<void>
  /** See `OwnSends.applied`. */
  readonly sendsApplied: () => Promise<void> | undefined
  /** Whether a write of this node waits for a file descriptor. */
  readonly lacksDescriptors?: () => boolean
  /** A slave never leads, and has no node to forward to while its master is down. */
  readonly isSlave: boolean
  readonly clock: Clock
  readonly electionTimeoutMaxMs: number
}

/** Allows for one split vote. */
const LEADERLESS_ELECTION_TIMEOUTS = 2
const MAX_ELECTIONS = 16

export class Leadership {
  /** Set by `Fitness` while the group has gone on without this node, whose messages and users are then outdated. */
  isStale = false
  readonly #deps: LeadershipDeps
  readonly #listeners: (() => void)[] = []
  readonly #elections: { readonly term: number; readonly leader: string; readonly atMs: number }[] = []
  #view: LeaderView = { role: 'follower', term: 0, leader: null }
  /** The last term in which this node knew the leader. */
  #ledTerm = 0
  #appliedTerm = 0
  #isReadOnly = false
  #leaderLostAtMs: number

  constructor(deps: LeadershipDeps) {
    this.#deps = deps
    this.#leaderLostAtMs = deps.clock.monotonicMs()
  }

  /** Whether this node is the leader and has applied an entry of its own term. */
  get isReady(): boolean {
    return this.#view.role === 'leader' && this.#appliedTerm === this.#view.term
  }

  /**
   * Whether this node has applied an entry of the current leader. Until then, a node that has restarted may be as far
   * back as its last checkpoint.
   */
  get isCurrent(): boolean {
    return this.#view.leader !== null && this.#appliedTerm === this.#view.term
  }

  /** Whether this node is not current, and can expect to be soon, as a lone slave and a read-only leader cannot. */
  get isCatchingUp(): boolean {
    return !this.isCurrent && !this.isAlone && !this.isReadOnly
  }

  /** Whether this node is the leader and no quorum has disk space for a write. */
  get isReadOnly(): boolean {
    return this.#view.role === 'leader' && this.#isReadOnly
  }

  /** Whether the cause of `isReadOnly` is a lack of file descriptors, on this node or on another member. */
  get lacksDescriptors(): boolean {
    return this.#deps.lacksDescriptors?.() === true
  }

  /**
   * Whether clients and peers are directed to this node. A leader elected on full disks cannot become ready, but serves
   * its applied state, which is committed but may lag behind what was acknowledged.
   */
  get isServing(): boolean {
    return this.isReady || this.isReadOnly
  }

  /** Whether this is a slave without a master, whose local data is the best available for reads. */
  get isAlone(): boolean {
    return this.#deps.isSlave && this.#view.leader === null
  }

  /** Whether this node has known no leader for longer than an election takes, or is a slave without a master. */
  get isLeaderless(): boolean {
    const { clock, electionTimeoutMaxMs } = this.#deps
    const isOverdue = clock.monotonicMs() - this.#leaderLostAtMs > LEADERLESS_ELECTION_TIMEOUTS * electionTimeoutMaxMs
    return this.isAlone || (this.#view.leader === null && isOverdue)
  }

  get term(): number {
    return this.#view.term
  }

  get view(): LeaderView {
    return this.#view
  }

  /**
   * The last elections that this node has witnessed, oldest first. Each has an age instead of a timestamp, so the
   * reader's clock need not agree with this node's. The first leader that a follower sees after it starts is left out,
   * because the follower cannot tell when that leader was elected.
   */
  get elections(): readonly { readonly term: number; readonly leader: string; readonly ageMs: number }[] {
    const nowMs = this.#deps.clock.monotonicMs()
    return this.#elections.map(({ term, leader, atMs }) => ({ term, leader, ageMs: Math.round(nowMs - atMs) }))
  }

  /** Calls `listener` after every change of role, term, leader or readiness. */
  onChange(listener: () => void): void {
    this.#listeners.push(listener)
  }

  roleChanged(view: LeaderView): void {
    if (this.#view.leader !== null) this.#leaderLostAtMs = this.#deps.clock.monotonicMs()
    this.#view = view
    const { role, term, leader } = view
    if (leader !== null && term > this.#ledTerm) {
      if (this.#ledTerm > 0 || role === 'leader') {
        this.#elections.push({ term, leader, atMs: this.#deps.clock.monotonicMs() })
      }
      if (this.#elections.length > MAX_ELECTIONS) this.#elections.shift()
      this.#ledTerm = term
    }
    this.#notify()
  }

  readOnlyChanged(isReadOnly: boolean): void {
    this.#isReadOnly = isReadOnly
    this.#notify()
  }

  /** Called after the state machine applies an entry of `term`. */
  applied(term: number): void {
    if (term === this.#appliedTerm) return
    this.#appliedTerm = term
    this.#notify()
  }

  /**
   * Resolves once this node has applied everything committed before the call (ReadIndex, Raft thesis §6.4), and
   * `sendsApplied` has resolved. Rejects with `BROKER_NOT_LEADER` or `BROKER_BUSY`. If no barrier is possible (a slave
   * without a master, or a read-only leader), it resolves immediately; `dispositionOf` then admits only requests that
   * tolerate stale data.
   */
  async readBarrier(): Promise<void> {
    if (this.isAlone || (this.isReadOnly && !this.isReady)) return
    if (!this.isReady) throw brokerErrors.create('BROKER_NOT_LEADER', 'this node is not the leader')
    const sends = this.sendsApplied()
    let index: number
    try {
      index = await this.#deps.readIndex()
    } catch (error) {
      throw brokerErrors.create('BROKER_NOT_LEADER', 'no quorum confirmed that this node is the leader', error)
    }
    await this.#deps.whenApplied(index)
    if (sends !== undefined) await sends
  }

  /** For a read that needs no barrier, but should find a message whose send was acknowledged (`OwnSends`). */
  sendsApplied(): Promise<void> | undefined {
    return this.isReady ? this.#deps.sendsApplied() : undefined
  }

  /**
   * Like `readBarrier`, for a report that a leaderless node may give from its own state (`remoting/stale-reads.ts`).
   */
  reportBarrier(): Promise<void> {
    return this.isLeaderless ? Promise.resolve() : this.readBarrier()
  }

  #notify(): void {
    for (const listener of this.#listeners) listener()
  }
}
