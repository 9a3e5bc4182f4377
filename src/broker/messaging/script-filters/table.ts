/**
 * The replicated table of script filters, by consumer group.
 *
 * | op | arguments | effect |
 * | --- | --- | --- |
 * | `set` | group, source | replaces the group's filter; returns `noGroup` or `full` if it cannot |
 * | `delete` | group | removes it; returns whether there was one |
 */
import { assert } from '../../../lib/assert.ts'
import type { Command, ReplicatedTable } from '../../foundation/common/ports.ts'
import { RowTable, unknownOperation } from '../../foundation/metadata/table-rows.ts'
import { NO_GROWTH, type TableBudget } from '../../foundation/common/budgets.ts'

export interface ScriptFilter {
  readonly source: string
  readonly updatedAtMs: number
}

const TABLE = 'scriptFilters'
/** With `SOURCE_BYTES_MAX`, all filters fit into one response. */
export const SCRIPT_FILTERS_MAX = 400
export const SOURCE_BYTES_MAX = 16_384

export class ScriptFilters extends RowTable<ScriptFilter> implements ReplicatedTable {
  readonly name = TABLE
  readonly budget: TableBudget = {
    parts: [this.stored],
    growth: (op, [group, source]) =>
      op === 'set' ? { scriptFilters: this.stored.growth(String(group), decode([source, 0])) } : NO_GROWTH,
  }
  readonly #hasGroup: (group: string) => boolean

  constructor(hasGroup: (group: string) => boolean) {
    // Every filter counts as one of the largest size, so that one owner cannot take all of `SCRIPT_FILTERS_MAX`.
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

  apply(op: string, args: readonly unknown[], { timestampMs }: { readonly timestampMs: number }): unknown {
    const [group, source] = args
    assert(typeof group === 'string', 'command must have a group')
    if (op === 'delete') return this.forgetGroup(group)
    if (op !== 'set') return unknownOperation(TABLE, op)
    if (!this.#hasGroup(group)) return 'noGroup'
    if (!this.stored.has(group) && this.stored.size >= SCRIPT_FILTERS_MAX) return 'full'
    return this.stored.set(group, decode([source, timestampMs]))
  }

  /** Also called while applying the entry that deletes the group. */
  forgetGroup(group: string): boolean {
    return this.stored.delete(group)
  }
}

export const scriptFilterCommands = {
  set: (group: string, source: string): Command => ({ table: TABLE, op: 'set', args: [group, source] }),
  delete: (group: string): Command => ({ table: TABLE, op: 'delete', args: [group] }),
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
