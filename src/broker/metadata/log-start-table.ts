/**
 * The group's log start, as a replicated table of one row. Retention is replicated so that a failover never changes a
 * queue's minimum offset.
 */
import { assert } from '../../lib/assert.ts'
import type { Command, ReplicatedTable } from '../common/ports.ts'
import { RowTable } from './table-rows.ts'

const TABLE = 'logStart'
const KEY = 'offset'

const EXEMPTION = { exempt: 'it has one row' }

export class LogStartTable extends RowTable<number> implements ReplicatedTable {
  readonly name = TABLE
  readonly budget = EXEMPTION

  constructor() {
    super(EXEMPTION, { decode: Number })
  }

  /** CommitLog bytes before this offset may be deleted. */
  get offset(): number {
    return this.stored.get(KEY) ?? 0
  }

  apply(op: string, args: readonly unknown[]): undefined {
    assert(op === 'move', 'unknown log start operation %', op)
    const [offset] = args
    assert(typeof offset === 'number' && Number.isSafeInteger(offset), 'log start must be an integer offset')
    // The start never decreases, because deleted segments cannot be restored.
    if (offset > this.offset) this.stored.set(KEY, offset)
  }
}

export const logStartCommands = {
  move: (offset: number): Command => ({ table: TABLE, op: 'move', args: [offset] }),
}
