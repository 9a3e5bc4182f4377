/**
 * Renews the ordered pops and lite keys of push consumers, which cannot do so themselves. Such a pop names its
 * `PopRecipient`, and gateways report the recipients that are connected to them. A consumer thus keeps its messages
 * through any gateway, even one that has never seen them. Silence releases nothing: the invisible time just runs out.
 */
import { rethrowBug } from '../../foundation/leases/lease-watcher.ts'
import type { RequestOf } from '../../foundation/api/operation.ts'
import type { Flight } from './flight.ts'
import type { popOperations } from './operations.ts'

/** What recipients block: the queues of ordered pops, or lite topics. */
export interface Holds<Row> {
  /** The rows whose recipient currently has this id. */
  readonly heldBy: (id: string) => Iterable<Row>
  readonly flightOf: (row: Row) => Flight | undefined
  /** Records that the response `id` has arrived. */
  readonly confirm: (id: string) => Promise<unknown>
  readonly renew: (row: Row, invisibleMs: number) => Promise<unknown>
}

type Report = RequestOf<typeof popOperations.keepOrderedPops>

/** Handles a gateway's report. Rejects like `Proposals.command` if a response could not be confirmed. */
export type Keeper = (report: Report) => Promise<unknown>

/**
 * How often per invisible time a message is renewed. A consumer can thus be without a gateway for five sixths of that
 * time, and one that finishes within the first sixth causes no renewal.
 */
export const RENEWALS_PER_INVISIBLE_TIME = 6
const ROWS_AT_A_TIME = 128

export const isRenewalDue = ({ remainingMs }: Flight, invisibleMs: number): boolean =>
  remainingMs <= invisibleMs - invisibleMs / RENEWALS_PER_INVISIBLE_TIME

export function keeperOf<Row>(holds: Holds<Row>): Keeper {
  async function renew(alive: readonly string[], { invisibleMs, maxAgeMs }: NonNullable<Report['renewal']>) {
    const renewing: Promise<unknown>[] = []
    for (const id of alive) {
      for (const row of holds.heldBy(id)) {
        const flight = holds.flightOf(row)
        if (flight?.holder === undefined || !isRenewalDue(flight, invisibleMs)) continue
        if (flight.invisibility.ageMs < maxAgeMs) renewing.push(holds.renew(row, invisibleMs))
        if (renewing.length === ROWS_AT_A_TIME) await Promise.all(renewing.splice(0))
      }
    }
    await Promise.all(renewing)
  }

  return ({ alive, received, renewal }) => {
    // The next report repeats a renewal that fails.
    if (renewal !== undefined) renew(alive, renewal).catch(rethrowBug)
    return Promise.all(received.map(holds.confirm))
  }
}
