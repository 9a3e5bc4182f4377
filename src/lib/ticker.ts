/**
 * Periodic calls that fall due together. A process to which nothing happens wakes for its timers alone, and to wake costs
 * many times what most of them do; a dozen timers, each from when it was made on, wake it a dozen times. Here each is due
 * at the multiples of its period, so that what comes every 50, 100 and 200 ms comes in one turn.
 */

interface Periodic {
  readonly periodMs: number
  readonly run: () => void
  dueMs: number
}

/** Node's timers count whole milliseconds, and may come that much early. */
const EARLY_MS = 1

/** What was due so long ago does not come any more: a test had given the process other timers for a while. */
const LOST_MS = 10_000

export interface BeatDeps {
  monotonicMs(): number
  /** Calls `run` once after `delayMs`; gives what takes that back. */
  arm(delayMs: number, run: () => void): () => void
}

export class Ticker {
  readonly #deps: BeatDeps
  readonly #all = new Set<Periodic>()
  #armedMs = Infinity
  #disarm = (): void => {}

  constructor(deps: BeatDeps) {
    this.#deps = deps
  }

  /** Calls `run` every `periodMs`, for the first time after half a period to one and a half. Gives what ends that. */
  every(periodMs: number, run: () => void): () => void {
    const periodic = { periodMs, run, dueMs: multipleAfter(this.#deps.monotonicMs() + periodMs / 2, periodMs) }
    this.#all.add(periodic)
    this.#arm()
    return () => {
      // What is armed stays: at its time there is less to do, or nothing.
      this.#all.delete(periodic)
    }
  }

  #arm(): void {
    let dueMs = Infinity
    for (const periodic of this.#all) dueMs = Math.min(dueMs, periodic.dueMs)
    const nowMs = this.#deps.monotonicMs()
    if (dueMs >= this.#armedMs && nowMs < this.#armedMs + LOST_MS) return
    this.#disarm()
    this.#armedMs = dueMs
    this.#disarm = this.#deps.arm(Math.max(0, dueMs - nowMs), () => this.#fire())
  }

  #fire(): void {
    const nowMs = this.#deps.monotonicMs() + EARLY_MS
    this.#armedMs = Infinity
    try {
      for (const periodic of this.#all) {
        if (periodic.dueMs > nowMs) continue
        // First, as `run` may throw: the others then come at once, and this one at its next time.
        periodic.dueMs = multipleAfter(nowMs, periodic.periodMs)
        periodic.run()
      }
    } finally {
      this.#arm()
    }
  }
}

/** The first multiple of `periodMs` after `ms`. */
const multipleAfter = (ms: number, periodMs: number): number => (Math.floor(ms / periodMs) + 1) * periodMs
