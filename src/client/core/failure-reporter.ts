/** Something that may fail now and then and is tried again: the first failure is said quietly, one that lasts once aloud. */
import type { Clock } from '../../lib/clock.ts'
import { errorCode, errorMessage } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'

export interface FailureReporterDeps {
  readonly clock: Clock
  readonly log: Pick<Log, 'debug' | 'warn'>
}

/** Longer than a failover. */
const LASTING_MS = 5_000
/** Whoever held a question for so long had taken it. */
const HELD_MS = 1_000

export class FailureReporter {
  readonly #deps: FailureReporterDeps
  readonly #what: string
  #sinceMs: number | undefined
  #isSaid = false

  /** `what` fails: the text of the log. */
  constructor(deps: FailureReporterDeps, what: string) {
    this.#deps = deps
    this.#what = what
  }

  /** `askedMs`: when a broker was asked that may hold the question. Held until the connection broke, it had worked so far. */
  met(error: unknown, about: object, askedMs = Infinity): void {
    const { clock, log } = this.#deps
    const nowMs = clock.monotonicMs()
    if (nowMs - askedMs > HELD_MS && errorCode(error) === 'CLIENT_CONNECTION_LOST') this.over()
    const fault = errorMessage(error)
    if (this.#sinceMs === undefined) log.debug({ ...about, error: fault }, this.#what)
    this.#sinceMs ??= nowMs
    if (this.#isSaid || nowMs - this.#sinceMs < LASTING_MS) return
    this.#isSaid = true
    const forSeconds = Math.round((nowMs - this.#sinceMs) / 1_000)
    log.warn({ ...about, forSeconds, error: fault }, `${this.#what}, and is tried again`)
  }

  over(): void {
    this.#sinceMs = undefined
    this.#isSaid = false
  }
}
