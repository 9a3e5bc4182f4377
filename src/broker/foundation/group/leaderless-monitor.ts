/**
 * Warns once per outage when the group has no leader, a state in which nodes look healthy but serve no requests. Also
 * drives the leader-side monitors `UnreachableMembers` and `LogRegressionDetector`.
 */
import type { Base } from '../base/base.ts'
import { UnreachableMembers } from './unreachable-members.ts'
import { LogRegressionDetector } from './log-regression-detector.ts'
import type { PeriodicTask } from '../tasks/tasks.ts'

const PERIOD_MS = 1_000
/** Longer than an election takes, even on an overloaded machine. */
const WARN_AFTER_CHECKS = 10

export class LeaderlessMonitor {
  readonly #deps: Base
  readonly #task: PeriodicTask
  readonly #unreachable: UnreachableMembers
  readonly #regressions: LogRegressionDetector
  /**
   * Consecutive checks without a leader. Counting checks rather than time avoids false alarms after a process pause.
   */
  #leaderlessChecks = 0

  constructor(deps: Base) {
    this.#deps = deps
    this.#unreachable = new UnreachableMembers(deps)
    this.#regressions = new LogRegressionDetector(deps)
    this.#task = deps.tasks.every({ name: 'member-check', periodMs: PERIOD_MS }, () => this.#check())
  }

  close(): void {
    this.#task.close()
  }

  #check(): void {
    const { replica, peers, log } = this.#deps
    const status = replica.status()
    const { id, leader, members } = status
    this.#unreachable.check(status)
    this.#regressions.check(status)
    this.#leaderlessChecks = leader === null ? this.#leaderlessChecks + 1 : 0
    if (this.#leaderlessChecks !== WARN_AFTER_CHECKS) return
    const { voters } = members
    const unreachable = voters.filter((voter) => voter !== id && !peers.isConnected(voter))
    log.warn(
      { voters, unreachable },
      'no leader for 10 seconds: a majority of voters must be reachable, not counting those with an empty data directory or ' +
        'a possibly incomplete log; a new node must be added first (see raftmq member add --help)',
    )
  }
}
