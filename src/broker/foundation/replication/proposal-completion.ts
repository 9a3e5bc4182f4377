/**
 * Tracks the entries that this node has proposed, by index, and completes each of their requests exactly once.
 * `proposals.ts` lists the outcomes.
 */
import { assert } from '../../../lib/assert.ts'
import { Histogram } from '../../../lib/histogram.ts'
import { TransitMap } from '../../../lib/transit-map.ts'
import type { EntryId } from '../../../raft/protocol/types.ts'
import { EarlyAcks, type EarlyAcksDeps } from './early-acks.ts'
import { type InFlightEntry, type ProposalItem, storedOf, failItem } from './proposal-flight.ts'
import { notLeader, outcomeUnknown } from './proposal-outcomes.ts'
import { CommitAcks } from './commit-acks.ts'

export interface ProposalCompletionDeps extends Omit<EarlyAcksDeps, 'flights' | 'bounds'> {
  readonly options: EarlyAcksDeps['bounds']
}

/** Each is called once for every entry. */
interface CompletionListener {
  /** The entry is no longer in flight: it was applied, or will never be applied from this proposal. */
  resolved(flight: InFlightEntry): void
  /** The entry is acknowledged or resolved. */
  drained(flight: InFlightEntry): void
}

const DISK_FULL = 'disk full after the request entered the log; it may take effect when space is freed'

export class ProposalCompletion {
  /** From proposing an entry to its commit. */
  readonly commitLatency = new Histogram()
  readonly #deps: ProposalCompletionDeps
  readonly #listener: CompletionListener
  readonly #flights = new TransitMap<number, InFlightEntry>()
  readonly #early: EarlyAcks
  readonly #atCommit: CommitAcks
  #flightBytes = 0
  #stableIndex = 0

  constructor(deps: ProposalCompletionDeps, listener: CompletionListener) {
    this.#deps = deps
    this.#listener = listener
    this.#early = new EarlyAcks({ ...deps, flights: this.#flights, bounds: deps.options })
    this.#atCommit = new CommitAcks({ ...deps, flights: this.#flights })
  }

  /** The size of the entries in flight. */
  get bytes(): number {
    return this.#flightBytes
  }

  /** See `EarlyAcks.bytes`. */
  get unreplicatedBytes(): number {
    return this.#early.bytes
  }

  get oldest(): InFlightEntry | undefined {
    return this.#flights.first()?.[1]
  }

  add(flight: InFlightEntry): void {
    assert(!this.#flights.has(flight.index), 'index is already in flight')
    this.#flights.set(flight.index, flight)
    this.#flightBytes += flight.bytes
  }

  /** See `LocalProposals.committed`. */
  committed(index: number): boolean {
    return this.#atCommit.onProgress(index, this.#flightBytes, (flight) => this.#acknowledge(flight, undefined))
  }

  /** See `LocalProposals.applied`. */
  applied(id: EntryId, result: unknown): void {
    const flight = this.#flights.get(id.index)
    if (flight === undefined) return
    this.#resolve(id.index, flight)
    if (flight.term === id.term) this.#acknowledge(flight, result)
    else for (const item of flight.items) failItem(item, notLeader('the entry was overwritten by another leader'))
  }

  /** See `LocalProposals.stable`. */
  stable(index: number): void {
    this.#stableIndex = index
    this.#acknowledgeEarly()
  }

  /** See `LocalProposals.skippedTo`. */
  skippedTo(index: number): void {
    for (const [at, flight] of this.#flights) {
      if (at > index) continue
      this.#resolve(at, flight)
      for (const item of flight.items) failItem(item, outcomeUnknown('a snapshot replaced the log on this node'))
    }
  }

  /** Fails the requests that cannot complete after a change of leadership. */
  failStranded(): void {
    if (this.#deps.leadership.isReady) this.#failOlderTerms(this.#deps.leadership.term)
    if (this.#deps.leadership.isReadOnly) this.#failSendsInFlight()
  }

  roleChanged(): void {
    this.#early.roleChanged()
    this.#atCommit.roleChanged()
  }

  /** Fails the requests whose deadline has passed. They may still be stored. */
  expire(nowMs: number): void {
    const reason = this.#deps.leadership.isReadOnly ? DISK_FULL : 'timed out waiting for a quorum'
    for (const [, flight] of this.#flights) {
      if ((flight.items[0]?.deadlineMs ?? Infinity) > nowMs) break
      // Keep the entry itself, because its bytes remain in the log until it is resolved.
      for (const item of flight.items) {
        if (item.deadlineMs <= nowMs) failItem(item, outcomeUnknown(reason))
      }
    }
    this.#acknowledgeEarly()
  }

  close(): void {
    for (const [index, flight] of this.#flights) {
      this.#resolve(index, flight)
      for (const item of flight.items) failItem(item, outcomeUnknown('this node is shutting down'))
    }
  }

  /**
   * Fails in-flight entries from older terms. A ready leader has applied everything before its own term, so any that
   * remain were truncated by another leader. They would otherwise count against the backlog forever.
   */
  #failOlderTerms(term: number): void {
    for (const [index, flight] of this.#flights) {
      if (flight.term === term) continue
      this.#resolve(index, flight)
      for (const item of flight.items) failItem(item, outcomeUnknown('the entry was truncated by another leader'))
    }
  }

  /**
   * Called when no quorum has disk space. Fails the sends in flight with an unknown outcome now, rather than at their
   * deadline. Their entries stay in the log and are written once there is space.
   */
  #failSendsInFlight(): void {
    for (const [, { items }] of this.#flights) {
      for (const item of items) if (item.command === undefined) failItem(item, outcomeUnknown(DISK_FULL))
    }
  }

  #acknowledge(flight: InFlightEntry, result: unknown): void {
    if (!flight.isCommitted) this.commitLatency.record(this.#deps.clock.monotonicMs() - flight.proposedMs)
    flight.isCommitted = true
    this.#drain(flight)
    let from = 0
    for (const item of flight.items) {
      this.#acknowledgeItem(flight, item, from, result)
      from += item.records
    }
  }

  #acknowledgeItem(flight: InFlightEntry, item: ProposalItem, from: number, result: unknown): void {
    const { done } = item
    if (done === undefined) return
    item.done = undefined
    done(undefined, storedOf(flight, from, from + item.records), result)
  }

  #acknowledgeEarly(): void {
    this.#early.advance(this.#stableIndex, (flight, item, from) => {
      this.#acknowledgeItem(flight, item, from, undefined)
      if (flight.earlyBytes === flight.bytes) this.#drain(flight)
    })
  }

  #resolve(index: number, flight: InFlightEntry): void {
    this.#flights.take(index)
    this.#flightBytes -= flight.bytes
    this.#early.resolved(flight)
    assert(this.#flights.size > 0 || this.#flightBytes === 0, 'no bytes may be in flight without an entry')
    this.#listener.resolved(flight)
    this.#drain(flight)
  }

  #drain(flight: InFlightEntry): void {
    if (flight.isDrained) return
    flight.isDrained = true
    this.#listener.drained(flight)
  }
}
