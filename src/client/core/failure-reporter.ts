/** Logs a retried operation's failures: the first at debug level, and one warning if they persist. */
import type { Clock } from '../../lib/clock.ts'
import { errorCode, errorMessage } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'

export interface FailureReporterDeps {
  readonly clock: Clock
  readonly log: Pick<Log, 'debug' | 'warn'>
  /** Called with every failure. */
  readonly onFailure?: (error: unknown) => void
}

/** Longer than a failover takes. */
const PERSISTENT_MS = 5_000
/** A request that stayed open this long was a successful long poll. */
const LONG_POLL_MS = 1_000

export class FailureReporter {
  readonly #deps: FailureReporterDeps
  readonly #message: string
  #sinceMs: number | undefined
  #hasWarned = false

  /** `message` is the log message for a failure. */
  constructor(deps: FailureReporterDeps, message: string) {
    this.#deps = deps
    this.#message = message
  }

  /**
   * Records a failure. `requestedAtMs` is the start of a long poll; one that stayed open until the connection closed
   * resets the failure streak.
   */
  report(error: unknown, fields: object, requestedAtMs = Infinity): void {
    const { clock, log } = this.#deps
    this.#deps.onFailure?.(error)
    const nowMs = clock.monotonicMs()
    if (nowMs - requestedAtMs > LONG_POLL_MS && errorCode(error) === 'CLIENT_CONNECTION_LOST') this.reset()
    const text = errorMessage(error)
    if (this.#sinceMs === undefined) log.debug({ ...fields, error: text }, this.#message)
    this.#sinceMs ??= nowMs
    if (this.#hasWarned || nowMs - this.#sinceMs < PERSISTENT_MS) return
    this.#hasWarned = true
    const forSeconds = Math.round((nowMs - this.#sinceMs) / 1_000)
    log.warn({ ...fields, forSeconds, error: text }, `${this.#message}; retrying`)
  }

  reset(): void {
    this.#sinceMs = undefined
    this.#hasWarned = false
  }
}
