/**
 * Asks name servers, beginning with the one that answered last. Many ask at once, as for the routes of all topics: each goes its
 * own way round. Those who met the same dead one would push each other past one that lives otherwise.
 */
import { ResponseCode } from '../../remoting/codes.ts'
import { isElsewhere, noNamesrv, responseCodeOf } from './errors.ts'

export interface NamesrvSelectorDeps {
  readonly addresses: readonly string[]
  /** The place of the one that is asked first. */
  readonly first: number
  readonly requestTimeoutMs: number
}

type Ask<T> = (address: string, timeoutMs: number) => Promise<T>

/** One of several name servers that keeps silent is passed over after this. */
const PATIENCE_MS = 1_000

export class NamesrvSelector {
  readonly #addresses: readonly string[]
  readonly #timeoutMs: number
  /** Who is asked first; it only grows, round after round. */
  #next: number

  constructor({ addresses, first, requestTimeoutMs }: NamesrvSelectorDeps) {
    this.#addresses = addresses
    this.#timeoutMs = addresses.length === 1 ? requestTimeoutMs : Math.min(requestTimeoutMs, PATIENCE_MS)
    this.#next = first
  }

  /** What the first one says that answers. Errors: `CLIENT_NO_NAMESRV`. */
  async any<T>(ask: Ask<T>, first = this.#next): Promise<T> {
    let failure: unknown
    for (let at = first; at < first + this.#addresses.length; at++) {
      try {
        return await ask(this.#addresses[at % this.#addresses.length] ?? '', this.#timeoutMs)
      } catch (error) {
        // Every name server knows what is asked here; who does not is a broker, whose address was taken for one.
        const isNone = responseCodeOf(error) === ResponseCode.REQUEST_CODE_NOT_SUPPORTED
        if (!isNone && !isElsewhere(error)) throw error
        failure = error
        this.#pass(at)
      }
    }
    throw noNamesrv(this.#addresses, failure)
  }

  /** What the first one says that knows something; undefined when nobody does. Errors: `CLIENT_NO_NAMESRV`. */
  async knowing<T>(ask: Ask<T | undefined>): Promise<T | undefined> {
    const first = this.#next
    for (let at = first; at < first + this.#addresses.length; at++) {
      const found = await this.any(ask, at)
      if (found !== undefined) return found
      this.#pass(at)
    }
    return undefined
  }

  /** Another one is asked first from now on. */
  turn(): void {
    this.#next += 1
  }

  #pass(at: number): void {
    this.#next = Math.max(this.#next, at + 1)
  }
}
