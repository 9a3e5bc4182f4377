/**
 * What an election by logs in doubt lost is to be told, by whoever leads, until that is in the log for good. A leader that
 * is in no doubt has nothing to tell: nobody may be elected so while a word is owed.
 */
import type { NodeId, Term } from '../../src/raft/protocol/types.ts'
import { Violation } from '../../testkit/checkers/violation.ts'
import type { Process } from './machine.ts'

/** From the first commit of a term until what it owes is committed, too. */
const TELL_MS = 5

export class OwedWord {
  readonly #after: (delayMs: number, work: () => void) => void
  #isOwed = false

  constructor(after: (delayMs: number, work: () => void) => void) {
    this.#after = after
  }

  elected(id: NodeId, isInDoubt: boolean, hasLost: boolean): void {
    if (this.#isOwed && !isInDoubt) {
      throw new Violation('told', `${id} leads without a doubt, and nobody told what the election before it lost`)
    }
    this.#isOwed ||= hasLost
  }

  /** An entry of the term that `running` leads is committed. */
  tell(running: Process, term: Term): void {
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
