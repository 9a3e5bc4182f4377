/** Data structures for in-flight proposals: the draft that the log encodes and the callers waiting for its outcome. */
import { assert } from '../../../lib/assert.ts'
import type { MessagesDraft } from '../../../message/batch-draft.ts'
import type { EntryDraft } from '../../../message/entry-frame.ts'
import { SENDS_TABLE } from '../../../message/send-id.ts'
import type { EntryId } from '../../../raft/protocol/types.ts'
import type { Appended } from '../../../store/index.ts'
import { defineCommands, listCommand } from '../common/commands.ts'
import type { AckWhen, Command, SendReceipt, Stored } from '../common/ports.ts'
import type { Reservation } from '../limits/row-owners.ts'
import type { FairShares } from '../../../lib/fair-shares.ts'

/** The argument of `Replica.propose`. The log adapter sets `placed` when it encodes the entry. */
export interface Draft {
  readonly entry: EntryDraft
  placed: Appended | undefined
}

export type Done = (error: Error | undefined, stored: readonly Stored[] | undefined, result: unknown) => void

export interface ProposalItem {
  readonly owner: string
  /** Increases with each arrival. */
  readonly order: number
  /** Cleared once encoded, so that the drafts are not retained while the entry is in flight. */
  drafts: readonly MessagesDraft[]
  /** The number of records. */
  readonly records: number
  readonly command: Command | undefined
  readonly receipt: SendReceipt | undefined
  readonly reservation: Reservation | undefined
  readonly bytes: number
  readonly queuedMs: number
  /**
   * Whether the item is appended even when the log has no capacity: it is a small request behind a large one
   * (`LogBacklog.isExempt`), or its owner uses little of a shared log.
   */
  readonly isExempt: boolean
  /** At this time a queued item is rejected, and a proposed one fails with `BROKER_OUTCOME_UNKNOWN`. */
  readonly deadlineMs: number
  readonly when: AckWhen
  /** Undefined once called. */
  done: Done | undefined
}

export interface InFlightEntry {
  readonly index: number
  readonly term: number
  readonly items: readonly ProposalItem[]
  /** One per record. */
  readonly queueOffsets: readonly number[]
  readonly placed: Appended
  readonly bytes: number
  /** The unacknowledged bytes in the log when it was appended, including its own. */
  readonly depthBytes: number
  readonly proposedMs: number
  /** Whether the entry has been removed from the backlog. */
  isDrained: boolean
  /** Whether a quorum has stored it as the flush mode requires. */
  isHeld: boolean
  /** Whether its sends were acknowledged ahead of its fsync, so that it no longer counts as in flight. */
  isUnflushed: boolean
  /** Bytes of its items that were acknowledged before a quorum had them. */
  earlyBytes: number
}

/** Concatenates the items' drafts. Uses a loop because `flatMap` costs 70 to 110 ns per element. */
export function draftsOf(items: readonly ProposalItem[]): readonly MessagesDraft[] {
  const [first] = items
  if (items.length === 1 && first !== undefined) return first.drafts
  const all: MessagesDraft[] = []
  for (const { drafts } of items) for (const draft of drafts) all.push(draft)
  return all
}

/** `first` is the position in the entry of a request's first message. */
export type PlacedReceipt<Receipt> = readonly [first: number, receipt: Receipt, owner?: string]

/**
 * The check is shallow: it runs for every send, on bytes that the leader encoded and that passed the frame checksum.
 */
export const storedReceipts = <Receipt>() =>
  listCommand((arg): arg is PlacedReceipt<Receipt> => Array.isArray(arg) && Array.isArray(arg[1])).from(
    (receipts: readonly PlacedReceipt<Receipt>[]) => receipts,
  )

const { stored } = defineCommands(SENDS_TABLE, { stored: storedReceipts<unknown>() })

/**
 * The command that records the items' receipts, if they have any. Unlike other commands, it delays no acknowledgement.
 */
export function receiptsCommand(items: readonly ProposalItem[]): Command | undefined {
  const args: PlacedReceipt<unknown>[] = []
  let record = 0
  for (const { receipt, records } of items) {
    if (receipt !== undefined) {
      args.push(receipt.owner === undefined ? [record, receipt.value] : [record, receipt.value, receipt.owner])
    }
    record += records
  }
  return args.length === 0 ? undefined : stored(args)
}

export function inFlightEntry(
  { index, term }: EntryId,
  {
    items,
    queueOffsets,
    placed,
    bytes,
    depthBytes,
    proposedMs,
  }: Pick<InFlightEntry, 'items' | 'queueOffsets' | 'placed' | 'bytes' | 'depthBytes' | 'proposedMs'>,
): InFlightEntry {
  // Avoid spread syntax: each property after a spread is a slow call into the V8 runtime.
  return {
    index,
    term,
    items,
    queueOffsets,
    placed,
    bytes,
    depthBytes,
    proposedMs,
    isDrained: false,
    isHeld: false,
    isUnflushed: false,
    earlyBytes: 0,
  }
}

/** The send results for the entry's records in the range [`from`, `to`). */
export function storedOf(flight: InFlightEntry, from: number, to: number): Stored[] {
  const stored: Stored[] = []
  for (let at = from; at < to; at++) {
    const queueOffset = flight.queueOffsets[at]
    const offset = flight.placed.offsets[at]
    assert(queueOffset !== undefined && offset !== undefined, 'every record of an entry must have an offset')
    stored.push({ queueOffset, offset, storeTimestampMs: flight.placed.timestampMs, index: flight.index })
  }
  return stored
}

/** Adds the bytes of `items` to their owners' shares, or subtracts them. The items of an owner are adjacent. */
export function charge(shares: FairShares, items: readonly ProposalItem[], sign: 1 | -1): void {
  let bytes = 0
  for (const [at, item] of items.entries()) {
    bytes += item.bytes
    if (items[at + 1]?.owner === item.owner) continue
    shares.add(item.owner, sign * bytes)
    bytes = 0
  }
}

/** Completes an item with an error, unless it has completed. */
export function failItem(item: ProposalItem, error: Error): void {
  const done = item.done
  if (done === undefined) return
  item.done = undefined
  done(error, undefined, undefined)
}
