/** Warnings that others can cause as often as they like: each text comes once in so long. */
import type { Clock } from './clock.ts'
import type { Log } from './log.ts'

const PERIOD_MS = 60_000

export class RateLimitedLogger {
  readonly #clock: Clock
  readonly #log: Log
  readonly #toldMs = new Map<string, number>()

  constructor({ clock, log }: { readonly clock: Clock; readonly log: Log }) {
    this.#clock = clock
    this.#log = log
  }

  /** `message` is one of a few texts; what differs from one time to the next is in `fields`. */
  warn(fields: object, message: string): void {
    const nowMs = this.#clock.monotonicMs()
    if (nowMs - (this.#toldMs.get(message) ?? Number.NEGATIVE_INFINITY) < PERIOD_MS) return
    this.#toldMs.set(message, nowMs)
    this.#log.warn(fields, message)
  }
}
