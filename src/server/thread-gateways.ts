/**
 * The gateways that run whole on the I/O threads, from the main thread: a node's proxy ports, or all ports of a proxy.
 * `gateway-thread.ts` is the other side.
 */
import type { ProtocolGateway } from '../gateway/routing/protocol-gateway.ts'
import { type Timer, withKeepAlive } from '../lib/clock.ts'
import { type Metric, sumOfMetrics } from '../net/metrics/exposition.ts'
import type { IoThread } from '../net/threads/io-thread.ts'
import { SharedPorts, type SharedPortsDeps } from '../net/threads/shared-ports.ts'
import { GatewayNotices as Notices, type GatewayState, REPORT_MS } from './gateway-notices.ts'

export interface ThreadGatewaysDeps extends SharedPortsDeps {
  readonly namesrvs: () => readonly string[]
  /** In a node: its tables. */
  readonly users?: {
    readonly isAdministrator: (username: string) => boolean
    readonly connectionLimitOf: (username: string) => number
  }
}

interface Known {
  /** The last `GatewayState` that it was sent, as JSON. */
  state: string
  metrics: string
  notReadyReason: string | undefined
  readonly drained: PromiseWithResolvers<void>
}

/** In addition to the time that the requests in flight get. */
const DRAIN_MARGIN_MS = 1_000

export class ThreadGateways implements ProtocolGateway {
  readonly ports: SharedPorts
  readonly #deps: ThreadGatewaysDeps
  readonly #known = new Map<IoThread, Known>()
  readonly #timer: Timer
  /** Counters must not drop when a thread is replaced. */
  #ofEnded: readonly Metric[] = []

  /** Must precede the start of the threads. */
  constructor(deps: ThreadGatewaysDeps) {
    this.#deps = deps
    this.ports = new SharedPorts(deps)
    this.#timer = deps.clock.every(REPORT_MS, () => this.#update())
    deps.pool.onThread((thread) => {
      const drained = Promise.withResolvers<void>()
      const known: Known = { state: '', metrics: '[]', notReadyReason: 'a thread is starting', drained }
      this.#known.set(thread, known)
      this.#update()
      thread.channel.on(Notices.report, ([metrics, notReadyReason]) =>
        Object.assign(known, { metrics, notReadyReason }),
      )
      thread.channel.on(Notices.drained, () => drained.resolve())
      void thread.lost.then(() => {
        const counters = metricsOf(known).filter(({ type }) => type !== 'gauge')
        this.#ofEnded = sumOfMetrics([...this.#ofEnded, ...counters])
        this.#known.delete(thread)
        return drained.resolve()
      })
    })
  }

  /** Undefined while some thread is ready, so that a load balancer keeps the server while one is replaced. */
  get notReadyReason(): string | undefined {
    const reasons = Array.from(this.#known.values(), ({ notReadyReason }) => notReadyReason)
    return reasons.includes(undefined) ? undefined : (reasons[0] ?? 'no I/O thread is running')
  }

  listen(): Promise<void> {
    return this.ports.listen()
  }

  /** The threads keep running, because each may handle calls for the others until all have drained. */
  async close(graceMs: number): Promise<void> {
    const { pool, clock } = this.#deps
    this.#timer.cancel()
    this.ports.stopListening()
    pool.broadcast(Notices.drain, [graceMs])
    if (graceMs > 0) {
      const threads = Array.from(this.#known.values(), ({ drained }) => drained)
      const deadline = clock.after(graceMs + DRAIN_MARGIN_MS, () => threads.forEach(({ resolve }) => resolve()))
      await withKeepAlive(clock, () => Promise.all(threads.map(({ promise }) => promise)))
      deadline.cancel()
    }
    await this.ports.close()
  }

  /** The same series as without threads. */
  metrics(): Metric[] {
    return sumOfMetrics([...this.#ofEnded, ...this.#known.values().flatMap(metricsOf)])
  }

  connections(): [] {
    return []
  }

  #update(): void {
    const { listeners, namesrvs, users } = this.#deps
    if (users !== undefined) {
      for (const username of this.ports.limitedUsers) this.ports.setLimit(username, users.connectionLimitOf(username))
    }
    const administrators = users === undefined ? [] : [...listeners.users.usernames].filter(users.isAdministrator)
    const state: GatewayState = { namesrvs: namesrvs(), administrators }
    const text = JSON.stringify(state)
    for (const [{ channel }, known] of this.#known) {
      if (known.state !== text) channel.send(Notices.state, [state])
      known.state = text
    }
  }
}

const metricsOf = ({ metrics }: Known): Metric[] => JSON.parse(metrics)
