/**
 * Name server failover, starting with the last server that responded. Each request iterates independently; with a
 * shared cursor, concurrent failures on one dead server could skip a healthy one.
 */
import { ResponseCode } from '../../remoting/codes.ts'
import { noNamesrv, responseCodeOf, shouldReroute } from './errors.ts'

export interface NamesrvSelectorDeps {
  readonly addresses: readonly string[]
  /** Index of the server to try first. */
  readonly first: number
  readonly requestTimeoutMs: number
}

type Query<T> = (address: string, timeoutMs: number) => Promise<T>

/** Request timeout per server when several are configured. */
const FAILOVER_TIMEOUT_MS = 1_000

export class NamesrvSelector {
  readonly #addresses: readonly string[]
  readonly #timeoutMs: number
  /** Index of the server to try first, modulo the server count. Only increases. */
  #next: number

  constructor({ addresses, first, requestTimeoutMs }: NamesrvSelectorDeps) {
    this.#addresses = addresses
    this.#timeoutMs = addresses.length === 1 ? requestTimeoutMs : Math.min(requestTimeoutMs, FAILOVER_TIMEOUT_MS)
    this.#next = first
  }

  /**
   * Returns the result of the first server that responds.
   * @throws `CLIENT_NO_NAMESRV`
   */
  async any<T>(query: Query<T>, first = this.#next): Promise<T> {
    let failure: unknown
    for (let at = first; at < first + this.#addresses.length; at++) {
      try {
        return await query(this.#addresses[at % this.#addresses.length] ?? '', this.#timeoutMs)
      } catch (error) {
        // Every name server supports these requests, so this address probably belongs to a broker.
        const isNotNamesrv = responseCodeOf(error) === ResponseCode.REQUEST_CODE_NOT_SUPPORTED
        if (!isNotNamesrv && !shouldReroute(error)) throw error
        failure = error
        this.#skip(at)
      }
    }
    throw noNamesrv(this.#addresses, failure)
  }

  /**
   * Returns the first defined result, or undefined if no server has one.
   * @throws `CLIENT_NO_NAMESRV`
   */
  async firstDefined<T>(query: Query<T | undefined>): Promise<T | undefined> {
    const first = this.#next
    for (let at = first; at < first + this.#addresses.length; at++) {
      const found = await this.any(query, at)
      if (found !== undefined) return found
      this.#skip(at)
    }
    return undefined
  }

  /** Makes the next server the preferred one. */
  rotate(): void {
    this.#next += 1
  }

  /** Makes `address` the preferred server. */
  prefer(address: string): void {
    const count = this.#addresses.length
    this.#next += (this.#addresses.indexOf(address) - (this.#next % count) + count) % count
  }

  #skip(at: number): void {
    this.#next = Math.max(this.#next, at + 1)
  }
}
