/**
 * The group's log start, as a replicated table of one row. Retention is replicated so that a failover never changes a
 * queue's minimum offset.
 */
import { maybe } from '../../../lib/guards.ts'
import { command, commandHandlers, defineCommands, unchecked } from '../common/commands.ts'
import type { AppliedAt, ReplicatedTable } from '../common/ports.ts'
import { RowTable } from './table-rows.ts'

const TABLE = 'logStart'
const KEY = 'offset'

const EXEMPTION = { exempt: 'it has one row' }

export const logStartCommands = defineCommands(TABLE, {
  /** `deleted` says which unconsumed messages the move deletes. */
  move: command({
    offset: (offset): offset is number => Number.isSafeInteger(offset),
    deleted: maybe(unchecked<unknown>),
  }),
})

export class LogStartTable extends RowTable<number> implements ReplicatedTable {
  readonly name = TABLE
  readonly budget = EXEMPTION
  /** Called while applying a move that says which unconsumed messages it deletes. */
  onMove: (deleted: unknown, at: AppliedAt) => void = () => {}

  constructor() {
    super(EXEMPTION, { decode: Number })
  }

  /** CommitLog bytes before this offset may be deleted. */
  get offset(): number {
    return this.stored.get(KEY) ?? 0
  }

  readonly apply = commandHandlers(logStartCommands, {
    move: ({ offset, deleted }, at) => {
      // The start never decreases, because deleted segments cannot be restored.
      if (offset <= this.offset) return
      this.stored.set(KEY, offset)
      if (deleted !== undefined) this.onMove(deleted, at)
    },
  })
}
