/** Measures in time how far one growing position, such as the applied index, is behind another. */

/** Lags are measured up to about this long, which bounds the number of stored targets. */
const LAG_MAX_MS = 120_000

export class Lag {
  /** The targets that have not been reached, oldest first. */
  readonly #pending: { readonly target: number; readonly atMs: number }[] = []
  /** The age of the oldest target that has not been reached, as of the last update. */
  ms = 0
  /** The part of `ms` in which the position has not moved. */
  stuckMs = 0
  #movedAtMs = 0
  #position = 0
  /** Whether any target has been reached. Until then, `ms` is only a lower bound. */
  isKnown = false

  update(target: number, position: number, nowMs: number): void {
    const pending = this.#pending
    // A target falls when the log is truncated.
    while ((pending.at(-1)?.target ?? -1) > target) pending.pop()
    if (pending.at(-1)?.target !== target) pending.push({ target, atMs: nowMs })
    while ((pending[0]?.target ?? Infinity) <= position) {
      pending.shift()
      this.isKnown = true
    }
    while (nowMs - (pending[1]?.atMs ?? nowMs) > LAG_MAX_MS) pending.shift()
    this.ms = nowMs - (pending[0]?.atMs ?? nowMs)
    if (position !== this.#position) this.#movedAtMs = nowMs
    this.#position = position
    this.stuckMs = Math.min(this.ms, nowMs - this.#movedAtMs)
  }

  reset(): void {
    this.#pending.length = 0
    this.ms = 0
    this.stuckMs = 0
  }
}
