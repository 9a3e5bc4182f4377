/**
 * The replicated progress of hand-overs between broker groups, on both sides.
 *
 * | op | arguments | effect |
 * | --- | --- | --- |
 * | `shipped` | target, next queueOffset | the messages of the target's outbox before it are no longer needed |
 * | `received` | source, term, queueOffset | the same entry holds the source's messages up to this position |
 */
import { assert } from '../../../lib/assert.ts'
import { isCount, tupleOf } from '../../../lib/guards.ts'
import type { Command, ReplicatedTable } from '../../foundation/common/ports.ts'
import { RowTable, unknownOperation } from '../../foundation/metadata/table-rows.ts'
import { isAfter, type Position } from './envelope.ts'

const TABLE = 'outbox'
const EXEMPTION = { exempt: 'it has two rows for each other broker group, and clients cannot add groups' }
const isPosition = tupleOf(isCount, isCount)

export class OutboxTable extends RowTable<Position> implements ReplicatedTable {
  readonly name = TABLE
  readonly budget = EXEMPTION

  constructor() {
    super(EXEMPTION, { decode: checked })
  }

  /** The first queueOffset in the outbox of `target` that it has not confirmed. */
  shipped(target: string): number {
    return this.stored.get(`shipped ${target}`)?.[1] ?? 0
  }

  /** The position of the last message that was stored for `source`. */
  received(source: string): Position | undefined {
    return this.stored.get(`received ${source}`)
  }

  apply(op: string, [name, ...numbers]: readonly unknown[]): undefined {
    if (op !== 'shipped' && op !== 'received') return unknownOperation(TABLE, op)
    const key = `${op} ${String(name)}`
    const position = checked(op === 'shipped' ? [0, ...numbers] : numbers)
    if (isAfter(position, this.stored.get(key))) this.stored.set(key, position)
    return undefined
  }
}

export const outboxCommands = {
  shipped: (target: string, next: number): Command => ({ table: TABLE, op: 'shipped', args: [target, next] }),
  received: (source: string, last: Position): Command => ({ table: TABLE, op: 'received', args: [source, ...last] }),
}

function checked(value: unknown): Position {
  assert(isPosition(value), 'an outbox position must be a term and a queueOffset')
  return value
}
