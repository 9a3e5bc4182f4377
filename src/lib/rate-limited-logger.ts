/** Rate limiting for warnings that remote parties can trigger: each message is logged at most once per period. */
import type { Clock } from './clock.ts'
import type { Log } from './log.ts'

const PERIOD_MS = 60_000

export class RateLimitedLogger {
  readonly #clock: Clock
  readonly #log: Log
  readonly #lastLoggedMs = new Map<string, number>()

  constructor({ clock, log }: { readonly clock: Clock; readonly log: Log }) {
    this.#clock = clock
    this.#log = log
  }

  /** `message` is the rate-limit key and must be a constant; put variable data in `fields`. */
  warn(fields: object, message: string): void {
    const nowMs = this.#clock.monotonicMs()
    if (nowMs - (this.#lastLoggedMs.get(message) ?? Number.NEGATIVE_INFINITY) < PERIOD_MS) return
    this.#lastLoggedMs.set(message, nowMs)
    this.#log.warn(fields, message)
  }
}
