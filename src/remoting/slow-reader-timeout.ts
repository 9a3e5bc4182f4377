/** How long a peer may keep more waiting than it should, before its connection is closed. */
import type { Clock } from '../lib/clock.ts'

export interface SlowReaderTimeoutDeps {
  readonly clock: Clock
  readonly patienceMs: number
  /** The patience is over then. */
  readonly onDeadline: (deadlineMs: number) => void
}

export class SlowReaderTimeout {
  readonly #deps: SlowReaderTimeoutDeps
  #untilMs = Number.POSITIVE_INFINITY

  constructor(deps: SlowReaderTimeoutDeps) {
    this.#deps = deps
  }

  /** When it is over. Infinity: the peer is not slow. */
  get untilMs(): number {
    return this.#untilMs
  }

  /** Whether the peer is slow now: told at every change of what waits for it. */
  sees(isSlow: boolean): void {
    if (!isSlow) this.#untilMs = Number.POSITIVE_INFINITY
    else if (this.#untilMs === Number.POSITIVE_INFINITY) {
      const { clock, patienceMs, onDeadline } = this.#deps
      this.#untilMs = clock.monotonicMs() + patienceMs
      onDeadline(this.#untilMs)
    }
  }
}
