/**
 * Verifies that entries lost in an election with untrusted logs are reported. Until the report is committed, every new
 * leader must know that its election was untrusted, because other leaders do not report losses.
 */
import type { NodeId, Term } from '../../src/raft/protocol/types.ts'
import { Violation } from '../../testkit/checkers/violation.ts'
import type { Process } from './machine.ts'

/** The delay from a term's first commit until its loss report is committed. */
const TELL_MS = 5

export class OwedWord {
  readonly #after: (delayMs: number, work: () => void) => void
  #isOwed = false

  constructor(after: (delayMs: number, work: () => void) => void) {
    this.#after = after
  }

  elected(id: NodeId, isInDoubt: boolean, hasLost: boolean): void {
    if (this.#isOwed && !isInDoubt) {
      throw new Violation(
        'loss-report',
        `${id} was elected as a trusted leader while the loss from an earlier election is unreported`,
      )
    }
    this.#isOwed ||= hasLost
  }

  /** Called when the leader `running` commits an entry of its own term. */
  note(running: Process, term: Term): void {
    if (running.toldTerm === term) return
    running.toldTerm = term
    const tellNow = (): void => {
      if (running.role.role !== 'leader' || running.role.term !== term) return
      this.#isOwed = false
      running.replica.lossReported()
    }
    this.#after(TELL_MS, () => running.clock.input(tellNow))
  }
}
