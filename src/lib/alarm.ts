/** A single timer for the earliest requested deadline. It is armed only while a deadline is pending. */
import type { Clock, Timer } from './clock.ts'

export class Alarm {
  readonly #clock: Pick<Clock, 'after' | 'monotonicMs'>
  readonly #callback: () => void
  #timer: Timer | undefined
  #dueMs = Number.POSITIVE_INFINITY

  /** `callback` runs once when the earliest deadline expires; later deadlines must be requested again. */
  constructor(clock: Pick<Clock, 'after' | 'monotonicMs'>, callback: () => void) {
    this.#clock = clock
    this.#callback = callback
  }

  /** Ensures that the alarm fires no later than `dueMs` (monotonic). */
  fireBy(dueMs: number): void {
    if (dueMs >= this.#dueMs) return
    this.#timer?.cancel()
    this.#dueMs = dueMs
    // Round up: timers truncate to whole milliseconds and would fire early.
    const delayMs = Math.max(0, Math.ceil(dueMs - this.#clock.monotonicMs()))
    this.#timer = this.#clock.after(delayMs, () => {
      this.cancel()
      this.#callback()
    })
  }

  cancel(): void {
    this.#timer?.cancel()
    this.#timer = undefined
    this.#dueMs = Number.POSITIVE_INFINITY
  }
}
