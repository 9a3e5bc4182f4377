/**
 * Keeps leadership away from nodes that reach no name server. Such a node has usually lost the network of its clients too,
 * and in any case its route expires. Raft cannot notice this while the peers remain reachable.
 *
 * Every member probes the name servers. An isolated follower reports this to its leader, and an isolated leader transfers
 * leadership to a member that is not isolated. Followers report isolation sooner than a leader acts on it, and for longer, so
 * an outage of the name servers themselves causes no election, neither when it begins nor when it ends.
 */
import type { Replica } from '../../../raft/driver/replica.ts'
import type { Peers } from '../peers/peers.ts'
import { StepDown, type StepDownDeps } from './step-down.ts'
import type { PeriodicTask, Tasks } from '../tasks/tasks.ts'

export interface IsolationStepDownDeps extends StepDownDeps {
  /** Resolves with whether any name server responds, or true if there are none. Never rejects. */
  readonly probeNameServers: () => Promise<boolean>
  readonly peers: Pick<Peers, 'ids'>
  readonly replica: StepDownDeps['replica'] & Pick<Replica<unknown>, 'setHealth'>
  readonly tasks: Pick<Tasks, 'every'>
}

const PERIOD_MS = 1_000
/** A node is isolated after this long without a response. */
const ISOLATED_AFTER_MS = 3_500
/** Counts checks rather than elapsed time, so that a process pause does not cost a leader its role. */
const STEP_DOWN_CHECKS = 7
/** How long a node stays unfit after its isolation ends. Other members notice the end of an outage within this time. */
const HOLD_DOWN_MS = 10_000

export class IsolationStepDown {
  readonly #deps: IsolationStepDownDeps
  readonly #stepDown: StepDown
  readonly #task: PeriodicTask
  /** When a name server last responded, or when probing began. */
  #respondedAtMs: number
  #unansweredChecks = 0
  #hasResponded = false
  #unfitUntilMs = Number.NEGATIVE_INFINITY
  /** The value last reported to the replica. */
  #isReported = false

  constructor(deps: IsolationStepDownDeps) {
    this.#deps = deps
    this.#stepDown = new StepDown(deps)
    this.#respondedAtMs = deps.clock.monotonicMs()
    this.#task = deps.tasks.every({ name: 'isolation-check', periodMs: PERIOD_MS }, () => this.#check())
    this.#check()
  }

  close(): void {
    this.#task.close()
  }

  #check(): void {
    const { clock, peers, probeNameServers } = this.#deps
    // A sole member has no successor.
    if (peers.ids.length === 0) return this.#responded()
    const nowMs = clock.monotonicMs()
    if (nowMs - this.#respondedAtMs > ISOLATED_AFTER_MS) this.#unfitUntilMs = nowMs + HOLD_DOWN_MS
    this.#report()
    if (++this.#unansweredChecks >= STEP_DOWN_CHECKS) void this.#stepDown.attempt('this leader reaches no name server')
    void probeNameServers().then((hasResponded) => hasResponded && this.#responded())
  }

  #responded(): void {
    this.#respondedAtMs = this.#deps.clock.monotonicMs()
    this.#unansweredChecks = 0
    this.#hasResponded = true
    this.#report()
  }

  #report(): void {
    const { clock, replica } = this.#deps
    const isIsolated = !this.#hasResponded || clock.monotonicMs() < this.#unfitUntilMs
    if (isIsolated !== this.#isReported && this.#task.isActive) replica.setHealth({ isIsolated })
    this.#isReported = isIsolated
  }
}
