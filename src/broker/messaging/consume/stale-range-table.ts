/**
 * The replicated rows of `StaleRanges`. The end of a queue is not in the tables, so the entry that deletes a topic or
 * resets a group cannot add them. The leader does, right afterwards.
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
  /** Until this time, the range has no upper bound. This is used when the end of the former queue is unknown. */
  readonly openUntilMs: number
}

interface Row extends PositionRange {
  /** The Raft index of the entry that last added or widened the row. */
  readonly index: number
}

export type KeyedRange = readonly [key: string, first: number, last: number, openUntilMs: number]

const TABLE = 'deletedQueues'
const EXEMPTION = { exempt: 'the leader merges its oldest rows' }
const ROWS_MAX = 20_000
/**
 * The leader starts to merge rows when the table has this many. Only the commands of an old log can therefore reach
 * `ROWS_MAX`, at which the oldest rows are evicted.
 */
export const ROWS_KEPT = ROWS_MAX - 2_000

/**
 * The keys of the rows of `ReusedOffsets`. They name no queue, so a build that does not know them keeps and ignores
 * them. A recovery has its log offset in `first` and its time in `last`.
 */
export const RECOVERY_PREFIX = '@@recovery '
export const RETURN_PREFIX = '@@return '
/** Written by a restore. The first leader replaces it with a recovery. */
export const RESTORED_KEY = '@@restored'

const isStored = tupleOf<[number, number, number, number]>(isCount, isCount, isCount, isCount)

export const deletedQueueCommands = defineCommands(TABLE, {
  /** Removes ranges, and then adds or widens others. */
  record: command({
    passed: arrayOf(isString),
    ranges: arrayOf(tupleOf<[string, number, number, number]>(isString, isCount, isCount, isCount)),
  }),
})

export const widened = (range: PositionRange, other: PositionRange = range): PositionRange => ({
  first: Math.min(range.first, other.first),
  last: Math.max(range.last, other.last),
  openUntilMs: Math.max(range.openUntilMs, other.openUntilMs),
})

export class DeletedQueues extends RowTable<Row> implements ReplicatedTable {
  readonly name = TABLE
  readonly budget = EXEMPTION
  /** The keys of `ReusedOffsets`, by their prefix. */
  readonly recoveryKeys = this.stored.indexBy((_row, key) =>
    [RECOVERY_PREFIX, RETURN_PREFIX].find((prefix) => key.startsWith(prefix)),
  )
  /** Changes whenever the rows may have. */
  version = 0
  onRecorded: (key: string, range: PositionRange) => void = () => {}
  offsetReset: NonNullable<ReplicatedTable['offsetReset']> = () => {}
  readonly #deps: TableDeps

  constructor(deps: TableDeps) {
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

  keysByAge(): string[] {
    const rows = [...this.stored.entries()].sort(([aKey, a], [bKey, b]) => a.index - b.index || (aKey < bKey ? -1 : 1))
    return rows.map(([key]) => key)
  }

  get(key: string): PositionRange | undefined {
    return this.stored.get(key)
  }

  override load(rows: Iterable<readonly [key: string, value: unknown]>): void {
    this.version++
    super.load(rows)
  }

  readonly apply = commandHandlers(deletedQueueCommands, {
    record: ({ passed, ranges }) => {
      const { index } = this.#deps.applying()
      this.version++
      for (const key of passed) this.stored.delete(key)
      for (const [key, first, last, openUntilMs] of ranges) {
        const row = { index, ...widened({ first, last, openUntilMs }, this.stored.get(key)) }
        this.stored.set(key, row)
        this.onRecorded(key, row)
      }
      if (this.size > ROWS_MAX) for (const key of this.keysByAge().slice(0, -ROWS_KEPT)) this.stored.delete(key)
    },
  })
}
