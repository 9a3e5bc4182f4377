import { Violation } from './violation.ts'

/** Broker timestamps have millisecond resolution. */
const ROUNDING_MS = 1

/** Checks that delayed messages and retries are not delivered before they are due. */
export class DueTimeChecker {
  readonly #dueMs = new Map<string, number>()

  /** Only the first call for an ID counts: a duplicate may be delivered on the schedule of the original. */
  schedule(id: string, dueMs: number): void {
    if (!this.#dueMs.has(id)) this.#dueMs.set(id, dueMs)
  }

  /** @param nowMs undefined if wall clocks were changed, so that delivery times cannot be judged. */
  checkDelivery(id: string, nowMs: number | undefined): void {
    const dueMs = this.#dueMs.get(id)
    if (dueMs === undefined) throw new Violation('content', `${id} was delivered but never scheduled`)
    if (nowMs === undefined || nowMs + ROUNDING_MS >= dueMs) return
    throw new Violation('early', `${id} was delivered ${Math.round(dueMs - nowMs)} ms before it was due`)
  }
}
