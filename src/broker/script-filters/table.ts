/**
 * The replicated table of script filters, by consumer group.
 *
 * | op | arguments | effect |
 * | --- | --- | --- |
 * | `set` | group, source | replaces the group's filter; returns `noGroup` or `full` if it cannot |
 * | `delete` | group | removes it; returns whether there was one |
 */
import { assert } from '../../lib/assert.ts'
import type { Command, ReplicatedTable } from '../common/ports.ts'
import { TableRows, unknownOperation } from '../metadata/table-rows.ts'
import { NO_GROWTH, type TableBudget } from '../common/budgets.ts'

export interface ScriptFilter {
  readonly source: string
  readonly updatedAtMs: number
}

const TABLE = 'scriptFilters'
/** With `SOURCE_BYTES_MAX`, all filters fit into one response. */
export const SCRIPT_FILTERS_MAX = 400
export const SOURCE_BYTES_MAX = 16_384

export class ScriptFilters implements ReplicatedTable {
  readonly name = TABLE
  /** Every filter counts as one of the largest size, so that one owner cannot take all of `SCRIPT_FILTERS_MAX`. */
  readonly #rows = new TableRows<ScriptFilter>({ name: 'scriptFilters', bytes: () => SOURCE_BYTES_MAX })
  readonly budget: TableBudget = {
    parts: [this.#rows],
    growth: (op, [group, source]) =>
      op === 'set' ? { scriptFilters: this.#rows.growth(String(group), decode([source, 0])) } : NO_GROWTH,
  }
  readonly #hasGroup: (group: string) => boolean

  constructor(hasGroup: (group: string) => boolean) {
    this.#hasGroup = hasGroup
  }

  /** Returns the same object until the filter is replaced. */
  get(group: string): ScriptFilter | undefined {
    return this.#rows.get(group)
  }

  all(): Iterable<readonly [group: string, filter: ScriptFilter]> {
    return this.#rows.entries()
  }

  apply(op: string, args: readonly unknown[], { timestampMs }: { readonly timestampMs: number }): unknown {
    const [group, source] = args
    assert(typeof group === 'string', 'command must have a group')
    if (op === 'delete') return this.forgetGroup(group)
    if (op !== 'set') return unknownOperation(TABLE, op)
    if (!this.#hasGroup(group)) return 'noGroup'
    if (!this.#rows.has(group) && this.#rows.size >= SCRIPT_FILTERS_MAX) return 'full'
    return this.#rows.set(group, decode([source, timestampMs]))
  }

  /** Also called while applying the entry that deletes the group. */
  forgetGroup(group: string): boolean {
    return this.#rows.delete(group)
  }

  takeChanges(): ReadonlyMap<string, unknown> {
    return this.#rows.takeChanges(encode)
  }

  rows(): Iterable<readonly [key: string, value: unknown]> {
    return this.#rows.sorted(encode)
  }

  load(rows: Iterable<readonly [key: string, value: unknown]>): void {
    this.#rows.load(rows, decode)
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
