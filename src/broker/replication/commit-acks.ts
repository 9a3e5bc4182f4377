/**
 * Acknowledgements at the commit. Records are stored by that: who sent them need not wait until this node has put them into
 * their queues, as long as it does so before it reads what they ask next (the end of a transaction, say). So nothing is
 * answered here while the state machine is behind, or while so much is in flight that it may take more than this turn. An
 * entry with a command is answered once it is applied, for only that tells its result.
 */
import type { TransitMap } from '../../lib/transit-map.ts'
import type { Leadership } from './leadership.ts'
import type { Flight } from './proposal-flight.ts'

export interface CommitAcksDeps {
  /** By index: what is proposed and not applied. */
  readonly flights: Pick<TransitMap<number, Flight>, 'get' | 'first'>
  readonly leadership: Pick<Leadership, 'isReady' | 'term'>
}

/** What is applied in one turn: less than a batch of the state machine, and all of it in the tail cache. */
const IN_FLIGHT_MOST_BYTES = 512 * 1024

export class CommitAcks {
  readonly #deps: CommitAcksDeps
  /** Flights below were looked at. */
  #next = 0

  constructor(deps: CommitAcksDeps) {
    this.#deps = deps
  }

  /**
   * Calls `answer` for every flight that the commit of `index` decides. `flightBytes`: of all of them together. False: somebody
   * waits until it is applied.
   */
  look(index: number, flightBytes: number, answer: (flight: Flight) => void): boolean {
    const { flights, leadership } = this.#deps
    // What a leader that is ready proposed in its term is what its log holds: nobody else has written there since.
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

  /** Indexes may be given again. */
  roleChanged(): void {
    this.#next = 0
  }
}
