/** The object store of a simulated group: one server, with a faulty link to each process. */
import type { Clock } from '../../src/lib/clock.ts'
import type { Random } from '../../src/lib/prng.ts'
import {
  MemoryStore,
  type StoreCall,
  type StoredObjects,
  type StoreFault,
} from '../../testkit/object-store/memory-store.ts'
import type { Cluster } from '../node/cluster.ts'
import type { Machine } from '../node/machine.ts'

/** A request without latency cannot time out, and the scheduler would keep each cancelled timer until it is due. */
const withoutTimers = (clock: Clock): Clock => ({
  nowMs: () => clock.nowMs(),
  monotonicMs: () => clock.monotonicMs(),
  after: () => ({ cancel() {} }),
  every: (periodMs, run) => clock.every(periodMs, run),
  endOfTurn: (run) => clock.endOfTurn(run),
  keepAlive: () => clock.keepAlive(),
})

export class SimulatedStore {
  readonly objects: StoredObjects = new Map()
  readonly calls: Record<StoreCall, number> = { put: 0, get: 0, list: 0, delete: 0 }
  fault: (call: StoreCall, key: string, machine: Machine) => StoreFault | undefined = () => undefined
  hasLatency = true
  /** Without latency: the most objects of a listing that a process has taken in one turn of its event loop. */
  listedPerTurn = 0
  /** What lies beneath the mount point, or while the store is unmounted, the store. */
  #hidden: StoredObjects = new Map()
  #isMounted = true

  /** Gives every node that starts from now on tiered storage. A node whose `tierUrl` is changed gets an empty store. */
  constructor(cluster: Cluster, random: Random) {
    cluster.propertiesOf = () => ({ tierUrl: '/tier', autoCreateTopicEnable: 'false' })
    cluster.objectStoreOf =
      (machine: Machine, clock: Clock) =>
      (url, { timeoutMs }) => {
        const store = new MemoryStore(this.hasLatency ? clock : withoutTimers(clock), {
          timeoutMs,
          ...(url === '/tier' && { objects: this.objects }),
        })
        store.fault = (call, key) => {
          this.calls[call]++
          return { ...(this.hasLatency && { delayMs: 1 + random.next() * 10 }), ...this.fault(call, key, machine) }
        }
        let listed = 0
        store.onListed = () => {
          if (this.hasLatency) return
          if (listed++ === 0) {
            clock.endOfTurn(() => {
              listed = 0
            })
          }
          this.listedPerTurn = Math.max(this.listedPerTurn, listed)
        }
        return Promise.resolve(store)
      }
  }

  /**
   * While it is unmounted, requests succeed in another store, like a bare mount point or a bucket that was replaced.
   */
  setMounted(isMounted: boolean): void {
    if (isMounted === this.#isMounted) return
    const visible = new Map(this.objects)
    this.objects.clear()
    for (const [key, object] of this.#hidden) this.objects.set(key, object)
    this.#hidden = visible
    this.#isMounted = isMounted
  }

  /** Without the claims. */
  get keys(): string[] {
    return [...this.objects.keys()].filter((key) => key.includes('/objects/'))
  }
}
