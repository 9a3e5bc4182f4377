/**
 * The group's log start, as a replicated table of one row. Retention is replicated so that a failover never changes a
 * queue's minimum offset.
 */
import { assert } from '../../../lib/assert.ts'
import type { AppliedAt, Command, ReplicatedTable } from '../common/ports.ts'
import { RowTable } from './table-rows.ts'

const TABLE = 'logStart'
const KEY = 'offset'

const EXEMPTION = { exempt: 'it has one row' }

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

  apply(op: string, args: readonly unknown[], at: AppliedAt): undefined {
    assert(op === 'move', 'unknown log start operation %', op)
    const [offset, deleted] = args
    assert(typeof offset === 'number' && Number.isSafeInteger(offset), 'log start must be an integer offset')
    // The start never decreases, because deleted segments cannot be restored.
    if (offset <= this.offset) return
    this.stored.set(KEY, offset)
    if (deleted !== undefined) this.onMove(deleted, at)
  }
}

export const logStartCommands = {
  move: (offset: number, deleted?: unknown): Command => ({
    table: TABLE,
    op: 'move',
    args: deleted === undefined ? [offset] : [offset, deleted],
  }),
}
