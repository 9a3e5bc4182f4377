/**
 * Early acknowledgements, which are sent before a quorum has the entry. They apply to all sends except half messages
 * under async replication. Only the group's mode selects them, never a client.
 *
 * An entry is acknowledged early once it is stable on the leader, provided that acknowledged uncommitted bytes stay
 * within `maxUnreplicatedBytes` and the oldest uncommitted entry is within `maxUnreplicatedMs`. Other entries wait for
 * the commit. So do the entries that follow an uncommitted switch to sync replication: the next leader might have the
 * switch but not those entries, conclude that nothing was acknowledged early, and declare no loss.
 */
import type { Clock } from '../../../lib/clock.ts'
import type { TransitMap } from '../../../lib/transit-map.ts'
import { selectsSyncReplication } from '../metadata/group-mode.ts'
import type { Leadership } from './leadership.ts'
import type { InFlightEntry, ProposalItem } from './proposal-flight.ts'

export interface EarlyAcksDeps {
  /** The entries that a quorum does not hold yet, in index order. */
  readonly flights: Pick<TransitMap<number, InFlightEntry>, 'get' | 'first'>
  readonly leadership: Leadership
  readonly replication: () => 'sync' | 'async'
  /**
   * Whether this node has durably recorded that it acknowledges early in this term (`early-ack-file.ts`), and holds
   * its `EarlyLease`. If not, the call requests both.
   */
  readonly mayBegin: (term: number) => boolean
  readonly clock: Clock
  readonly bounds: { readonly maxUnreplicatedBytes: number; readonly maxUnreplicatedMs: number }
}

export class EarlyAcks {
  readonly #deps: EarlyAcksDeps
  /** Bytes acknowledged early whose commit is still pending. */
  #bytes = 0
  /** The first index not yet examined. */
  #next = 0

  constructor(deps: EarlyAcksDeps) {
    this.#deps = deps
  }

  /** Bytes of records acknowledged but not known to be committed: the most that a failover could lose right now. */
  get bytes(): number {
    return this.#bytes
  }

  /** Calls `acknowledge` for each item that qualifies now. `from` is the position of its first record in the entry. */
  advance(stableIndex: number, acknowledge: (flight: InFlightEntry, item: ProposalItem, from: number) => void): void {
    const { flights, leadership, replication, mayBegin, clock, bounds } = this.#deps
    if (replication() !== 'async') return
    // On a deposed leader, these indexes may by now hold another leader's entries.
    if (!leadership.isReady) return
    const first = flights.first()
    if (first === undefined) return
    const [firstIndex, oldest] = first
    if (clock.monotonicMs() - oldest.proposedMs > bounds.maxUnreplicatedMs) return
    for (let index = Math.max(this.#next, firstIndex); index <= stableIndex; index++) {
      const flight = flights.get(index)
      // Nothing after a pending switch to sync replication is acknowledged early. Once the switch has been applied or
      // has failed, the resulting replication mode decides about the later entries.
      if (selectsSyncReplication(flight?.items[0]?.command)) return
      // Commands wait for their commit in every mode.
      if (flight?.term === leadership.term && flight.items[0]?.command === undefined) {
        let from = 0
        for (const item of flight.items) {
          if (item.done !== undefined && item.when === 'byMode') {
            if (this.#bytes + item.bytes > bounds.maxUnreplicatedBytes || !mayBegin(leadership.term)) return
            this.#bytes += item.bytes
            flight.earlyBytes += item.bytes
            acknowledge(flight, item, from)
          }
          from += item.records
        }
      }
      this.#next = index + 1
    }
  }

  /** Called when a quorum holds an in-flight entry, or its outcome is known. */
  resolved(flight: InFlightEntry): void {
    this.#bytes -= flight.earlyBytes
    flight.earlyBytes = 0
  }

  /** Indexes may be reused after a role change. */
  roleChanged(): void {
    this.#next = 0
  }
}
