/** The times of a connection's last read and write. */
import type { Clock } from '../lib/clock.ts'

export class Activity {
  readonly #clock: Clock
  #heardMs: number
  #saidMs: number

  constructor(clock: Clock) {
    this.#clock = clock
    this.#heardMs = clock.monotonicMs()
    this.#saidMs = this.#heardMs
  }

  get heardMs(): number {
    return this.#heardMs
  }

  heard(): void {
    this.#heardMs = this.#clock.monotonicMs()
  }

  said(): void {
    this.#saidMs = this.#clock.monotonicMs()
  }

  /** Time since the last read or write. */
  idleMs(nowMs: number): number {
    return nowMs - Math.max(this.#heardMs, this.#saidMs)
  }
}
