/** Asks each node of a broker group for its state, so that one that hangs does not delay the news from the others. */
import type { AdminConnection } from '../../client/admin/base/connection.ts'
import { succeeded } from '../../client/core/broker-client.ts'
import { decodeResponse } from '../../client/core/responses.ts'
import { type BrokerView, brokerView, type NodeReading, type Runtime } from '../../http-api/core/broker-view.ts'
import type { Clock } from '../../lib/clock.ts'
import { errorMessage } from '../../lib/errors.ts'
import { KvTable } from '../../remoting/bodies/broker.ts'
import { RequestCode } from '../../remoting/codes.ts'
import { type ClockOffset, clockOffsetOf, groupOffsetOf } from './clock-offset.ts'

interface Watched {
  /** The last response. */
  runtime: Runtime | undefined
  /** When the request for `runtime` was sent. */
  askedMs: number
  /** Why a later request failed. */
  error: string | undefined
  pending: Promise<void> | undefined
  /** Against the monotonic clock, from the last response. */
  clockOffset?: ClockOffset | undefined
  /** For a stock node: when it is next asked for its runtime information. Infinity while that request is pending. */
  refreshMs?: number
}

/**
 * A stock broker scans its whole timer wheel to report its runtime information, which can take seconds. So it is asked
 * rarely, and a cheap request shows in between that the same process still responds.
 */
const STOCK_REFRESH_MS = 3_000
const STOCK_TIMEOUT_MS = 10_000
const PING = { code: RequestCode.GET_MIN_OFFSET, header: { topic: 'TBW102', queueId: 0 } }

/** Differs after a restart. */
export const processOf = (address: string, runtime: Runtime): string =>
  `${address}/${runtime.get('bootTimestamp')}/${runtime.get('raftmq.pid')}`

export class GroupWatcher {
  readonly #clock: Clock
  readonly #connection: AdminConnection
  readonly #broker: string
  readonly #nodes = new Map<string, Watched>()
  /** By address, as the name server last listed them. */
  #brokerIds: ReadonlyMap<string, number> = new Map()
  #listing: Promise<void> | undefined

  constructor(clock: Clock, connection: AdminConnection, broker: string) {
    this.#clock = clock
    this.#connection = connection
    this.#broker = broker
  }

  /** Sends a request to the name server and to each node that has none pending. Resolves when all have ended. */
  async poll(): Promise<void> {
    this.#listing ??= this.#list().finally(() => {
      this.#listing = undefined
    })
    await Promise.all([this.#listing, ...Array.from(this.#nodes, ([address, node]) => this.#ask(address, node))])
  }

  /** The last response of the node, when it was requested, and why a later request failed. */
  lastOf(address: string): Pick<Watched, 'runtime' | 'askedMs' | 'error'> | undefined {
    return this.#nodes.get(address)
  }

  /** The group's clock against the monotonic one. Undefined for stock RocketMQ. */
  get clockOffset(): ClockOffset | undefined {
    return groupOffsetOf([...this.#nodes.values()].flatMap(({ clockOffset }) => clockOffset ?? []))
  }

  /** The group according to the requests since `sinceMs`, as if the processes in `ignored` had not responded. */
  view(sinceMs: number, ignored: readonly string[] = []): BrokerView {
    const all = Array.from(this.#nodes, ([address, { runtime, askedMs, error }]): NodeReading => {
      const isCurrent = runtime !== undefined && error === undefined && askedMs >= sinceMs
      return {
        address,
        brokerId: this.#brokerIds.get(address),
        id: runtime?.get('raftmq.nodeId'),
        runtime: isCurrent && !ignored.includes(processOf(address, runtime)) ? runtime : undefined,
        error,
        readAtMs: askedMs,
      }
    })
    // A node that came back at another address replaces its old one.
    const readings = all.filter(
      ({ id, runtime }) => runtime !== undefined || !all.some((other) => id && other.id === id && other.runtime),
    )
    return brokerView({ broker: this.#broker, cluster: '' }, readings)
  }

  async #list(): Promise<void> {
    // Without a name server, the nodes that are already known are still asked.
    const groups = await this.#connection.brokers().catch(() => undefined)
    if (groups === undefined) return
    const addresses = groups.find(({ brokerName }) => brokerName === this.#broker)?.addresses ?? []
    this.#brokerIds = new Map(Array.from(addresses, ([brokerId, address]) => [address, brokerId]))
    const added = [...this.#brokerIds.keys()].filter((address) => !this.#nodes.has(address))
    for (const address of added) {
      this.#nodes.set(address, { runtime: undefined, askedMs: -Infinity, error: undefined, pending: undefined })
    }
  }

  #ask(address: string, node: Watched): Promise<void> {
    const askedMs = this.#clock.monotonicMs()
    const isStock = node.runtime?.has('raftmq.role') === false
    const ask = async (): Promise<void> => {
      if (!isStock || node.error !== undefined) node.runtime = await this.#runtime(address, node)
      else await this.#connection.invoke(address, PING)
    }
    node.pending ??= ask().then(
      () => void Object.assign(node, { askedMs, error: undefined, pending: undefined }),
      (error: unknown) => void Object.assign(node, { error: errorMessage(error), pending: undefined }),
    )
    if (isStock && node.error === undefined && askedMs >= (node.refreshMs ?? 0)) {
      this.#runtime(address, node).then(
        (runtime) => {
          node.runtime = runtime
        },
        () => undefined,
      )
    }
    return node.pending
  }

  async #runtime(address: string, node: Watched): Promise<Runtime> {
    const options = node.runtime?.has('raftmq.role') === true ? {} : { timeoutMs: STOCK_TIMEOUT_MS }
    const askedMs = this.#clock.monotonicMs()
    node.refreshMs = Infinity
    try {
      const response = await this.#connection.invoke(address, { code: RequestCode.GET_BROKER_RUNTIME_INFO }, options)
      const runtime = decodeResponse(KvTable, succeeded(response).body).table
      node.clockOffset = clockOffsetOf(runtime, askedMs, this.#clock.monotonicMs())
      return runtime
    } finally {
      node.refreshMs = this.#clock.monotonicMs() + STOCK_REFRESH_MS
    }
  }
}
