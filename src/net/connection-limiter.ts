/**
 * Counts connections per source address or user. The limit for each address or user shrinks as the server fills up, so
 * that none of them can take every slot.
 */

/**
 * One address may hold this multiple of the free slots. The first address can thus take 90% of all slots, and the next
 * 90% of the rest.
 */
const SHARE = 9

export class ConnectionLimiter<T extends object = object> {
  readonly #hosts = new Map<T, string>()
  /** Oldest first. */
  readonly #byHost = new Map<string, Set<T>>()

  get size(): number {
    return this.#hosts.size
  }

  countFrom(host: string): number {
    return this.#byHost.get(host)?.size ?? 0
  }

  /** Whether another connection from `host` fits within `max`. Connections in `pending` count as established. */
  hasCapacity(host: string, max: number, pending?: ConnectionLimiter): boolean {
    const left = max - this.size - (pending?.size ?? 0)
    return this.countFrom(host) + (pending?.countFrom(host) ?? 0) < left * SHARE
  }

  [Symbol.iterator](): Iterator<T> {
    return this.#hosts.keys()
  }

  /** The oldest connection of `host`, and the number of its connections. The default is the host that has the most. */
  oldestOf(host?: string): { readonly oldest: T | undefined; readonly count: number } {
    let most = host === undefined ? undefined : this.#byHost.get(host)
    if (host === undefined) {
      for (const connections of this.#byHost.values()) if (connections.size > (most?.size ?? 0)) most = connections
    }
    const [oldest] = most ?? []
    return { oldest, count: most?.size ?? 0 }
  }

  add(connection: T, host: string): void {
    this.#hosts.set(connection, host)
    this.#byHost.getOrInsertComputed(host, () => new Set()).add(connection)
  }

  /** Returns false if it was not counted. */
  delete(connection: T): boolean {
    const host = this.#hosts.get(connection)
    if (host === undefined) return false
    this.#hosts.delete(connection)
    const connections = this.#byHost.get(host)
    connections?.delete(connection)
    if (connections?.size === 0) this.#byHost.delete(host)
    return true
  }
}
