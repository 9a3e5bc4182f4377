import type { Random } from '../../src/lib/prng.ts'
import { Violation } from './violation.ts'

type Outcome = 'commit' | 'rollback'

/** Checks that a half message is delivered only after its producer has reported a commit. */
export class TransactionChecker {
  readonly #outcomes = new Map<string, Outcome>()
  readonly #committed = new Set<string>()

  /** Chooses the outcome of a transaction before its half message is sent. */
  begin(id: string, random: Random): void {
    this.#outcomes.set(id, random.next() < 0.6 ? 'commit' : 'rollback')
  }

  /** Whether the message must eventually reach its topic. */
  willCommit(id: string): boolean {
    return this.#outcomes.get(id) === 'commit'
  }

  /** The chosen outcome, without reporting it. Throws if the broker asks about an unknown transaction. */
  outcomeOf(id: string): Outcome {
    const outcome = this.#outcomes.get(id)
    if (outcome === undefined) {
      throw new Violation('content', `the broker checked transaction ${id}, which was never sent`)
    }
    return outcome
  }

  /** Returns the outcome for the caller to report to the broker. From now on, a committed message may be delivered. */
  resolve(id: string): Outcome {
    const outcome = this.outcomeOf(id)
    if (outcome === 'commit') this.#committed.add(id)
    return outcome
  }

  checkDelivery(id: string): void {
    if (!this.#committed.has(id)) throw new Violation('half', `${id} was delivered without a commit`)
  }
}
