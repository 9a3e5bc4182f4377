/**
 * Counts connections per source address. The per-address limit shrinks as the server fills up, so that one host cannot
 * take every slot.
 */

/**
 * One address may hold this multiple of the free slots: 90% of the total for the first, 90% of the rest for the next.
 */
const SHARE = 9

export class ConnectionLimiter {
  readonly #hosts = new Map<object, string>()
  readonly #counts = new Map<string, number>()

  get size(): number {
    return this.#hosts.size
  }

  countFrom(host: string): number {
    return this.#counts.get(host) ?? 0
  }

  /** Whether another connection from `host` fits within `max`. Connections in `pending` count as established. */
  hasCapacity(host: string, max: number, pending?: ConnectionLimiter): boolean {
    const left = max - this.size - (pending?.size ?? 0)
    return this.countFrom(host) + (pending?.countFrom(host) ?? 0) < left * SHARE
  }

  add(connection: object, host: string): void {
    this.#hosts.set(connection, host)
    this.#counts.set(host, this.countFrom(host) + 1)
  }

  /** Idempotent. */
  delete(connection: object): void {
    const host = this.#hosts.get(connection)
    if (host === undefined) return
    this.#hosts.delete(connection)
    const left = this.countFrom(host) - 1
    if (left === 0) this.#counts.delete(host)
    else this.#counts.set(host, left)
  }
}
