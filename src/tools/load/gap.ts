/** Measures the longest gap between events, such as the client-visible downtime of a failover. */
export interface Gap {
  readonly lengthMs: number
  /** The start of the gap on the caller's clock. */
  readonly startMs: number
}

export class GapMeter {
  #lastMs: number | undefined
  #longest: Gap = { lengthMs: 0, startMs: 0 }

  /** Measures from `startMs` if it is given, and otherwise from the first mark. */
  constructor(startMs?: number) {
    this.#lastMs = startMs
  }

  /** Records an event. Times must be monotonic. */
  mark(nowMs: number): void {
    if (this.#lastMs !== undefined && nowMs - this.#lastMs > this.#longest.lengthMs) {
      this.#longest = { lengthMs: nowMs - this.#lastMs, startMs: this.#lastMs }
    }
    this.#lastMs = nowMs
  }

  /** The longest gap so far, including the open gap that ends at `nowMs`. */
  longest(nowMs: number): Gap {
    const open = this.#lastMs === undefined ? 0 : nowMs - this.#lastMs
    return open > this.#longest.lengthMs ? { lengthMs: open, startMs: this.#lastMs ?? nowMs } : this.#longest
  }

  /** Discards the measurement and restarts it at `nowMs`. */
  reset(nowMs: number): void {
    this.#lastMs = nowMs
    this.#longest = { lengthMs: 0, startMs: nowMs }
  }
}
