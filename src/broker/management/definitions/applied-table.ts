/** The replicated table of the revisions of each definition that this group has dealt with. It is not cluster-wide. */
import { assert } from '../../../lib/assert.ts'
import {
  arrayOf,
  either,
  type Guarded,
  isCount,
  isString,
  literal,
  maybe,
  shape,
  tupleOf,
} from '../../../lib/guards.ts'
import { command, commandHandlers, defineCommands } from '../../foundation/common/commands.ts'
import type { ReplicatedTable } from '../../foundation/common/ports.ts'
import { RowTable } from '../../foundation/metadata/table-rows.ts'

const Applied = shape({
  /** The last variant and the last deletion that have taken effect. */
  variant: maybe(isCount),
  deletion: maybe(isCount),
  /**
   * The last few revisions that this group refused. They are never tried again, because a refused deletion must not
   * take effect unexpectedly at some later time.
   */
  refused: maybe(arrayOf(isCount)),
})
export type Applied = Guarded<typeof Applied>
export type AppliedChange = readonly [key: string, row: Applied | null]

const TABLE = 'appliedDefinitions'
const exemption = { exempt: 'it has a row for each definition, whose size includes it' }
const isChanges = arrayOf(tupleOf<[string, Applied | null]>(isString, either(Applied, literal(null))))

export const appliedCommands = defineCommands(TABLE, {
  /** Sets each row, or removes it if it is null. */
  set: command({ changes: isChanges }),
})

export class AppliedDefinitions extends RowTable<Applied> implements ReplicatedTable {
  readonly name = TABLE
  readonly budget = exemption

  constructor() {
    super(exemption, { decode })
  }

  get(key: string): Applied | undefined {
    return this.stored.get(key)
  }

  keys(): Iterable<string> {
    return this.stored.keys()
  }

  readonly apply = commandHandlers(appliedCommands, {
    set: ({ changes }) => {
      for (const [key, row] of changes) this.put(key, row ?? undefined)
    },
  })
}

function decode(value: unknown): Applied {
  assert(Applied(value), 'invalid applied definition')
  return value
}
