/** Asks each node of a broker group for its state, so that one that hangs does not delay the news from the others. */
import type { AdminConnection } from '../../client/admin/base/connection.ts'
import { statusIn } from '../../client/admin/base/node-statuses.ts'
import { succeeded } from '../../client/core/broker-client.ts'
import { type BrokerView, brokerView, type NodeReading, withoutMoved } from '../../http-api/core/broker-view.ts'
import type { Clock } from '../../lib/clock.ts'
import { errorMessage } from '../../lib/errors.ts'
import type { NodeStatus } from '../../net/status/node-status.ts'
import { RequestCode } from '../../remoting/codes.ts'
import { type ClockOffset, clockOffsetOf, groupOffsetOf } from './clock-offset.ts'

interface Watched {
  /** The last response. */
  status: NodeStatus | undefined
  /** When the request for `status` was sent. */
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
export const processOf = (address: string, status: NodeStatus): string =>
  `${address}/${status.bootTimestamp}/${status.pid}`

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
  lastOf(address: string): Pick<Watched, 'status' | 'askedMs' | 'error'> | undefined {
    return this.#nodes.get(address)
  }

  /** The group's clock against the monotonic one. Undefined for stock RocketMQ. */
  get clockOffset(): ClockOffset | undefined {
    return groupOffsetOf([...this.#nodes.values()].flatMap(({ clockOffset }) => clockOffset ?? []))
  }

  /** The group according to the requests since `sinceMs`, as if the processes in `ignored` had not responded. */
  view(sinceMs: number, ignored: readonly string[] = []): BrokerView {
    const all = Array.from(this.#nodes, ([address, { status, askedMs, error }]): NodeReading => {
      const isCurrent = status !== undefined && error === undefined && askedMs >= sinceMs
      return {
        address,
        brokerId: this.#brokerIds.get(address),
        id: status?.nodeId || undefined,
        status: isCurrent && !ignored.includes(processOf(address, status)) ? status : undefined,
        error,
        readAtMs: askedMs,
      }
    })
    return brokerView({ broker: this.#broker, cluster: '' }, withoutMoved(all))
  }

  async #list(): Promise<void> {
    // Without a name server, the nodes that are already known are still asked.
    const groups = await this.#connection.brokers().catch(() => undefined)
    if (groups === undefined) return
    const addresses = groups.find(({ brokerName }) => brokerName === this.#broker)?.addresses ?? []
    this.#brokerIds = new Map(Array.from(addresses, ([brokerId, address]) => [address, brokerId]))
    const added = [...this.#brokerIds.keys()].filter((address) => !this.#nodes.has(address))
    for (const address of added) {
      this.#nodes.set(address, { status: undefined, askedMs: -Infinity, error: undefined, pending: undefined })
    }
  }

  #ask(address: string, node: Watched): Promise<void> {
    const askedMs = this.#clock.monotonicMs()
    const isStock = node.status?.isStock === true
    const ask = async (): Promise<void> => {
      if (!isStock || node.error !== undefined) node.status = await this.#status(address, node)
      else await this.#connection.invoke(address, PING)
    }
    node.pending ??= ask().then(
      () => void Object.assign(node, { askedMs, error: undefined, pending: undefined }),
      (error: unknown) => void Object.assign(node, { error: errorMessage(error), pending: undefined }),
    )
    if (isStock && node.error === undefined && askedMs >= (node.refreshMs ?? 0)) {
      this.#status(address, node).then(
        (status) => {
          node.status = status
        },
        () => undefined,
      )
    }
    return node.pending
  }

  async #status(address: string, node: Watched): Promise<NodeStatus> {
    const options = node.status?.isStock === false ? {} : { timeoutMs: STOCK_TIMEOUT_MS }
    const askedMs = this.#clock.monotonicMs()
    node.refreshMs = Infinity
    try {
      const response = await this.#connection.invoke(address, { code: RequestCode.GET_BROKER_RUNTIME_INFO }, options)
      const status = statusIn(succeeded(response))
      node.clockOffset = clockOffsetOf(status.nowMs, askedMs, this.#clock.monotonicMs())
      return status
    } finally {
      node.refreshMs = this.#clock.monotonicMs() + STOCK_REFRESH_MS
    }
  }
}
