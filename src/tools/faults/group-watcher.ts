/** Asks each node of a broker group for its state, so that one that hangs does not delay the news from the others. */
import type { AdminConnection } from '../../client/admin/base/connection.ts'
import { Admin } from '../../client/index.ts'
import { type BrokerView, brokerView, type NodeReading, type Runtime } from '../../http-api/core/broker-view.ts'
import type { Clock } from '../../lib/clock.ts'
import { errorMessage } from '../../lib/errors.ts'

interface Watched {
  /** The last response. */
  runtime: Runtime | undefined
  /** When the request for `runtime` was sent. */
  askedMs: number
  /** Why a later request failed. */
  error: string | undefined
  pending: Promise<void> | undefined
}

/** Differs after a restart. */
export const processOf = (address: string, runtime: Runtime): string =>
  `${address}/${runtime.get('bootTimestamp')}/${runtime.get('raftmq.pid')}`

export class GroupWatcher {
  readonly #clock: Clock
  readonly #admin: Admin
  readonly #broker: string
  readonly #nodes = new Map<string, Watched>()
  /** By address, as the name server last listed them. */
  #brokerIds: ReadonlyMap<string, number> = new Map()
  #listing: Promise<void> | undefined

  constructor(clock: Clock, connection: AdminConnection, broker: string) {
    this.#clock = clock
    this.#admin = new Admin(connection)
    this.#broker = broker
  }

  /** Sends a request to the name server and to each node that has none pending. Resolves when all have ended. */
  async poll(): Promise<void> {
    this.#listing ??= this.#list().finally(() => (this.#listing = undefined))
    await Promise.all([this.#listing, ...Array.from(this.#nodes, ([address, node]) => this.#ask(address, node))])
  }

  /** The last response of the node, and when it was requested. */
  lastOf(address: string): Pick<Watched, 'runtime' | 'askedMs'> | undefined {
    return this.#nodes.get(address)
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
    const groups = await this.#admin.brokers().catch(() => undefined)
    if (groups === undefined) return
    const addresses = groups.find(({ brokerName }) => brokerName === this.#broker)?.addresses ?? []
    this.#brokerIds = new Map(Array.from(addresses, ([brokerId, address]) => [address, brokerId]))
    const added = [...this.#brokerIds.keys()].filter((address) => !this.#nodes.has(address))
    for (const address of added)
      this.#nodes.set(address, { runtime: undefined, askedMs: -Infinity, error: undefined, pending: undefined })
  }

  #ask(address: string, node: Watched): Promise<void> {
    const askedMs = this.#clock.monotonicMs()
    node.pending ??= this.#admin.runtimeInfo(address).then(
      (runtime) => void Object.assign(node, { runtime, askedMs, error: undefined, pending: undefined }),
      (error: unknown) => void Object.assign(node, { error: errorMessage(error), pending: undefined }),
    )
    return node.pending
  }
}
