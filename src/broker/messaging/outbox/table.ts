/** The replicated progress of hand-overs between broker groups, on both sides. */
import { assert } from '../../../lib/assert.ts'
import { isCount, isString, tupleOf } from '../../../lib/guards.ts'
import { command, commandHandlers, defineCommands } from '../../foundation/common/commands.ts'
import type { ReplicatedTable } from '../../foundation/common/ports.ts'
import { RowTable } from '../../foundation/metadata/table-rows.ts'
import { isAfter, type Position } from './envelope.ts'

const TABLE = 'outbox'
const EXEMPTION = { exempt: 'it has two rows for each other broker group, and clients cannot add groups' }
const isPosition = tupleOf(isCount, isCount)

export const outboxCommands = defineCommands(TABLE, {
  /** The messages of the target's outbox before `next` are no longer needed. */
  shipped: command({ target: isString, next: isCount }),
  /** The same entry holds the source's messages up to this position. */
  received: command({ source: isString, term: isCount, queueOffset: isCount }).from(
    (source: string, [term, queueOffset]: Position) => ({ source, term, queueOffset }),
  ),
})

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

  /** The queueOffset after the last message that was stored for `source`, or else for an earlier log of its group. */
  expected(brokerName: string, source: string): number {
    let last = this.received(source)
    for (const [key, position] of last === undefined ? this.stored.entries() : []) {
      if (key.startsWith(`received ${brokerName} `) && isAfter(position, last)) last = position
    }
    return last === undefined ? 0 : last[1] + 1
  }

  readonly apply = commandHandlers(outboxCommands, {
    shipped: ({ target, next }) => this.#advance(`shipped ${target}`, [0, next]),
    received: ({ source, term, queueOffset }) => this.#advance(`received ${source}`, [term, queueOffset]),
  })

  #advance(key: string, position: Position): void {
    if (isAfter(position, this.stored.get(key))) this.stored.set(key, position)
  }
}

function checked(value: unknown): Position {
  assert(isPosition(value), 'an outbox position must be a term and a queueOffset')
  return value
}
