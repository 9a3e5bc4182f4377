/**
 * Keeps leadership away from nodes whose apply lag exceeds the client timeout, because a leader serves requests from
 * applied state. A node can lag while it rebuilds derived files from a long log, or when it has no space for them. Its
 * log is up to date, so Raft may still elect it. A lagging follower reports this to its leader, and a lagging leader
 * transfers leadership to a member that is not lagging.
 *
 * A node that has just started counts as lagging until it has caught up once, since its backlog is still unknown.
 */
import type { Timer } from '../../lib/clock.ts'
import type { Fitness } from '../../raft/protocol/types.ts'
import { StepDown, type StepDownDeps } from './step-down.ts'

export interface ApplyLagStepDownDeps extends StepDownDeps {
  readonly machine: { readonly appliedIndex: number; readonly committedIndex: number }
  readonly replica: StepDownDeps['replica'] & { setFitness(change: Pick<Fitness, 'isLate'>): void }
}

const PERIOD_MS = 500
/** Together these checks span the 3 s request timeout of stock clients. */
const LATE_LOOKS = 6
/** By the second check the node has learned the commit index from the leader. */
const LOOKS_TO_HEAR = 2

export class ApplyLagStepDown {
  readonly #deps: ApplyLagStepDownDeps
  readonly #resignation: StepDown
  readonly #timer: Timer
  /** The commit index at each recent check, oldest first. */
  #committed: number[] = []
  #isStarting = true
  /** The value last reported to the replica. */
  #saysLate = true

  constructor(deps: ApplyLagStepDownDeps) {
    this.#deps = deps
    this.#resignation = new StepDown(deps)
    deps.replica.setFitness({ isLate: true })
    this.#timer = deps.clock.every(PERIOD_MS, () => void this.look())
  }

  /** Runs one periodic check. Never rejects. */
  async look(): Promise<void> {
    const { machine, replica } = this.#deps
    // The commit index is unknown until shortly after a leader is elected.
    if (this.#isStarting && replica.status().leader === null) return
    const committed = this.#committed
    const isLate = machine.appliedIndex < (committed[0] ?? 0) && committed.length === LATE_LOOKS
    if (committed.length >= LOOKS_TO_HEAR && machine.appliedIndex >= (committed.at(-1) ?? 0)) this.#isStarting = false
    // Count checks rather than elapsed time, so that a process pause is not mistaken for apply lag.
    this.#committed = [...committed, machine.committedIndex].slice(-LATE_LOOKS)
    const saysLate = isLate || this.#isStarting
    if (saysLate !== this.#saysLate) replica.setFitness({ isLate: saysLate })
    this.#saysLate = saysLate
    if (isLate) await this.#resignation.offer('this leader is slow to apply committed entries')
  }

  close(): void {
    this.#timer.cancel()
  }
}
