/**
 * Keeps leadership away from nodes that apply committed entries later than clients wait for: a leader answers by what it
 * has applied. A node may be late that derives a long log anew, or that has no room for what it derives; its log is as good
 * as any, so it is elected all the same. It says so to its leader, and if it leads itself, it hands leadership to a member
 * that is in time.
 * A node that has just started counts as late until it has been in time once: nobody knows yet how long a log it has to
 * derive.
 */
import type { Timer } from '../../lib/clock.ts'
import type { Fitness } from '../../raft/protocol/types.ts'
import { StepDown, type StepDownDeps } from './step-down.ts'

export interface ApplyLagStepDownDeps extends StepDownDeps {
  readonly machine: { readonly appliedIndex: number; readonly committedIndex: number }
  readonly replica: StepDownDeps['replica'] & { setFitness(change: Pick<Fitness, 'isLate'>): void }
}

const PERIOD_MS = 500
/** As long as a stock client waits for an answer. */
const LATE_LOOKS = 6
/** By the second one the leader has said what is committed. */
const LOOKS_TO_HEAR = 2

export class ApplyLagStepDown {
  readonly #deps: ApplyLagStepDownDeps
  readonly #resignation: StepDown
  readonly #timer: Timer
  /** What was committed at each of the last looks, oldest first. */
  #committed: number[] = []
  #isStarting = true
  /** What it said last. */
  #saysLate = true

  constructor(deps: ApplyLagStepDownDeps) {
    this.#deps = deps
    this.#resignation = new StepDown(deps)
    deps.replica.setFitness({ isLate: true })
    this.#timer = deps.clock.every(PERIOD_MS, () => void this.look())
  }

  /** Never rejects: it is looked at again. */
  async look(): Promise<void> {
    const { machine, replica } = this.#deps
    // Before there is a leader nobody says what is committed, and for a moment after.
    if (this.#isStarting && replica.status().leader === null) return
    const committed = this.#committed
    const isLate = machine.appliedIndex < (committed[0] ?? 0) && committed.length === LATE_LOOKS
    if (committed.length >= LOOKS_TO_HEAR && machine.appliedIndex >= (committed.at(-1) ?? 0)) this.#isStarting = false
    // By looks and not by time: a process that stood still has not been late.
    this.#committed = [...committed, machine.committedIndex].slice(-LATE_LOOKS)
    const saysLate = isLate || this.#isStarting
    if (saysLate !== this.#saysLate) replica.setFitness({ isLate: saysLate })
    this.#saysLate = saysLate
    if (isLate) await this.#resignation.offer('this leader is late with what is committed')
  }

  close(): void {
    this.#timer.cancel()
  }
}
