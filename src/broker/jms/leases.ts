/**
 * Tracks on the leader which leases are alive. A lease is replicated but its renewals are not, so a new leader starts
 * every lease afresh, as for queue locks.
 */
import type { Clock } from '../../lib/clock.ts'
import { brokerError } from '../common/errors.ts'
import type { Command, Proposals } from '../common/ports.ts'
import { Claims, whileClaimed } from '../replication/claims.ts'
import type { Leadership } from '../replication/leadership.ts'
import { destinationCommand, type DestinationsTable, type ConnectionLease } from './destinations-table.ts'

export interface LeasesDeps {
  readonly table: DestinationsTable
  readonly proposals: Pick<Proposals, 'command'>
  readonly leadership: Pick<Leadership, 'term'>
  readonly clock: Clock
}

interface Liveness {
  readonly term: number
  renewedMs: number
  /** The time in which this leader was running and saw no renewal. */
  silentMs: number
}

export class Leases {
  readonly #deps: LeasesDeps
  readonly #liveness = new WeakMap<ConnectionLease, Liveness>()
  /** Leases and consumers whose closing has been proposed. Nothing may commit for them afterwards. */
  readonly #closing: Claims<string>

  constructor(deps: LeasesDeps) {
    this.#deps = deps
    this.#closing = new Claims(deps.leadership)
  }

  renew(lease: ConnectionLease): void {
    Object.assign(this.#livenessOf(lease), { renewedMs: this.#deps.clock.monotonicMs(), silentMs: 0 })
  }

  /** Whether the lease's client has shown to be alive within the last `periodMs`. */
  wasRenewedWithin(id: string, periodMs: number): boolean {
    const lease = this.#deps.table.leases.get(id)
    return lease !== undefined && this.#deps.clock.monotonicMs() - this.#livenessOf(lease).renewedMs < periodMs
  }

  isClosing(id: string): boolean {
    return this.#closing.has(id)
  }

  closeLease(id: string): Promise<void> {
    return this.#close(id, destinationCommand('closeLease', { id }))
  }

  closeConsumer(id: string): Promise<void> {
    return this.#close(id, destinationCommand('closeConsumer', { id, outcome: 'release' }))
  }

  /** Adds `elapsedMs` to the silence of every lease, and returns those that have now expired. */
  age(elapsedMs: number): ConnectionLease[] {
    return [...this.#deps.table.leases.values()].filter(
      (lease) => (this.#livenessOf(lease).silentMs += elapsedMs) > lease.durationMs && !this.isClosing(lease.id),
    )
  }

  async #close(id: string, command: Command): Promise<void> {
    if (this.isClosing(id)) throw brokerError('BROKER_BUSY', 'an earlier request to close it is still in flight')
    await whileClaimed(this.#closing, [id], () => this.#deps.proposals.command(command))
  }

  #livenessOf(lease: ConnectionLease): Liveness {
    const { term } = this.#deps.leadership
    let liveness = this.#liveness.get(lease)
    if (liveness?.term !== term) this.#liveness.set(lease, (liveness = { term, renewedMs: -Infinity, silentMs: 0 }))
    return liveness
  }
}
