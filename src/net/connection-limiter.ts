/**
 * Who is connected, by the address that they come from. One machine that opens connections without end, be it by a mistake, would
 * keep everybody else out; so the more are taken, the fewer may come from one address.
 */

/** So many times what is left may come from one address: by itself it gets nine tenths of all, the next one that of the rest. */
const SHARE = 9

export class ConnectionLimiter {
  readonly #hosts = new Map<object, string>()
  readonly #counts = new Map<string, number>()

  get size(): number {
    return this.#hosts.size
  }

  from(host: string): number {
    return this.#counts.get(host) ?? 0
  }

  /** Whether one more from `host` may come in where `max` may be there. `arriving` count as if they were in already. */
  hasRoom(host: string, max: number, arriving?: ConnectionLimiter): boolean {
    const left = max - this.size - (arriving?.size ?? 0)
    return this.from(host) + (arriving?.from(host) ?? 0) < left * SHARE
  }

  add(who: object, host: string): void {
    this.#hosts.set(who, host)
    this.#counts.set(host, this.from(host) + 1)
  }

  /** Nothing where they have left already. */
  delete(who: object): void {
    const host = this.#hosts.get(who)
    if (host === undefined) return
    this.#hosts.delete(who)
    const left = this.from(host) - 1
    if (left === 0) this.#counts.delete(host)
    else this.#counts.set(host, left)
  }
}
