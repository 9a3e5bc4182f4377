/**
 * Where the consumers of deleted queues may still be (`stale-positions.ts`). The end of a queue is not in the tables, so the entry that
 * deletes a topic cannot add these rows. The leader does, right afterwards.
 */
import { assert } from '../../../lib/assert.ts'
import { arrayOf, isCount, isString, tupleOf } from '../../../lib/guards.ts'
import type { TableDeps } from '../../foundation/api/feature.ts'
import { command, commandHandlers, defineCommands } from '../../foundation/common/commands.ts'
import type { ReplicatedTable } from '../../foundation/common/ports.ts'
import { RowTable } from '../../foundation/metadata/table-rows.ts'

/** Queue offsets, both included. */
export interface PositionRange {
  readonly first: number
  readonly last: number
  /** Until this time the range has no end, because that of the former queue is unknown. */
  readonly openUntilMs: number
}

interface Row extends PositionRange {
  /** Of the entry that has added the row. */
  readonly index: number
}

/** The key is `topic@group@queueId`. */
export type KeyedRange = readonly [key: string, first: number, last: number, openUntilMs: number]

const TABLE = 'deletedQueues'
const EXEMPTION = { exempt: 'it evicts its oldest rows' }
const ROWS_MAX = 20_000
/** Eviction sorts the rows, so it makes room for many at once. */
const ROWS_KEPT = ROWS_MAX - 2_000

const isStored = tupleOf<[number, number, number, number]>(isCount, isCount, isCount, isCount)

export const deletedQueueCommands = defineCommands(TABLE, {
  /** Removes the ranges that their groups have `passed`, and then adds or widens others. */
  record: command<[passed: readonly string[], ranges: readonly KeyedRange[]]>(
    arrayOf(isString),
    arrayOf(tupleOf<[string, number, number, number]>(isString, isCount, isCount, isCount)),
  ).since(2),
})

export const widened = (range: PositionRange, other: PositionRange = range): PositionRange => ({
  first: Math.min(range.first, other.first),
  last: Math.max(range.last, other.last),
  openUntilMs: Math.max(range.openUntilMs, other.openUntilMs),
})

export class DeletedQueues extends RowTable<Row> implements ReplicatedTable {
  readonly name = TABLE
  readonly budget = EXEMPTION
  onRecorded: (key: string, range: PositionRange) => void = () => {}
  readonly #deps: Pick<TableDeps, 'applying'>

  constructor(deps: Pick<TableDeps, 'applying'>) {
    super(EXEMPTION, {
      encode: ({ index, first, last, openUntilMs }) => [index, first, last, openUntilMs],
      decode(value) {
        assert(isStored(value), 'a deleted queue must have an index, two queue offsets and a time')
        const [index, first, last, openUntilMs] = value
        return { index, first, last, openUntilMs }
      },
    })
    this.#deps = deps
  }

  get size(): number {
    return this.stored.size
  }

  /** Each `record` gives the key a new object. */
  get(key: string): PositionRange | undefined {
    return this.stored.get(key)
  }

  readonly apply = commandHandlers(deletedQueueCommands, {
    record: ([passed, ranges]) => {
      const { index } = this.#deps.applying()
      for (const key of passed) this.stored.delete(key)
      for (const [key, first, last, openUntilMs] of ranges) {
        const row = { index, ...widened({ first, last, openUntilMs }, this.stored.get(key)) }
        this.stored.set(key, row)
        this.onRecorded(key, row)
      }
      if (this.size <= ROWS_MAX) return
      const rows = [...this.stored.entries()].sort(
        ([aKey, a], [bKey, b]) => a.index - b.index || (aKey < bKey ? -1 : 1),
      )
      for (const [key] of rows.slice(0, -ROWS_KEPT)) this.stored.delete(key)
    },
  })
}
