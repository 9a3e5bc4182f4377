/** The rows of all cluster-wide tables as one sequence, ordered by their id `table/key`. */
import { present } from '../../../lib/assert.ts'
import { errorMessage } from '../../../lib/errors.ts'
import type { TableDeps } from '../api/feature.ts'
import { dataBytes } from '../common/budgets.ts'
import { brokerError } from '../common/errors.ts'
import type { ReplicatedTable, SharedRows } from '../common/ports.ts'
import { BROKER_OWNER } from '../limits/owner.ts'
import type { SharedRow } from './shapes.ts'

/**
 * The limits of a page of rows, which keep the time to apply it at a few milliseconds. A row that exceeds `PAGE_BYTES`
 * is sent alone.
 */
export const PAGE_ROWS = 1_000
const PAGE_BYTES = 1 << 20

export function splitId(id: string): [table: string, key: string] {
  const at = id.indexOf('/')
  return [id.slice(0, at), id.slice(at + 1)]
}

export class SharedTables {
  readonly #owners: TableDeps['owners']
  /** Sorted by name. */
  readonly #tables = new Map<string, SharedRows>()

  constructor(owners: TableDeps['owners']) {
    this.#owners = owners
  }

  track(tables: readonly ReplicatedTable[], changed: (table: string, key: string) => void): void {
    for (const { name, clusterWide } of tables.toSorted((a, b) => (a.name < b.name ? -1 : 1))) {
      if (clusterWide === undefined) continue
      this.#tables.set(name, clusterWide)
      clusterWide.onChange((key) => changed(name, key))
    }
  }

  /** The iterator remains valid while the tables change. */
  *idsAfter(after: string): Generator<string> {
    const [afterTable, afterKey] = splitId(after)
    for (const [name, rows] of this.#tables) {
      if (after !== '' && name < afterTable) continue
      let keys = rows.keysAfter(name === afterTable ? afterKey : undefined, PAGE_ROWS)
      for (; keys.length > 0; keys = rows.keysAfter(keys.at(-1), PAGE_ROWS)) {
        for (const key of keys) yield `${name}/${key}`
      }
    }
  }

  read(id: string): SharedRow {
    const [table, key] = splitId(id)
    const rows = this.#rowsOf(table)
    const owner = rows.budgetName === undefined ? BROKER_OWNER : this.#owners.ownerOf(rows.budgetName, key)
    return { id, owner, value: rows.read(key) }
  }

  /** As many of the rows as fit in one command. */
  page(ids: Iterable<string>): { readonly rows: SharedRow[]; readonly isLast: boolean } {
    const rows: SharedRow[] = []
    let bytes = 0
    for (const id of ids) {
      const row = this.read(id)
      bytes += dataBytes(row)
      if (rows.length >= PAGE_ROWS || (rows.length > 0 && bytes > PAGE_BYTES)) return { rows, isLast: false }
      rows.push(row)
    }
    return { rows, isLast: true }
  }

  /**
   * Throws `BROKER_UNSUPPORTED` unless `write` accepts all rows. A command that fails to apply would stop every
   * replica.
   */
  check(rows: readonly SharedRow[]): void {
    for (const { id, value } of rows) {
      const [table, key] = splitId(id)
      try {
        const known = this.#rowsOf(table)
        if (value !== undefined) known.decode(value, key)
      } catch (error) {
        const problem = `cannot read the cluster-wide row ${id.slice(0, 200)} (${errorMessage(error)})`
        throw brokerError('BROKER_UNSUPPORTED', `${problem}; upgrade this broker group`)
      }
    }
  }

  /** Called during apply. */
  write({ id, owner, value }: SharedRow): void {
    const [table, key] = splitId(id)
    const rows = this.#rowsOf(table)
    this.#owners.chargeTo(owner)
    // Writing a row changes its owner only if the row grows. To change the owner in any case, the row is deleted first.
    if (value !== undefined && this.read(id).owner !== owner) rows.write(key, undefined)
    rows.write(key, value)
  }

  #rowsOf(table: string): SharedRows {
    return present(this.#tables.get(table), 'a cluster-wide table')
  }
}
