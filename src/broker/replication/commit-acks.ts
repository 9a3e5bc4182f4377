/**
 * Acknowledges records at commit, without waiting for them to be applied to their queues. This is safe as long as they
 * are applied before the sender's next request (such as END_TRANSACTION) is read. It is therefore skipped while the
 * state machine lags, or while too much is in flight to apply in this event loop turn. Entries with a command are
 * acknowledged only after apply, which produces their result.
 */
import type { TransitMap } from '../../lib/transit-map.ts'
import type { Leadership } from './leadership.ts'
import type { Flight } from './proposal-flight.ts'

export interface CommitAcksDeps {
  /** Entries proposed but not yet applied, by index. */
  readonly flights: Pick<TransitMap<number, Flight>, 'get' | 'first'>
  readonly leadership: Pick<Leadership, 'isReady' | 'term'>
}

/** The amount applied within one turn: less than a state machine batch, and fully in the tail cache. */
const IN_FLIGHT_MOST_BYTES = 512 * 1024

export class CommitAcks {
  readonly #deps: CommitAcksDeps
  /** The first index not yet examined. */
  #next = 0

  constructor(deps: CommitAcksDeps) {
    this.#deps = deps
  }

  /**
   * Calls `acknowledge` for every in-flight entry committed up to `index`. `flightBytes` is the total in flight.
   * Returns false if a proposer still waits for apply.
   */
  look(index: number, flightBytes: number, answer: (flight: Flight) => void): boolean {
    const { flights, leadership } = this.#deps
    // A ready leader's log still holds the entries it proposed in this term, since no other leader has written to it.
    if (!leadership.isReady || flightBytes > IN_FLIGHT_MOST_BYTES) return flightBytes === 0
    let isAll = true
    for (let at = Math.max(this.#next, flights.first()?.[0] ?? Infinity); at <= index; at++) {
      const flight = flights.get(at)
      if (flight?.term === leadership.term && flight.items[0]?.command === undefined) answer(flight)
      else if (flight !== undefined) isAll = false
    }
    this.#next = index + 1
    return isAll
  }

  /** Indexes may be reused after a role change. */
  roleChanged(): void {
    this.#next = 0
  }
}
