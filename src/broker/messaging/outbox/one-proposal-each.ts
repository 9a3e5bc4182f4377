import { errorCode } from '../../../lib/errors.ts'

/**
 * Allows a leader at most one proposal in flight for each key. A proposal with an unknown outcome blocks its key until
 * it is applied, because a second one would store the same messages again. Each term needs its own instance.
 */
export class OneProposalEach {
  /** Whether the last proposal of each key has been applied. */
  readonly #pending = new Map<string, () => boolean>()

  isPending(key: string): boolean {
    return this.#pending.get(key)?.() === false
  }

  /** Calls `propose` synchronously. */
  async run(key: string, isApplied: () => boolean, propose: () => Promise<unknown>): Promise<void> {
    this.#pending.set(key, isApplied)
    try {
      await propose()
    } catch (error) {
      if (errorCode(error) !== 'BROKER_OUTCOME_UNKNOWN' && this.#pending.get(key) === isApplied) {
        this.#pending.delete(key)
      }
      throw error
    }
  }
}
