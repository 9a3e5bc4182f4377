/** Decides which entries are acknowledged at their commit, before they are applied. */
import { TransitMap } from '../../../lib/transit-map.ts'
import type { Leadership } from './leadership.ts'
import type { InFlightEntry } from './proposal-flight.ts'

export interface CommitAcksDeps {
  /** Entries proposed but not yet applied, by index. */
  readonly flights: Pick<TransitMap<number, InFlightEntry>, 'get' | 'first'>
  readonly leadership: Leadership
}

/**
 * With more bytes than this in flight, acknowledgements wait for apply. This much can be applied within one event loop
 * turn: it is less than a batch of the state machine, and fits in the tail cache.
 */
const IN_FLIGHT_MAX_BYTES = 512 * 1024

/**
 * Acknowledges records at commit, without waiting for them to be applied to their queues. This is safe as long as they
 * are applied before the sender's next request (such as END_TRANSACTION) is read. It is therefore skipped while the
 * state machine lags, or while too much is in flight to apply in this event loop turn. Entries with a command are
 * acknowledged only after apply, which produces their result.
 */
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
  onProgress(index: number, flightBytes: number, acknowledge: (flight: InFlightEntry) => void): boolean {
    const { flights, leadership } = this.#deps
    // A ready leader's log still holds the entries it proposed in this term, since no other leader has written to it.
    if (!leadership.isReady || flightBytes > IN_FLIGHT_MAX_BYTES) return flightBytes === 0
    let areAllAcknowledged = true
    for (let at = Math.max(this.#next, flights.first()?.[0] ?? Infinity); at <= index; at++) {
      const flight = flights.get(at)
      if (flight?.term === leadership.term && flight.items[0]?.command === undefined) acknowledge(flight)
      else if (flight !== undefined) areAllAcknowledged = false
    }
    this.#next = index + 1
    return areAllAcknowledged
  }

  /** Indexes may be reused after a role change. */
  roleChanged(): void {
    this.#next = 0
  }
}
