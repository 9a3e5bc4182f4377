/**
 * Coalesces periodic callbacks onto one timer. In an idle process, waking up costs more than most callbacks do. Each
 * callback is due at multiples of its period, so that periods of 50, 100 and 200 ms share a wake-up.
 */

interface PeriodicTask {
  readonly periodMs: number
  readonly run: () => void
  dueMs: number
}

/** Node's timers have millisecond resolution and may fire this much early. */
const EARLY_MS = 1

/** A timer this overdue is considered lost, which happens when a test temporarily installs fake timers. */
const LOST_MS = 10_000

export interface TickerDeps {
  monotonicMs(): number
  /** Calls `run` once after `delayMs`. Returns a function that cancels the call. */
  arm(delayMs: number, run: () => void): () => void
}

export class Ticker {
  readonly #deps: TickerDeps
  readonly #tasks = new Set<PeriodicTask>()
  #armedMs = Infinity
  #disarm = (): void => {}

  constructor(deps: TickerDeps) {
    this.#deps = deps
  }

  /** Calls `run` every `periodMs`, starting after 0.5 to 1.5 periods. Returns a function that cancels it. */
  every(periodMs: number, run: () => void): () => void {
    const periodic = { periodMs, run, dueMs: multipleAfter(this.#deps.monotonicMs() + periodMs / 2, periodMs) }
    this.#tasks.add(periodic)
    this.#arm()
    return () => {
      // The armed timer is left running; an extra wake-up is harmless.
      this.#tasks.delete(periodic)
    }
  }

  #arm(): void {
    let dueMs = Infinity
    for (const periodic of this.#tasks) dueMs = Math.min(dueMs, periodic.dueMs)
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
      for (const periodic of this.#tasks) {
        if (periodic.dueMs > nowMs) continue
        // Reschedule first: if `run` throws, the remaining callbacks run immediately and this one is not repeated.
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
