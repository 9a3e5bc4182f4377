/**
 * Lets a `BufferBudget` span threads. Each thread writes its use into a row of shared memory, and reads those of the
 * others. A value may be a moment old, which is exact enough for a budget, so there are no locks.
 */
import { crc32 } from 'node:zlib'
import { assert } from '../../lib/assert.ts'
import type { Clock } from '../../lib/clock.ts'
import type { OtherThreads } from '../buffer-budget.ts'

/** The budgets of `Listeners` that have connections on I/O threads. Those of ports are named after their protocol. */
const BUDGETS = ['all', 'unauthenticated', 'remoting', 'gRPC']
/** The columns of a row. Owners share the remaining ones, by a hash of their names. */
const BYTES_MAX = 0
const BYTES = 1
const RESERVED_BYTES = 2
const FIRST_OWNER = 3
const COLUMNS = 1_024
/** The `Listeners` of one thread: for a node's client port, and for its proxy ports. Each has rows of its own. */
const LAYERS = 2
const ROW_BYTES = COLUMNS * Float64Array.BYTES_PER_ELEMENT
const LAYER_BYTES = BUDGETS.length * ROW_BYTES
const THREAD_BYTES = LAYERS * LAYER_BYTES

const columnOf = (owner: string): number => FIRST_OWNER + (crc32(owner) % (COLUMNS - FIRST_OWNER))

/** The main thread has the number 0. */
export const ledgerMemory = (ioThreads: number): SharedArrayBuffer =>
  new SharedArrayBuffer((ioThreads + 1) * THREAD_BYTES)

/** For a thread that has ended. */
export function clearLedger(memory: SharedArrayBuffer, thread: number): void {
  new Uint8Array(memory, thread * THREAD_BYTES, THREAD_BYTES).fill(0)
}

/** For `Listeners.shareBudgets`. */
export const budgetLedger =
  (memory: SharedArrayBuffer, thread: number, clock: Pick<Clock, 'after'>, layer = 0) =>
  (name: string): OtherThreads | undefined => {
    if (!BUDGETS.includes(name)) return undefined
    assert(layer < LAYERS, 'a thread has too many listener layers')
    const rowOf = (at: number): Float64Array =>
      new Float64Array(memory, at * LAYER_BYTES + BUDGETS.indexOf(name) * ROW_BYTES, COLUMNS)
    const ownAt = thread * LAYERS + layer
    const own = rowOf(ownAt)
    const others = Array.from({ length: memory.byteLength / LAYER_BYTES }, (_, at) => rowOf(at)).toSpliced(ownAt, 1)
    const sum = (column: number): number => others.reduce((bytes, row) => bytes + (row[column] ?? 0), 0)
    const max = (column: number): number => others.reduce((bytes, row) => Math.max(bytes, row[column] ?? 0), 0)
    const total = (column: number): number => sum(column) + (own[column] ?? 0)
    return {
      clock,
      bytesMax: () => max(BYTES_MAX),
      bytes: () => sum(BYTES),
      reservedBytes: () => sum(RESERVED_BYTES),
      bytesOf: (owner) => sum(columnOf(owner)),
      mostBytesOf: (owner) => max(columnOf(owner)),
      isHeaviest(owner) {
        const bytes = total(columnOf(owner))
        for (let column = FIRST_OWNER; column < COLUMNS; column++) if (total(column) > bytes) return false
        return true
      },
      publish(bytesMax, reservedBytes) {
        own[BYTES_MAX] = bytesMax
        own[RESERVED_BYTES] = reservedBytes
      },
      add(owner, bytes) {
        for (const column of [BYTES, columnOf(owner)]) own[column] = (own[column] ?? 0) + bytes
      },
    }
  }
