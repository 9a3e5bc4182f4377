/**
 * On the leader: the gateways that hold MQTT connections. Each keeps a long poll open, which proves that it is alive
 * and carries events for its connections. A new leader answers the first poll with the full state.
 */
import { LeaseWatcher, type LeaseWatcherDeps } from '../../foundation/leases/lease-watcher.ts'
import type { InTerm } from '../../foundation/tasks/terms.ts'
import type { MqttBase } from './queue.ts'
import type { MqttEvents } from './shapes.ts'
import type { Owner } from './table.ts'

export interface GatewayRegistryDeps extends MqttBase, LeaseWatcherDeps {
  /** Called four times per second, with the gateways that hold sessions and have timed out. */
  readonly checked: (dead: readonly string[]) => void
}

interface Gateway {
  readonly id: string
  receipt: string | undefined
  readonly evicted: Set<number>
  readonly assigned: Set<number>
}

/** The pseudo-topic on which the polls of gateways wait, with the gateway id as their group. */
const EVENTS = '@mqttGateways'
const CHECK_PERIOD_MS = 250
/** A gateway polls about once per second. */
const RESPONSIVE_MS = 2_000
/** How long a takeover waits for the previous connection to submit its last packets. */
const EVICTION_WAIT_MS = 1_000

export class GatewayRegistry {
  readonly #deps: InTerm<GatewayRegistryDeps>
  readonly #gateways = new Map<string, Gateway>()
  /** Takeovers in progress, by the `Owner` object of the session. */
  readonly #evictions = new Map<Owner, { readonly done: Promise<void>; readonly end: () => void }>()
  readonly liveness: LeaseWatcher<Gateway>
  #receipts = 0

  constructor(deps: InTerm<GatewayRegistryDeps>) {
    this.#deps = deps
    this.liveness = new LeaseWatcher(deps, {
      name: 'mqttGateway',
      idOf: ({ id }) => id,
      periodMs: CHECK_PERIOD_MS,
      peers: () => {
        for (const id of deps.table.gateways.keys()) this.#gatewayOf(id)
        return this.#gateways.values()
      },
      timeoutMs: () => deps.options.mqttNodeTimeoutMs,
      checked: (expired) => {
        for (const { id } of expired) if (!deps.table.gateways.has(id)) this.#gateways.delete(id)
        deps.checked(expired.map(({ id }) => id).filter((id) => this.#gateways.has(id)))
      },
    })
    deps.term.onEnd(() => this.liveness.stop())
  }

  ownerChanged(owner: Owner, event: 'detached' | 'assigned'): void {
    if (event === 'detached') this.#evictions.get(owner)?.end()
    this.#notify(owner, event === 'detached' ? 'evicted' : 'assigned')
  }

  get size(): number {
    return this.#gateways.size
  }

  /** Forgets everything, when the MQTT state has moved to or from this group. */
  reset(): void {
    this.liveness.stop()
    this.#gateways.clear()
  }

  async poll(id: string, receipt: string | undefined, deadlineMs: number): Promise<Omit<MqttEvents, 'end' | 'nowMs'>> {
    const { table, leadership, term, polls } = this.#deps
    const gateway = this.#gatewayOf(id)
    this.liveness.heardFrom(gateway)
    polls.wake(EVENTS, id)
    if (receipt === undefined || receipt !== gateway.receipt) await leadership.readBarrier()
    else if (gateway.evicted.size + gateway.assigned.size === 0) {
      await polls.wait({ topics: [EVENTS], group: id, deadlineMs, isForEvents: true })
    }
    const sessions = table.gateways.get(id)
    const owned = receipt !== undefined && receipt === gateway.receipt ? undefined : [...(sessions?.keys() ?? [])]
    const assignments = (owned ?? [...gateway.assigned])
      .map((token) => [token, sessions?.get(token)?.assignments ?? []] as const)
      .filter(([, list]) => list.length > 0)
    const evicted = [...gateway.evicted]
    gateway.evicted.clear()
    gateway.assigned.clear()
    gateway.receipt = `${term.number}.${++this.#receipts}`
    return { receipt: gateway.receipt, evicted, assignments, owned }
  }

  /**
   * Asks a gateway to close a connection, and waits briefly until it has. Otherwise, if a client reconnects at once,
   * its new CONNECT could overtake the acknowledgements and the DISCONNECT of its old connection.
   */
  evict(owner: Owner): Promise<void> {
    const gateway = this.#gateways.get(owner.gateway)
    if (gateway?.receipt === undefined || this.liveness.silentMs(gateway) > RESPONSIVE_MS) return Promise.resolve()
    const running = this.#evictions.get(owner)
    if (running !== undefined) return running.done
    const eviction = Promise.withResolvers<void>()
    const end = (): void => {
      timer.cancel()
      this.#evictions.delete(owner)
      eviction.resolve()
    }
    const timer = this.#deps.clock.after(EVICTION_WAIT_MS, end)
    this.#evictions.set(owner, { done: eviction.promise, end })
    this.#notify(owner, 'evicted')
    return eviction.promise
  }

  #gatewayOf(id: string): Gateway {
    return this.#gateways.getOrInsertComputed(id, () => ({
      id,
      receipt: undefined,
      evicted: new Set(),
      assigned: new Set(),
    }))
  }

  #notify({ gateway: id, token }: Owner, event: 'evicted' | 'assigned'): void {
    const gateway = this.#gateways.get(id)
    gateway?.[event].add(token)
    this.#deps.polls.wake(EVENTS, id)
  }
}
