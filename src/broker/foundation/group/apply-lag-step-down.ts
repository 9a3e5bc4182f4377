/**
 * Keeps leadership away from nodes whose apply lag exceeds the client timeout, because a leader serves requests from
 * applied state. A node can lag while it rebuilds derived files from a long log, or when it has no space for them. Its
 * log is up to date, so Raft may still elect it. A lagging follower reports this to its leader, and a lagging leader
 * transfers leadership to a member that is not lagging.
 *
 * A node that has just started counts as lagging until it has caught up once, since its backlog is still unknown.
 */
import type { NodeHealth } from '../../../raft/protocol/types.ts'
import type { StateMachine } from '../replication/state-machine.ts'
import { StepDown, type StepDownDeps } from './step-down.ts'
import type { PeriodicTask, Tasks } from '../tasks/tasks.ts'

export interface ApplyLagStepDownDeps extends StepDownDeps {
  readonly machine: Pick<StateMachine, 'appliedIndex' | 'committedIndex'>
  readonly replica: StepDownDeps['replica'] & { setHealth(change: Pick<NodeHealth, 'hasApplyLag'>): void }
  readonly tasks: Pick<Tasks, 'every'>
}

const PERIOD_MS = 500
/** Together these checks span the 3 s request timeout of stock clients. */
const LAG_CHECKS = 6
/** By the second check the node has learned the commit index from the leader. */
const STARTUP_CHECKS = 2

export class ApplyLagStepDown {
  readonly #deps: ApplyLagStepDownDeps
  readonly #stepDown: StepDown
  readonly #task: PeriodicTask
  /** The commit index at each recent check, oldest first. */
  #committed: number[] = []
  #isStarting = true
  /** The value last reported to the replica. */
  #reportedLate = true

  constructor(deps: ApplyLagStepDownDeps) {
    this.#deps = deps
    this.#stepDown = new StepDown(deps)
    deps.replica.setHealth({ hasApplyLag: true })
    this.#task = deps.tasks.every({ name: 'apply-lag-check', periodMs: PERIOD_MS }, () => this.#check())
  }

  /** Does not wait for a leadership transfer, because the checks must go on during it. */
  #check(): void {
    const { machine, replica } = this.#deps
    // The commit index is unknown until shortly after a leader is elected.
    if (this.#isStarting && replica.status().leader === null) return
    const committed = this.#committed
    const isLate = machine.appliedIndex < (committed[0] ?? 0) && committed.length === LAG_CHECKS
    if (committed.length >= STARTUP_CHECKS && machine.appliedIndex >= (committed.at(-1) ?? 0)) this.#isStarting = false
    // Count checks rather than elapsed time, so that a process pause is not mistaken for apply lag.
    this.#committed = [...committed, machine.committedIndex].slice(-LAG_CHECKS)
    const reportLate = isLate || this.#isStarting
    if (reportLate !== this.#reportedLate) replica.setHealth({ hasApplyLag: reportLate })
    this.#reportedLate = reportLate
    if (isLate) void this.#stepDown.attempt('this leader is slow to apply committed entries')
  }

  close(): void {
    this.#task.close()
  }
}
