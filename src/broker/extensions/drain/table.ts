/**
 * What a group records about its own drain. Its state, `draining` or `removed`, is cluster-wide metadata.
 *
 * | op | arguments | effect |
 * | --- | --- | --- |
 * | `close`, `open` | | a closed group accepts no message at all, so that it stays empty until it is removed |
 * | `moved` | due time | timer messages that are due up to this time may be in other groups |
 */
import { assert } from '../../../lib/assert.ts'
import type { Command, ReplicatedTable } from '../../foundation/common/ports.ts'
import { RowTable, unknownOperation } from '../../foundation/metadata/table-rows.ts'

const TABLE = 'drain'
const EXEMPTION = { exempt: 'it has at most two rows' }

export class DrainTable extends RowTable<number> implements ReplicatedTable {
  readonly name = TABLE
  readonly budget = EXEMPTION

  constructor() {
    super(EXEMPTION, { decode: checked })
  }

  get isClosed(): boolean {
    return this.stored.has('closed')
  }

  get movedUntilMs(): number {
    return this.stored.get('moved') ?? 0
  }

  apply(op: string, [dueMs]: readonly unknown[]): undefined {
    if (op === 'close') this.stored.set('closed', 1)
    else if (op === 'open') this.stored.delete('closed')
    else if (op === 'moved') this.stored.set('moved', Math.max(this.movedUntilMs, checked(dueMs)))
    else return unknownOperation(TABLE, op)
    return undefined
  }
}

export const drainCommands = {
  close: { table: TABLE, op: 'close', args: [] } satisfies Command,
  open: { table: TABLE, op: 'open', args: [] } satisfies Command,
  moved: (dueMs: number): Command => ({ table: TABLE, op: 'moved', args: [dueMs] }),
}

function checked(value: unknown): number {
  assert(typeof value === 'number', 'a row of the drain table must be a number')
  return value
}
