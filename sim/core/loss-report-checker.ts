/**
 * Verifies that entries lost in an election with untrusted logs are reported. Until the report is committed, every new
 * leader must know that its election was untrusted, because other leaders do not report losses.
 */
import type { NodeId, Term } from '../../src/raft/protocol/types.ts'
import { Violation } from '../../testkit/checkers/violation.ts'
import type { Process } from './machine.ts'

/** The delay from a term's first commit until its loss report is committed. */
const REPORT_DELAY_MS = 5

export class LossReportChecker {
  readonly #after: (delayMs: number, work: () => void) => void
  #isReportPending = false

  constructor(after: (delayMs: number, work: () => void) => void) {
    this.#after = after
  }

  elected(id: NodeId, isUntrusted: boolean, hasLost: boolean): void {
    if (this.#isReportPending && !isUntrusted) {
      throw new Violation(
        'loss-report',
        `${id} was elected as a trusted leader while the loss from an earlier election is unreported`,
      )
    }
    this.#isReportPending ||= hasLost
  }

  /** Called when the leader `running` commits an entry of its own term. */
  note(running: Process, term: Term): void {
    if (running.lossReportTerm === term) return
    running.lossReportTerm = term
    const report = (): void => {
      if (running.role.role !== 'leader' || running.role.term !== term) return
      this.#isReportPending = false
      running.replica.lossReported()
    }
    this.#after(REPORT_DELAY_MS, () => running.clock.input(report))
  }
}
