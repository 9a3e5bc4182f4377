/** Measures the gaps that an application with the stock Java client would have during the faults of `raftmq verify`. */
import { setMaxListeners } from 'node:events'
import { AdminConnection } from '../../client/admin/base/connection.ts'
import type { MessageQueue } from '../../client/core/message-queue.ts'
import { leaderOf, parseTopicRoute } from '../../client/core/topic-route.ts'
import { sleep } from '../../lib/clock.ts'
import { errorMessage } from '../../lib/errors.ts'
import { silentLog } from '../../lib/log.ts'
import { GapMeter } from '../load/gap.ts'
import type { ClusterDeps } from '../load/topic-follower.ts'
import { isProbed, StockConsumer, StockProducer } from './stock-clients.ts'
import { routeRequest } from './stock-instance.ts'

export interface StockProbeDeps extends ClusterDeps {
  readonly topic: string
  readonly queues: readonly MessageQueue[]
  /** The broker group that has the faults. If undefined, all groups are watched. */
  readonly broker: string | undefined
  /** A consumer group that nothing else uses meanwhile. No offsets are committed. */
  readonly group: string
  readonly run: string
}

export interface StockGaps {
  /** The longest times in which a watched group acknowledged nothing, and delivered nothing. */
  readonly sendGapMs: number
  readonly deliveryGapMs: number
  /** Sends that failed after the client's own retries. */
  readonly failedSends: number
  /**
   * The client was still out when the fault was healed or the measurement ended, so a longer fault means longer gaps.
   */
  readonly isLowerBound: boolean
  /** The master's address changed, which the client learns only from its next route refresh. */
  readonly needsRouteRefresh: boolean
}

export interface StockReport {
  /** One for each round, or one for a load without faults. Null if the probe had not sent and received by then. */
  readonly periods: readonly (StockGaps | null)[]
  /** The last error, if a period is null. */
  readonly error: string | null
}

/** Between the sends to one group, and so the resolution of the gaps. */
const SEND_PAUSE_MS = 50
const ROUTE_WATCH_MS = 500
/** A client that has neither sent nor received for this long is out. */
const OUT_MS = 500
/** Covers a timeout and a reconnection. Waiting for a route refresh would make every round take half a minute. */
const EXTRA_FAULT_MS = 10_000
/** How long after its start the first fault waits for the probe. */
const START_MS = 10_000

/** The acknowledgements or the deliveries of one broker group. */
interface Flow {
  readonly meter: GapMeter
  lastMs: number | undefined
}

export class StockProbe {
  readonly #deps: StockProbeDeps
  /** Sees a new master at once, unlike the clients. */
  readonly #observer: AdminConnection
  readonly #producer: StockProducer
  readonly #consumer: StockConsumer
  readonly #sends: ReadonlyMap<string, Flow>
  readonly #deliveries: ReadonlyMap<string, Flow>
  readonly #masters = new Map<string, string>()
  readonly #periods: (StockGaps | null)[] = []
  readonly #startedMs: number
  readonly #closed = new AbortController()
  /** Null while a round is not being measured. */
  #period: { failedSends: number; isLowerBound: boolean; needsRouteRefresh: boolean } | null | undefined
  #error = 'no response'

  /** Starts the clients in the background. Their failures are reported, never thrown. */
  constructor(deps: StockProbeDeps) {
    const { clock, access, topic, group, broker, run } = deps
    const queues = deps.queues.filter(isProbed)
    const brokers = broker === undefined ? [...new Set(queues.map(({ brokerName }) => brokerName))] : [broker]
    const flows = () => new Map(brokers.map((name) => [name, { meter: new GapMeter(), lastMs: undefined }]))
    this.#deps = deps
    this.#startedMs = clock.monotonicMs()
    this.#sends = flows()
    this.#deliveries = flows()
    this.#observer = new AdminConnection({ ...access, clock, log: silentLog })
    const client = { options: this.#observer.options, topic, group, tag: `stock-probe-${run}` }
    const watched = queues.filter(({ brokerName }) => brokers.includes(brokerName))
    this.#producer = new StockProducer(client)
    this.#consumer = new StockConsumer({
      ...client,
      queues: watched,
      onDelivery: (name) => this.#mark(this.#deliveries.get(name)),
      onError: (error) => {
        this.#error = errorMessage(error)
      },
    })
    setMaxListeners(0, this.#closed.signal)
    void this.#watchMasters()
    void this.#restartTimers().then(() => {
      for (const queue of watched) void this.#consumer.consume(queue, this.#closed.signal)
      for (const name of brokers) void this.#keepSending(name)
    })
  }

  /** Whether the clients have sent and received. */
  get hasWorked(): boolean {
    return this.#isServedSince(-Infinity)
  }

  /** Resolves when the clients work, or have had enough time to start. */
  async started(signal: AbortSignal): Promise<void> {
    const { clock } = this.#deps
    while (!this.hasWorked && !signal.aborted && clock.monotonicMs() - this.#startedMs < START_MS) {
      await sleep(clock, SEND_PAUSE_MS)
    }
  }

  /**
   * Begins the period of a round. The fault finds the clients just after their route refresh and their other periodic
   * requests. That is the worst moment, and it keeps the result from depending on chance.
   */
  async beforeFault(): Promise<void> {
    if (this.hasWorked) await this.#restartTimers()
    this.#endPeriod()
    if (this.hasWorked) this.#beginPeriod()
    else this.#period = null
  }

  /**
   * Call it while the rest of the group serves. Resolves when the clients have followed, or are not worth waiting for.
   */
  async beforeHealing(signal: AbortSignal): Promise<void> {
    const { clock } = this.#deps
    const period = this.#period
    if (period === undefined || period === null) return
    const startMs = clock.monotonicMs()
    while (!this.#isServedSince(startMs)) {
      if (signal.aborted || clock.monotonicMs() - startMs > (period.needsRouteRefresh ? OUT_MS : EXTRA_FAULT_MS)) {
        period.isLowerBound = true
        return
      }
      await sleep(clock, SEND_PAUSE_MS)
    }
  }

  /** May be called repeatedly. */
  stop(): StockReport {
    this.#endPeriod()
    this.#closed.abort()
    this.#producer.instance.close()
    this.#consumer.instance.close()
    this.#observer.close()
    const periods = this.#periods.length === 0 && this.#deps.broker === undefined ? [null] : this.#periods
    return { periods, error: periods.includes(null) ? this.#error : null }
  }

  get #flows(): readonly Flow[] {
    return [...this.#sends.values(), ...this.#deliveries.values()]
  }

  #isServedSince(sinceMs: number): boolean {
    return this.#flows.every(({ lastMs }) => lastMs !== undefined && lastMs > sinceMs)
  }

  async #restartTimers(): Promise<void> {
    await Promise.all([this.#producer.instance.restartTimers(), this.#consumer.instance.restartTimers()])
  }

  #mark(flow: Flow | undefined): void {
    if (flow === undefined || this.#closed.signal.aborted) return
    flow.lastMs = this.#deps.clock.monotonicMs()
    flow.meter.mark(flow.lastMs)
    if (this.#deps.broker === undefined && this.#period === undefined && this.hasWorked) this.#beginPeriod()
  }

  #beginPeriod(): void {
    for (const { meter } of this.#flows) meter.reset(this.#deps.clock.monotonicMs())
    this.#period = { failedSends: 0, isLowerBound: false, needsRouteRefresh: false }
  }

  #endPeriod(): void {
    const period = this.#period
    this.#period = undefined
    if (period === undefined) return
    const nowMs = this.#deps.clock.monotonicMs()
    const longestMs = (flows: ReadonlyMap<string, Flow>): number =>
      Math.round(Math.max(...Array.from(flows.values(), ({ meter }) => meter.longest(nowMs).lengthMs)))
    this.#periods.push(
      period && {
        ...period,
        sendGapMs: longestMs(this.#sends),
        deliveryGapMs: longestMs(this.#deliveries),
        isLowerBound: period.isLowerBound || !this.#isServedSince(nowMs - OUT_MS),
      },
    )
  }

  async #keepSending(broker: string): Promise<void> {
    while (!this.#closed.signal.aborted) {
      try {
        this.#mark(this.#sends.get(await this.#producer.send(broker)))
      } catch (error) {
        this.#error = errorMessage(error)
        if (this.#period) this.#period.failedSends += 1
      }
      await sleep(this.#deps.clock, SEND_PAUSE_MS, this.#closed.signal).catch(() => undefined)
    }
  }

  async #watchMasters(): Promise<void> {
    const { clock, topic } = this.#deps
    while (!this.#closed.signal.aborted) {
      const route = await this.#observer
        .namesrv(routeRequest(topic))
        .then(({ body }) => parseTopicRoute(topic, body))
        .catch(() => undefined)
      for (const broker of this.#sends.keys()) {
        const master = leaderOf(route?.brokers.get(broker))
        if (master === undefined) continue
        if (this.#period && master !== (this.#masters.get(broker) ?? master)) this.#period.needsRouteRefresh = true
        this.#masters.set(broker, master)
      }
      await sleep(clock, ROUTE_WATCH_MS, this.#closed.signal).catch(() => undefined)
    }
  }
}
