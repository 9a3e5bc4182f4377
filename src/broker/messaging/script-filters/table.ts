/** The replicated table of script filters, by consumer group. */
import { assert } from '../../../lib/assert.ts'
import { command, commandGrowth, commandHandlers, defineCommands } from '../../foundation/common/commands.ts'
import { isString } from '../../../lib/guards.ts'
import type { ReplicatedTable } from '../../foundation/common/ports.ts'
import { RowTable } from '../../foundation/metadata/table-rows.ts'
import type { TableBudget } from '../../foundation/common/budgets.ts'

export interface ScriptFilter {
  readonly source: string
  readonly updatedAtMs: number
}

const TABLE = 'scriptFilters'
/** With `SOURCE_BYTES_MAX`, all filters fit into one response. */
export const SCRIPT_FILTERS_MAX = 400
export const SOURCE_BYTES_MAX = 16_384

export const scriptFilterCommands = defineCommands(TABLE, {
  /** Replaces the group's filter, or returns why it cannot. */
  set: command({ group: isString, source: isString }).returns<'noGroup' | 'full' | undefined>(),
  /** Returns whether there was a filter. */
  delete: command({ name: isString }).returns<boolean>(),
})

export class ScriptFilters extends RowTable<ScriptFilter> implements ReplicatedTable {
  readonly name = TABLE
  readonly budget: TableBudget = {
    parts: [this.stored],
    growth: commandGrowth(scriptFilterCommands, {
      set: ({ group, source }) => ({ scriptFilters: this.stored.growth(group, { source, updatedAtMs: 0 }) }),
    }),
  }
  readonly #hasGroup: (group: string) => boolean

  constructor(hasGroup: (group: string) => boolean) {
    // Every filter is charged as `SOURCE_BYTES_MAX`, whatever its size. Otherwise one owner could take all
    // `SCRIPT_FILTERS_MAX` places with tiny filters.
    super({ name: 'scriptFilters', bytes: () => SOURCE_BYTES_MAX }, { encode, decode })
    this.#hasGroup = hasGroup
  }

  /** Returns the same object until the filter is replaced. */
  get(group: string): ScriptFilter | undefined {
    return this.stored.get(group)
  }

  all(): Iterable<readonly [group: string, filter: ScriptFilter]> {
    return this.stored.entries()
  }

  readonly apply = commandHandlers(scriptFilterCommands, {
    set: ({ group, source }, { timestampMs }) => {
      if (!this.#hasGroup(group)) return 'noGroup'
      if (!this.stored.has(group) && this.stored.size >= SCRIPT_FILTERS_MAX) return 'full'
      this.stored.set(group, { source, updatedAtMs: timestampMs })
      return undefined
    },
    delete: ({ name }) => this.forgetGroup(name),
  })

  /** Also called while applying the entry that deletes the group. */
  forgetGroup(group: string): boolean {
    return this.stored.delete(group)
  }
}

function encode({ source, updatedAtMs }: ScriptFilter): unknown {
  return [source, updatedAtMs]
}

function decode(value: unknown): ScriptFilter {
  assert(
    Array.isArray(value) && typeof value[0] === 'string' && typeof value[1] === 'number',
    'script filter must be a source and a time',
  )
  return { source: value[0], updatedAtMs: value[1] }
}
