/**
 * Runs the administrative changes of each owner a few at a time. Applying one, such as deleting a topic, can take far
 * longer than requesting it, so a burst would otherwise fill the log with work that delays everybody's sends.
 */
import type { Clock } from '../../../lib/clock.ts'
import { isObject } from '../../../lib/guards.ts'
import { pace } from '../../../lib/pacing.ts'
import { Semaphore } from '../../../lib/semaphore.ts'
import { busy } from '../common/errors.ts'

export const RUNNING_MAX = 64
export const WAITING_MAX = 4_096

/** A change with this many rows is large. */
const LARGE_ROWS_MIN = 32
const ROW_UNITS = 10

/** The items in the lists of a request, such as its topics. */
const rowsOf = (request: unknown): number =>
  isObject(request)
    ? Object.values(request).reduce<number>((sum, field) => sum + (Array.isArray(field) ? field.length : 0), 0)
    : 0

export class AdminTurns {
  readonly #clock: Clock
  /** A semaphore for each owner that has a change running. */
  readonly #turns = new Map<string, Semaphore>()

  /**
   * Like `#turns`, for large changes. These run one at a time, because changes that wait for the same commit would all
   * continue in the same event loop turn.
   */
  readonly #largeTurns = new Map<string, Semaphore>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /**
   * Calls `change` at once if `owner` has a free turn, and otherwise in order. Rejects with `BROKER_BUSY` if too many
   * wait.
   */
  run<T>(owner: string, request: unknown, change: () => T | Promise<T>): Promise<T> {
    const rows = rowsOf(request)
    if (rows < LARGE_ROWS_MIN) return this.#inTurn(this.#turns, RUNNING_MAX, owner, change)
    return this.#inTurn(this.#largeTurns, 1, owner, async () => {
      // Yield to the event loop if needed. A change that is refused ends without waiting for a commit, so the next one
      // would otherwise begin in the same turn.
      await pace(this.#clock, rows * ROW_UNITS, owner)
      return change()
    })
  }

  async #inTurn<T>(
    byOwner: Map<string, Semaphore>,
    permits: number,
    owner: string,
    change: () => T | Promise<T>,
  ): Promise<T> {
    const turns = byOwner.getOrInsertComputed(owner, () => new Semaphore(permits))
    if (turns.waiting >= WAITING_MAX) {
      throw busy(`${WAITING_MAX} administrative requests of ${owner} are waiting; retry later`, 'pendingRequests')
    }
    try {
      return await turns.run(change)
    } finally {
      if (byOwner.get(owner)?.isIdle === true) byOwner.delete(owner)
    }
  }
}
