/**
 * Who leads, as this node knows it, and whether this leader may answer yet. A leader is *ready* once an entry of its own
 * term is applied here: only then does it know every queue's end, every offset and every lock (Raft §8, thesis §6.4).
 */
import { brokerErrors } from '../common/errors.ts'

export interface LeaderView {
  readonly role: 'follower' | 'candidate' | 'leader'
  readonly term: number
  readonly leader: string | null
}

export interface LeadershipDeps {
  /** Raft's read index; rejects when this node does not lead or loses its quorum. */
  readonly readIndex: () => Promise<number>
  /** Resolves once everything up to the index is applied here. */
  readonly whenApplied: (index: number) => Promise<void>
  /** A slave never leads, and has nobody to ask while its master is away. */
  readonly isSlave: boolean
}

export class Leadership {
  readonly #deps: LeadershipDeps
  readonly #listeners: (() => void)[] = []
  #view: LeaderView = { role: 'follower', term: 0, leader: null }
  #appliedTerm = 0
  #isReadOnly = false

  constructor(deps: LeadershipDeps) {
    this.#deps = deps
  }

  /** True only after an entry of this leader's own term was applied, and while it leads. */
  get isReady(): boolean {
    return this.#view.role === 'leader' && this.#appliedTerm === this.#view.term
  }

  /** This node leads, and no quorum has disk space for a write. */
  get isReadOnly(): boolean {
    return this.#view.role === 'leader' && this.#isReadOnly
  }

  /**
   * Clients and peers are directed here. A leader elected on full disks cannot become ready, yet serves what it has applied:
   * that is all committed, but may lag behind what was acknowledged.
   */
  get isServing(): boolean {
    return this.isReady || this.isReadOnly
  }

  /** A slave whose master is away: what it has is all there is to be read. */
  get isAlone(): boolean {
    return this.#deps.isSlave && this.#view.leader === null
  }

  get term(): number {
    return this.#view.term
  }

  get view(): LeaderView {
    return this.#view
  }

  /** Calls `listener` after every change of role, term, leader or readiness. */
  onChange(listener: () => void): void {
    this.#listeners.push(listener)
  }

  roleChanged(view: LeaderView): void {
    this.#view = view
    this.#tell()
  }

  readOnlyChanged(isReadOnly: boolean): void {
    this.#isReadOnly = isReadOnly
    this.#tell()
  }

  /** The state machine applied an entry of `term`. */
  applied(term: number): void {
    if (term === this.#appliedTerm) return
    this.#appliedTerm = term
    this.#tell()
  }

  /**
   * Resolves when everything that was committed anywhere before this call is applied here (Raft thesis §6.4, read
   * index). Rejects with `BROKER_NOT_LEADER` or `BROKER_BUSY`. Where no barrier can be had (`isAlone`, `isServing`) it resolves
   * at once: the front door then admits only requests that tolerate a stale answer.
   */
  async readBarrier(): Promise<void> {
    if (this.isAlone || (this.isReadOnly && !this.isReady)) return
    if (!this.isReady) throw brokerErrors.create('BROKER_NOT_LEADER', 'this node does not lead')
    let index: number
    try {
      index = await this.#deps.readIndex()
    } catch (error) {
      throw brokerErrors.create('BROKER_NOT_LEADER', 'no quorum confirms that this node leads', error)
    }
    await this.#deps.whenApplied(index)
  }

  #tell(): void {
    for (const listener of this.#listeners) listener()
  }
}
