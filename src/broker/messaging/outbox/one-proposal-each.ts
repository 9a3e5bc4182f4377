import { errorCode } from '../../../lib/errors.ts'
import type { Leadership } from '../../foundation/replication/leadership.ts'

/**
 * Allows a leader at most one proposal in flight for each key. A proposal with an unknown outcome blocks its key until
 * it is applied or the term ends, because a second one would store the same messages again.
 */
export class OneProposalEach {
  readonly #leadership: Leadership
  readonly #pending = new Map<string, { readonly term: number; readonly isApplied: () => boolean }>()

  constructor(leadership: Leadership) {
    this.#leadership = leadership
  }

  isPending(key: string): boolean {
    const pending = this.#pending.get(key)
    return pending?.term === this.#leadership.term && !pending.isApplied()
  }

  /** Calls `propose` synchronously. */
  async run(key: string, isApplied: () => boolean, propose: () => Promise<unknown>): Promise<void> {
    const pending = { term: this.#leadership.term, isApplied }
    this.#pending.set(key, pending)
    try {
      await propose()
    } catch (error) {
      if (errorCode(error) !== 'BROKER_OUTCOME_UNKNOWN' && this.#pending.get(key) === pending) this.#pending.delete(key)
      throw error
    }
  }
}
