/** Tracks on the leader which leases are alive. A lease is replicated, but its renewals are not. */
import type { Foundation } from '../../foundation/foundation.ts'
import { LeaseWatcher, type LeaseWatcherDeps } from '../../foundation/leases/lease-watcher.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import type { Command } from '../../foundation/common/ports.ts'
import { Claims, whileClaimed } from '../../foundation/replication/claims.ts'
import type { InTerm } from '../../foundation/tasks/terms.ts'
import { type ConnectionLease, destinationCommands, type DestinationsTable } from './destinations-table.ts'

export interface LeasesDeps extends Foundation, LeaseWatcherDeps {
  readonly table: DestinationsTable
  /** Whether leases are being copied to this group. Their connections cannot renew them here yet. */
  readonly isReceiving: () => boolean
  /** Called four times per second, with the ids of the leases that have expired. */
  readonly checked: (expired: readonly string[]) => void
}

const CHECK_PERIOD_MS = 250

export class Leases {
  readonly #deps: InTerm<LeasesDeps>
  readonly #liveness: LeaseWatcher<ConnectionLease>
  /**
   * The monotonic time of each lease's last renewal at this leader. Unlike `#liveness`, it does not count an election
   * as a renewal.
   */
  readonly #renewedMs = new WeakMap<ConnectionLease, number>()
  /** Leases and consumers whose closing has been proposed. Nothing may commit for them afterwards. */
  readonly #closing: Claims<string>

  constructor(deps: InTerm<LeasesDeps>) {
    this.#deps = deps
    this.#closing = new Claims(deps.leadership)
    this.#liveness = new LeaseWatcher(deps, {
      name: 'jmsConnection',
      idOf: ({ id }) => id,
      periodMs: CHECK_PERIOD_MS,
      peers: () =>
        deps.isReceiving()
          ? [...deps.table.leases.values()].filter(({ isCopy }) => isCopy !== true)
          : deps.table.leases.values(),
      timeoutMs: ({ id, durationMs }) => (this.isClosing(id) ? Infinity : durationMs),
      checked: (expired) => deps.checked(expired.map(({ id }) => id)),
    })
    deps.term.onEnd(() => this.#liveness.stop())
  }

  /** Starts the checks, unless they are running. */
  start(): void {
    this.#liveness.start()
  }

  /** Rejects like `Proposals.command`. */
  async renew(lease: ConnectionLease): Promise<void> {
    this.#renewedMs.set(lease, this.#deps.clock.monotonicMs())
    await this.#liveness.renew(lease)
  }

  /** Whether the lease's client has shown to be alive within the last `periodMs`. */
  wasRenewedWithin(id: string, periodMs: number): boolean {
    const lease = this.#deps.table.leases.get(id)
    return lease !== undefined && this.#deps.clock.monotonicMs() - (this.#renewedMs.get(lease) ?? -Infinity) < periodMs
  }

  isClosing(id: string): boolean {
    return this.#closing.has(id)
  }

  closeLease(id: string): Promise<void> {
    return this.#close(id, destinationCommands.closeLease({ id }))
  }

  closeConsumer(id: string): Promise<void> {
    return this.#close(id, destinationCommands.closeConsumer({ id, outcome: 'release' }))
  }

  async #close(id: string, command: Command): Promise<void> {
    if (this.isClosing(id)) throw brokerError('BROKER_BUSY', 'an earlier request to close it is still in flight')
    await whileClaimed(this.#closing, [id], () => this.#deps.proposals.command(command))
  }
}
