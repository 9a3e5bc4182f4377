/**
 * Runs the administrative changes of each owner a few at a time. Applying one, such as deleting a topic, can take far longer than
 * requesting it, so a burst would otherwise fill the log with work that delays everybody's sends.
 */
import { Semaphore } from '../../../lib/semaphore.ts'
import { brokerError } from '../common/errors.ts'

export const RUNNING_MAX = 64
export const WAITING_MAX = 4_096

export class AdminTurns {
  /** A semaphore for each owner that has a change running. */
  readonly #turns = new Map<string, Semaphore>()

  /** Calls `change` at once if `owner` has a free turn, and otherwise in order. Rejects with `BROKER_BUSY` if too many wait. */
  async run<T>(owner: string, change: () => T | Promise<T>): Promise<T> {
    const turns = this.#turns.get(owner) ?? new Semaphore(RUNNING_MAX)
    this.#turns.set(owner, turns)
    if (turns.waiting >= WAITING_MAX)
      throw brokerError('BROKER_BUSY', `${WAITING_MAX} administrative requests of ${owner} are waiting; retry later`)
    try {
      return await turns.run(change)
    } finally {
      if (this.#turns.get(owner)?.isIdle === true) this.#turns.delete(owner)
    }
  }
}
