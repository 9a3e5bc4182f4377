/** What a proposal is on its way: the draft that the log encodes, and who waits for its fate. */
import { assert } from '../../lib/assert.ts'
import type { MessagesDraft } from '../../message/batch-draft.ts'
import type { EntryDraft } from '../../message/entry-frame.ts'
import type { EntryId } from '../../raft/protocol/types.ts'
import type { Appended } from '../../store/commitlog/commit-log.ts'
import type { AckWhen, Command, Stored } from '../common/ports.ts'

/** What `Replica.propose` gets: the adapter to the log fills `placed` when it encodes the entry. */
export interface Draft {
  readonly entry: EntryDraft
  placed: Appended | undefined
}

export type Done = (error: Error | undefined, stored: readonly Stored[] | undefined, result: unknown) => void

export interface Item {
  /** None once they are encoded in an entry: there are many, and they would wait for its fate. */
  drafts: readonly MessagesDraft[]
  /** How many records it has. */
  readonly records: number
  readonly command: Command | undefined
  readonly bytes: number
  readonly queuedMs: number
  /** Not decided by then, it is answered as undecided; not proposed by then, it is refused. */
  readonly deadlineMs: number
  readonly when: AckWhen
  /** Undefined once answered. */
  done: Done | undefined
}

export interface Flight {
  readonly index: number
  readonly term: number
  readonly items: readonly Item[]
  /** Of each record. */
  readonly queueOffsets: readonly number[]
  readonly placed: Appended
  readonly bytes: number
  readonly proposedMs: number
  /** Whether it stopped keeping others waiting. */
  isDrained: boolean
  /** Of its items, what was acknowledged before the commit. */
  earlyBytes: number
}

/** The drafts of all, in one list. By hand: `flatMap` defines each as a property, and takes 70 to 110 ns for it. */
export function draftsOf(items: readonly Item[]): readonly MessagesDraft[] {
  const [first] = items
  if (items.length === 1 && first !== undefined) return first.drafts
  const all: MessagesDraft[] = []
  for (const { drafts } of items) for (const draft of drafts) all.push(draft)
  return all
}

export function flightOf(
  { index, term }: EntryId,
  {
    items,
    queueOffsets,
    placed,
    bytes,
    proposedMs,
  }: Pick<Flight, 'items' | 'queueOffsets' | 'placed' | 'bytes' | 'proposedMs'>,
): Flight {
  // Not spread: each property behind that would be a call into the runtime.
  return { index, term, items, queueOffsets, placed, bytes, proposedMs, isDrained: false, earlyBytes: 0 }
}

/** What the senders of records `from` to `to` (not included) of the entry are told. */
export function storedOf(flight: Flight, from: number, to: number): Stored[] {
  const stored: Stored[] = []
  for (let at = from; at < to; at++) {
    const queueOffset = flight.queueOffsets[at]
    const offset = flight.placed.offsets[at]
    assert(queueOffset !== undefined && offset !== undefined, 'every record of an entry was placed')
    stored.push({ queueOffset, offset, storeTimestampMs: flight.placed.timestampMs, index: flight.index })
  }
  return stored
}
