/** The times of a connection's last read and write. */
import type { Clock } from '../lib/clock.ts'

export class Activity {
  readonly #clock: Clock
  #lastReadMs: number
  #lastWriteMs: number

  constructor(clock: Clock) {
    this.#clock = clock
    this.#lastReadMs = clock.monotonicMs()
    this.#lastWriteMs = this.#lastReadMs
  }

  get lastReadMs(): number {
    return this.#lastReadMs
  }

  recordRead(): void {
    this.#lastReadMs = this.#clock.monotonicMs()
  }

  recordWrite(): void {
    this.#lastWriteMs = this.#clock.monotonicMs()
  }

  /** Time since the last read or write. */
  idleMs(nowMs: number): number {
    return nowMs - Math.max(this.#lastReadMs, this.#lastWriteMs)
  }
}
