/** What a group records about its own drain. Its state, `draining` or `removed`, is cluster-wide metadata. */
import { assert } from '../../../lib/assert.ts'
import { command, commandHandlers, defineCommands, isAnyNumber } from '../../foundation/common/commands.ts'
import type { ReplicatedTable } from '../../foundation/common/ports.ts'
import { RowTable } from '../../foundation/metadata/table-rows.ts'
import { whileNotEmpty } from '../../foundation/common/scopes.ts'
import type { Messaging } from '../../messaging/messaging.ts'

/** What the services of a drain have in common. */
export interface DrainBase extends Messaging {
  readonly drainTable: DrainTable
}

const TABLE = 'drain'
const EXEMPTION = { exempt: 'it has at most two rows' }

export const drainCommands = defineCommands(TABLE, {
  /** After `close`, the group accepts no message at all, so that it stays empty until it is removed. */
  close: command({}),
  open: command({}),
  /** Timer messages that are due up to this time may be in other groups. */
  moved: command({ dueMs: isAnyNumber }),
})

export class DrainTable extends RowTable<number> implements ReplicatedTable {
  readonly name = TABLE
  readonly budget = EXEMPTION
  readonly isUsed = whileNotEmpty(this.stored)

  constructor() {
    super(EXEMPTION, { decode: checked })
  }

  get isClosed(): boolean {
    return this.stored.has('closed')
  }

  get movedUntilMs(): number {
    return this.stored.get('moved') ?? 0
  }

  readonly apply = commandHandlers(drainCommands, {
    close: () => this.stored.set('closed', 1),
    open: () => void this.stored.delete('closed'),
    moved: ({ dueMs }) => this.stored.set('moved', Math.max(this.movedUntilMs, dueMs)),
  })
}

function checked(value: unknown): number {
  assert(typeof value === 'number', 'a row of the drain table must be a number')
  return value
}
