/**
 * On the leader: the gateways that hold MQTT connections. Each keeps a long poll open, which proves that it is alive and
 * carries events for its connections. Nothing here is replicated: a new leader starts the timeouts again, and answers the first
 * poll with the full state.
 */
import type { Clock } from '../../lib/clock.ts'
import { deferred } from '../../lib/deferred.ts'
import type { MqttEvents } from '../api/mqtt-shapes.ts'
import type { MqttTable, Owner } from './table.ts'

export interface GatewayRegistryDeps {
  readonly table: MqttTable
  readonly leadership: { readonly term: number; readBarrier(): Promise<void> }
  readonly clock: Clock
  readonly options: { readonly mqttNodeTimeoutMs: number }
}

interface Gateway {
  /** Counted in sweeps, so that a pause of this process does not count against the gateway. */
  silentMs: number
  receipt: string | undefined
  readonly evicted: Set<number>
  readonly assigned: Set<number>
  wake: (() => void) | undefined
}

/** A gateway polls about once per second. */
const RESPONSIVE_MS = 2_000
/** How long a takeover waits for the previous connection to hand in its last packets. */
const EVICTION_WAIT_MS = 1_000

export class GatewayRegistry {
  readonly #deps: GatewayRegistryDeps
  readonly #gateways = new Map<string, Gateway>()
  /** Takeovers in progress, by the `Owner` object of the session. */
  readonly #evictions = new Map<Owner, { readonly done: Promise<void>; readonly end: () => void }>()
  #receipts = 0

  constructor(deps: GatewayRegistryDeps) {
    this.#deps = deps
    deps.table.onOwnerEvent = (owner, event) => {
      if (event === 'detached') this.#evictions.get(owner)?.end()
      this.#notify(owner, event === 'detached' ? 'evicted' : 'assigned')
    }
  }

  get size(): number {
    return this.#gateways.size
  }

  /** Forgets everything, after a change of leadership. */
  reset(): void {
    for (const { wake } of this.#gateways.values()) wake?.()
    this.#gateways.clear()
  }

  async poll(id: string, receipt: string | undefined, waitMs: number): Promise<Omit<MqttEvents, 'end'>> {
    const { table, leadership, clock } = this.#deps
    const gateway = this.#gatewayOf(id)
    gateway.silentMs = 0
    gateway.wake?.()
    if (receipt === undefined || receipt !== gateway.receipt) await leadership.readBarrier()
    else if (gateway.evicted.size + gateway.assigned.size === 0) {
      await new Promise<void>((resolve) => {
        const timer = clock.after(waitMs, resolve)
        gateway.wake = () => {
          gateway.wake = undefined
          timer.cancel()
          resolve()
        }
      })
    }
    const sessions = table.gateways.get(id)
    const owned = receipt !== undefined && receipt === gateway.receipt ? undefined : [...(sessions?.keys() ?? [])]
    const assignments = (owned ?? [...gateway.assigned])
      .map((token) => [token, sessions?.get(token)?.assignments ?? []] as const)
      .filter(([, list]) => list.length > 0)
    const evicted = [...gateway.evicted]
    gateway.evicted.clear()
    gateway.assigned.clear()
    gateway.receipt = `${leadership.term}.${++this.#receipts}`
    return { receipt: gateway.receipt, evicted, assignments, owned }
  }

  /**
   * Asks a gateway to close a connection, and waits briefly until it has. A client that reconnects at once would otherwise
   * overtake its own acknowledgements and DISCONNECT.
   */
  evict(owner: Owner): Promise<void> {
    const gateway = this.#gateways.get(owner.gateway)
    if (gateway?.receipt === undefined || gateway.silentMs > RESPONSIVE_MS) return Promise.resolve()
    const running = this.#evictions.get(owner)
    if (running !== undefined) return running.done
    const eviction = deferred<void>()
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

  /** Returns the gateways that hold sessions and have timed out. */
  sweep(elapsedMs: number): string[] {
    const { table, options } = this.#deps
    for (const id of table.gateways.keys()) this.#gatewayOf(id)
    const dead: string[] = []
    for (const [id, gateway] of this.#gateways) {
      gateway.silentMs += elapsedMs
      if (gateway.silentMs <= options.mqttNodeTimeoutMs) continue
      if (table.gateways.has(id)) dead.push(id)
      else this.#gateways.delete(id)
    }
    return dead
  }

  #gatewayOf(id: string): Gateway {
    const gateway = this.#gateways.get(id) ?? {
      silentMs: 0,
      receipt: undefined,
      evicted: new Set(),
      assigned: new Set(),
      wake: undefined,
    }
    this.#gateways.set(id, gateway)
    return gateway
  }

  #notify({ gateway: id, token }: Owner, event: 'evicted' | 'assigned'): void {
    const gateway = this.#gateways.get(id)
    gateway?.[event].add(token)
    gateway?.wake?.()
  }
}
