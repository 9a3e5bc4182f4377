/** The health of a producer or consumer, as applications see it. */
import { EventEmitter } from 'node:events'
import { present } from '../../lib/assert.ts'
import type { Clock, Timer } from '../../lib/clock.ts'
import { errorCode } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import { clientErrors, isClientError, shouldReroute, type ClientError } from './errors.ts'

/** Whether a client can do its work. */
export interface ClientHealth {
  /** `starting` lasts until the first check after the start has finished. */
  readonly status: 'starting' | 'healthy' | 'unhealthy' | 'closed'
  /**
   * Empty unless `unhealthy`. The usual codes are `CLIENT_NO_NAMESRV`, `CLIENT_NO_ROUTE` (a subscribed topic does not
   * exist), `CLIENT_REJECTED` (credentials, permissions or a disabled group), and `CLIENT_NO_LEADER`, `CLIENT_CONNECT`
   * or `CLIENT_TIMEOUT` (a broker group is down).
   */
  readonly problems: readonly ClientError[]
}

/** The events of producers and consumers, with their arguments. */
export interface ClientEvents {
  /** The status or the problems have changed. */
  health: [health: ClientHealth]
}

/** The members that all producers and consumers share. */
export abstract class MonitoredClient extends EventEmitter<ClientEvents> {
  #monitor: HealthMonitor | undefined

  /**
   * The current health; reading it sends no request. Changes are emitted as the `health` event. A healthy client
   * reports a problem once it has lasted about five seconds, so a normal failover does not show. An unhealthy client
   * keeps retrying.
   */
  get health(): ClientHealth {
    return present(this.#monitor, 'a client has a monitor').health
  }

  /**
   * Asks the name servers and brokers now. Call it after starting, to fail on a wrong address, topic or password.
   * @throws The first of the {@link ClientHealth.problems}; `CLIENT_STATE` before the start; `CLIENT_CLOSED`
   */
  async checkHealth(): Promise<void> {
    const [problem] = await present(this.#monitor, 'a client has a monitor').check()
    if (problem !== undefined) throw problem
  }

  /** @internal */
  protected monitor(monitor: HealthMonitor): void {
    this.#monitor = monitor
    // In a microtask, so that a listener that throws cannot interrupt the client.
    monitor.onChange((health) => queueMicrotask(() => this.emit('health', health)))
  }
}

/** @internal */
export interface HealthMonitorDeps {
  readonly clock: Clock
  readonly log: Pick<Log, 'info'>
  /** Asks the servers. Never rejects. */
  findProblems(): Promise<readonly ClientError[]>
}

/** A series of rejected pulls or pops. */
interface Rejections {
  readonly error: ClientError
  readonly firstMs: number
  readonly lastMs: number
}

/** The delay from a failed request to a check. */
const SUSPICION_MS = 2_000
/** How long checks must fail before a healthy client becomes unhealthy. With `SUSPICION_MS`, it outlasts a failover. */
const CONFIRMATION_MS = 3_000
/** While checks fail, their interval grows to this fraction of the outage, up to the maximum. */
const RECHECK = { fraction: 1 / 10, longestMs: 10_000 }
/** Longer than the longest pause between the attempts of a pull or pop that keeps failing. */
const REJECTION_GAP_MS = 7_000
/** Timers can fire slightly early. */
const TIMER_SLACK_MS = 10
const PROBLEMS_MAX = 16

/**
 * Runs a check at the start, after a failure, and repeatedly while there are problems. A client whose requests succeed
 * sends no further ones.
 * @internal
 */
export class HealthMonitor {
  readonly #deps: HealthMonitorDeps
  readonly #listeners: ((health: ClientHealth) => void)[] = []
  #health: ClientHealth = { status: 'starting', problems: [] }
  #isStarted = false
  #timer: Timer | undefined
  #checking: Promise<readonly ClientError[]> | undefined
  #failingSinceMs: number | undefined
  #rejections: Rejections | undefined

  constructor(deps: HealthMonitorDeps) {
    this.#deps = deps
  }

  get health(): ClientHealth {
    return this.#health
  }

  onChange(listener: (health: ClientHealth) => void): void {
    this.#listeners.push(listener)
  }

  /** Runs the first check after `delayMs`. */
  start(delayMs: number): void {
    this.#isStarted = true
    if (delayMs > 0) this.#checkIn(delayMs)
    else this.#checkInBackground()
  }

  close(): void {
    this.#timer?.cancel()
    this.#publish({ status: 'closed', problems: [] })
  }

  /** Reports a sign of trouble, which a check will examine. */
  suspect(): void {
    this.#checkIn(SUSPICION_MS)
  }

  /**
   * Reports a failure to consume a queue. A broker can accept heartbeats and still refuse pulls or pops, so a check
   * alone would not find the problem.
   */
  queueFailed(error: unknown): void {
    this.suspect()
    if (!isClientError(error) || error.code !== 'CLIENT_REJECTED' || shouldReroute(error)) return
    const nowMs = this.#deps.clock.monotonicMs()
    this.#rejections = { error, firstMs: this.#recentRejections()?.firstMs ?? nowMs, lastMs: nowMs }
  }

  /**
   * Returns the present problems, joining a check in progress.
   * @throws `CLIENT_STATE`, `CLIENT_CLOSED`
   */
  async check(): Promise<readonly ClientError[]> {
    this.#checkOpen()
    if (!this.#isStarted) throw clientErrors.create('CLIENT_STATE', 'the client is not started; call start() first')
    this.#checking ??= this.#check().finally(() => {
      this.#checking = undefined
    })
    return this.#checking
  }

  async #check(): Promise<readonly ClientError[]> {
    const found = await this.#deps.findProblems()
    this.#checkOpen()
    const rejections = this.#recentRejections()
    // A new leader rejects pulls until the consumer has registered, so only a series counts.
    const isRefused = rejections !== undefined && rejections.lastMs - rejections.firstMs >= CONFIRMATION_MS
    const problems = found.length === 0 && isRefused ? [rejections.error] : found.slice(0, PROBLEMS_MAX)
    if (problems.length === 0) {
      this.#failingSinceMs = undefined
      this.#publish({ status: 'healthy', problems })
      return problems
    }
    const nowMs = this.#deps.clock.monotonicMs()
    const failingMs = nowMs - (this.#failingSinceMs ??= nowMs)
    if (this.#health.status !== 'healthy' || failingMs >= CONFIRMATION_MS - TIMER_SLACK_MS) {
      this.#publish({ status: 'unhealthy', problems })
    }
    // Replace the timer. The failed requests of this check have scheduled an earlier check through `suspect`.
    this.#timer?.cancel()
    this.#timer = undefined
    this.#checkIn(Math.max(CONFIRMATION_MS, Math.min(failingMs * RECHECK.fraction, RECHECK.longestMs)))
    return problems
  }

  #recentRejections(): Rejections | undefined {
    const rejections = this.#rejections
    return rejections && this.#deps.clock.monotonicMs() - rejections.lastMs < REJECTION_GAP_MS ? rejections : undefined
  }

  #checkIn(delayMs: number): void {
    if (!this.#isStarted || this.#health.status === 'closed') return
    this.#timer ??= this.#deps.clock.after(delayMs, () => {
      this.#timer = undefined
      this.#checkInBackground()
    })
  }

  #checkInBackground(): void {
    this.check().catch((error: unknown) => {
      if (errorCode(error) !== 'CLIENT_CLOSED') throw error
    })
  }

  #checkOpen(): void {
    if (this.#health.status === 'closed') throw clientErrors.create('CLIENT_CLOSED', 'the client is closed')
  }

  #publish(health: ClientHealth): void {
    const before = this.#health
    this.#health = health
    // Compare problems without their messages, which contain durations and addresses that differ between the checks of
    // one outage.
    const summaryOf = ({ status, problems }: ClientHealth): string => [status, ...problems.map(errorCode)].join()
    if (summaryOf(health) === summaryOf(before)) return
    const { status, problems } = health
    if (status === 'unhealthy' || (status === 'healthy' && before.status === 'unhealthy')) {
      this.#deps.log.info({ problems: problems.map(({ message }) => message) }, `the client is ${status}`)
    }
    for (const listener of this.#listeners) listener(health)
  }
}
