/**
 * Rows that hold several timers each (feature level 5). Writing and deleting a row costs more than storing and
 * delivering a message, and the timers of a busy group are close in due time and in the log.
 *
 *     b<due>       →  the timers that are due in the 4 ms from that time
 *     p<offset>    →  the timers whose records start in the 16 KiB from that offset
 *
 * A value is `packTimers`, in any order, and the CRC-32 of the row. A timer is either in both of its buckets, or has
 * its own rows (`timer-rows.ts`). It has those if its `b` bucket was full, so that no query reads many timers to find
 * one.
 */
import { crc32 } from 'node:zlib'
import { corruption, type Database, type DatabaseChange } from './database.ts'
import { hex, packTimers, type PendingTimer, rowsAdded, rowsRemoved, unpackTimers } from './timer-rows.ts'

const BUCKET_MS = 4
const BUCKET_LOG_BYTES = 16_384
/** Buckets are small, because a change of one timer rewrites them. */
const DUE_TIMERS_MAX = 128
const CHECKSUM_BYTES = 4

const dueStartOf = ({ dueMs }: Pick<PendingTimer, 'dueMs'>): number =>
  Math.max(0, Math.floor(dueMs / BUCKET_MS) * BUCKET_MS)
const offsetStartOf = ({ offset }: Pick<PendingTimer, 'offset'>): number => offset - (offset % BUCKET_LOG_BYTES)

export interface KeyRange {
  readonly gte: string
  readonly lt: string
}

const rangeOf = (order: string, first: number, last: number): KeyRange => ({
  gte: order + (first === Infinity ? 'g' : hex(first)),
  lt: order + (last === Infinity ? 'g' : hex(last + 1)),
})

/** The buckets that may hold a timer that is due from `firstMs` to `lastMs`. */
export const dueBuckets = (firstMs: number, lastMs: number): KeyRange =>
  rangeOf('b', dueStartOf({ dueMs: firstMs }), Math.max(0, lastMs))

/** The buckets that may hold a timer with an offset from `first` to `last`. */
export const offsetBuckets = (first: number, last: number): KeyRange =>
  rangeOf('p', first === Infinity ? first : offsetStartOf({ offset: first }), last)

function timersIfIntact(key: string, value: Buffer): PendingTimer[] | undefined {
  const packed = value.subarray(0, -CHECKSUM_BYTES)
  const isIntact = packed.length > 0 && value.readUInt32BE(packed.length) === crc32(packed, crc32(key))
  return isIntact ? [...unpackTimers(packed)] : undefined
}

/** Throws `LEVEL_CORRUPTION`. */
export function timersOfBucket(key: string, value: Buffer): PendingTimer[] {
  const timers = timersIfIntact(key, value)
  if (timers === undefined) throw corruption(`row ${key} does not match its checksum`)
  return timers
}

function rowOf(key: string, timers: readonly PendingTimer[]): DatabaseChange {
  if (timers.length === 0) return { type: 'del', key }
  const packed = packTimers(timers)
  const value = Buffer.concat([packed], packed.length + CHECKSUM_BYTES)
  value.writeUInt32BE(crc32(packed, crc32(key)), packed.length)
  return { type: 'put', key, value }
}

/** Returns the new content of a bucket, given the stored one and the timers that belong in it. */
type Edit = (stored: readonly PendingTimer[], timers: readonly PendingTimer[]) => readonly PendingTimer[]

/** Appends the resulting rows to `changes`. Each `edit` must only add or only remove. */
async function editBuckets(
  database: Database,
  order: 'b' | 'p',
  timers: readonly PendingTimer[],
  changes: DatabaseChange[],
  edit: Edit,
): Promise<void> {
  const startOf = order === 'b' ? dueStartOf : offsetStartOf
  const byStart = new Map<number, PendingTimer[]>()
  for (const timer of timers) {
    const start = startOf(timer)
    byStart.getOrInsertComputed(start, () => []).push(timer)
  }
  const buckets = Array.from(byStart, ([start, group]) => ({ key: order + hex(start), group }))
  const keys = buckets.map(({ key }) => key)
  const values = await (database.getToRewrite?.(keys) ?? Promise.all(keys.map((key) => database.get(key))))
  for (const [at, { key, group }] of buckets.entries()) {
    const value = values[at]
    // Only `get` reports the damage to the database, which makes the next start rebuild the index.
    const stored =
      value === undefined ? [] : (timersIfIntact(key, value) ?? timersOfBucket(key, (await database.get(key)) ?? value))
    const edited = edit(stored, group)
    if (edited.length !== stored.length) changes.push(rowOf(key, edited))
  }
}

/** The batch that stores `timers`, none of which may be stored yet. */
export async function bucketsAdded(database: Database, timers: readonly PendingTimer[]): Promise<DatabaseChange[]> {
  const changes: DatabaseChange[] = []
  const inBuckets: PendingTimer[] = []
  await editBuckets(database, 'b', timers, changes, (stored, group) => {
    const fitting = group.slice(0, Math.max(0, DUE_TIMERS_MAX - stored.length))
    inBuckets.push(...fitting)
    for (const timer of group.slice(fitting.length)) changes.push(...rowsAdded(timer))
    return [...stored, ...fitting]
  })
  await editBuckets(database, 'p', inBuckets, changes, (stored, group) => [...stored, ...group])
  return changes
}

/** The batch that deletes `timers`, in whichever form they are stored. */
export async function timersRemoved(database: Database, timers: readonly PendingTimer[]): Promise<DatabaseChange[]> {
  const changes: DatabaseChange[] = []
  const offsets = new Set(timers.map(({ offset }) => offset))
  const without = (stored: readonly PendingTimer[]): PendingTimer[] =>
    stored.filter(({ offset }) => !offsets.has(offset))
  const inBuckets = new Map<number, PendingTimer>()
  await editBuckets(database, 'b', timers, changes, (stored) => {
    for (const timer of stored) if (offsets.has(timer.offset)) inBuckets.set(timer.offset, timer)
    return without(stored)
  })
  await editBuckets(database, 'p', [...inBuckets.values()], changes, without)
  for (const timer of timers) if (!inBuckets.has(timer.offset)) changes.push(...rowsRemoved(timer))
  return changes
}
