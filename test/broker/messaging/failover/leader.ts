/**
 * A real leader, apart from its log and disk, that fails at a chosen step. A step is any action that is externally
 * visible or waits: a read, a proposal, a commit, notifying the proposer, a request to a client, or a response.
 */
import { brokerError } from '../../../../src/broker/foundation/common/errors.ts'
import { trusted } from '../../../../src/broker/foundation/common/commands.ts'
import type { Command, Proposals, Stored } from '../../../../src/broker/foundation/common/ports.ts'
import { timerCommands } from '../../../../src/broker/messaging/schedule/timer-removals.ts'
import {
  TransactionChecks,
  type TransactionChecksDeps,
} from '../../../../src/broker/messaging/transaction/transaction-checks.ts'
import type { RecordDraft } from '../../../../src/message/record.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'
import type { ManualClock } from '../../../support/manual-clock.ts'
import { createHarness, type Harness, identity } from '../../../gateway/remoting/bindings/harness.ts'
import type { MemoryEntry } from '../../../gateway/remoting/bindings/memory-log.ts'

/** A `deposed` leader continues as a follower and keeps its in-memory state. */
export type FailureKind = 'crashes' | 'deposed'

export interface Failure {
  /** The 1-based number of the step at which the leader fails, without taking it. */
  readonly step: number
  /** How many of its in-flight entries, from the first, have reached a majority at that point. */
  readonly kept: number
  readonly kind: FailureKind
  /** A deposed leader is re-elected after its successor has led for this long. */
  readonly returnMs?: number
}

export interface Step {
  readonly action: 'read' | 'propose' | 'commit' | 'notify' | 'request' | 'respond'
  readonly inFlight: number
}

interface InFlightProposal {
  readonly entry: MemoryEntry
  readonly done: (error: Error | undefined, stored: readonly Stored[], result: unknown) => void
}

export interface LeaderDeps {
  /** The committed log. */
  readonly shared: MemoryEntry[]
  readonly clock: ManualClock
  readonly options: Readonly<Record<string, boolean | number>>
  readonly failure: Failure | undefined
  /** Starts from a snapshot plus the rest of the log, like a restarted node. */
  readonly fromSnapshot: boolean
}

const COMMIT_MS = 3

export class Leader implements Proposals {
  readonly harness: Harness
  readonly steps: Step[] = []
  readonly checks: TransactionChecks
  readonly #deps: LeaderDeps
  #proposals: InFlightProposal[] = []
  #applied = 0
  #state: 'leader' | 'follower' | 'dead' = 'follower'

  constructor(deps: LeaderDeps) {
    this.#deps = deps
    const { clock, options } = deps
    this.harness = createHarness({
      clock,
      options,
      proposals: () => this,
      beforeRead: () => this.#beforeRead(),
    })
    this.harness.leadership.isReady = false
    if (deps.fromSnapshot) this.#loadSnapshot()
    this.catchUp()
    const relay: TransactionChecksDeps['relay'] = fakeDeps({
      notify: (member, request) => {
        if (this.step('request')) this.harness.relay.notify(member, request)
      },
    })
    const { brokerName } = identity
    const checks = { ...this.harness.deps, claims: this.harness.claims, relay, brokerName }
    this.checks = new TransactionChecks(fakeDeps(checks))
  }

  get isLeader(): boolean {
    return this.#state === 'leader'
  }

  get #isDead(): boolean {
    return this.#state === 'dead'
  }

  lead(term: number): void {
    this.catchUp()
    this.#state = 'leader'
    Object.assign(this.harness.leadership, { term, isReady: true })
    this.harness.services.emit('roleChanged')
  }

  /** Records the next step. Returns false if the leader fails instead of taking it. */
  step(action: Step['action']): boolean {
    if (this.#state !== 'leader') return this.#state === 'follower'
    this.steps.push({ action, inFlight: this.#proposals.length })
    const { failure } = this.#deps
    if (this.steps.length !== failure?.step) return true
    this.fail(failure.kind, failure.kept)
    return false
  }

  fail(kind: FailureKind, kept: number): void {
    this.harness.leadership.isReady = false
    this.#state = kind === 'crashes' ? 'dead' : 'follower'
    this.#deps.shared.push(...this.#proposals.slice(0, kept).map(({ entry }) => entry))
    if (kind === 'crashes') this.close()
  }

  /** Becomes a follower: applies committed entries and fails its remaining proposals with an unknown outcome. */
  follow(): void {
    this.catchUp()
    for (const { done } of this.#proposals.splice(0)) {
      done(brokerError('BROKER_OUTCOME_UNKNOWN', 'another node is the leader'), [], undefined)
    }
  }

  catchUp(): void {
    const { shared } = this.#deps
    while (this.#applied < shared.length && !this.#isDead) {
      const entry = shared[this.#applied++]
      if (entry === undefined) throw new Error('the log has a gap')
      const { stored, result } = this.harness.log.apply(entry)
      if (this.#proposals[0]?.entry !== entry) continue
      const [proposal] = this.#proposals.splice(0, 1)
      this.step('notify')
      if (!this.#isDead) proposal?.done(undefined, stored, result)
    }
  }

  admissionError(): undefined {}

  records(
    drafts: readonly RecordDraft[],
    done: (error: Error | undefined, stored: readonly Stored[] | undefined) => void,
  ): void {
    this.#propose(undefined, drafts, (error, stored) => done(error, error === undefined ? stored : undefined))
  }

  command<Result>(command: Command<Result>): Promise<Result> {
    return new Promise((resolve, reject) => {
      this.#propose(command, [], (error, _stored, result) =>
        error === undefined ? resolve(trusted(result)) : reject(error),
      )
    })
  }

  commandWithRecords(command: Command, drafts: readonly RecordDraft[]): Promise<readonly Stored[]> {
    return new Promise((resolve, reject) => {
      this.#propose(command, drafts, (error, stored) => (error === undefined ? resolve(stored) : reject(error)))
    })
  }

  close(): void {
    void this.harness.services.close()
  }

  #propose(command: Command | undefined, drafts: readonly RecordDraft[], done: InFlightProposal['done']): void {
    const { clock } = this.#deps
    if (!this.step('propose') && this.#isDead) return
    if (!this.isLeader) return done(brokerError('BROKER_NOT_LEADER', 'deposed'), [], undefined)
    this.#proposals.push({ entry: { command, drafts, timestampMs: clock.nowMs() }, done })
    clock.after(COMMIT_MS, () => this.#commit())
  }

  #commit(): void {
    if (!this.isLeader || !this.step('commit')) return
    const [proposal] = this.#proposals
    if (proposal === undefined) throw new Error('a committed entry must be in flight')
    this.#deps.shared.push(proposal.entry)
    this.catchUp()
  }

  #beforeRead(): Promise<void> | undefined {
    this.step('read')
    return this.#isDead ? new Promise(() => undefined) : undefined
  }

  #loadSnapshot(): void {
    const { shared, options } = this.#deps
    const first = createHarness({ options })
    const snapshots = new Map([...first.log.tables.keys()].map((name) => [name, new Map<string, unknown>()]))
    // The last entry is applied after the snapshot. Every step is tried, so every snapshot position is too.
    this.#applied = Math.max(0, shared.length - 1)
    for (const entry of shared.slice(0, this.#applied)) {
      first.log.apply(entry)
      for (const [name, table] of first.log.tables) mergeChanges(snapshots.get(name), table.takeChanges())
      const isDerived = entry.command !== undefined && timerCommands.remove.is(entry.command)
      this.harness.log.apply({ ...entry, command: isDerived ? entry.command : undefined })
    }
    for (const [name, rows] of snapshots) this.harness.log.tables.get(name)?.load(structuredClone([...rows]))
  }
}

/** Applies changes like the table store does. */
function mergeChanges(rows: Map<string, unknown> | undefined, changes: ReadonlyMap<string, unknown>): void {
  for (const [key, value] of changes) {
    if (value === undefined) rows?.delete(key)
    else rows?.set(key, structuredClone(value))
  }
}
