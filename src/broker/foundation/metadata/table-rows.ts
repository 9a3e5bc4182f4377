/**
 * Keyed row storage for a replicated table, which tracks changes since the last snapshot. Callers must not mutate the
 * rows that a table returns.
 */
import { createHash } from 'node:crypto'
import {
  type BudgetedRows,
  type Dependents,
  type Exemption,
  type Parent,
  type RowBudget,
  textBytes,
} from '../common/budgets.ts'
import { present } from '../../../lib/assert.ts'
import { SetMap } from '../../../lib/set-map.ts'
import { SortedKeys } from '../../../lib/sorted-keys.ts'
import type { ReplicatedTable, SharedRows } from '../common/ports.ts'

/** The keys of a table's rows by some other value. Their order differs between replicas. */
export type RowIndex = Pick<SetMap, 'count' | 'get' | 'has' | 'move' | 'values'>

/** The memory that a row's entries take in the map of its table and in `RowOwners`. */
const ROW_BYTES = 120

export class TableRows<Row> implements BudgetedRows {
  onChange: BudgetedRows['onChange'] = () => {}
  readonly dependents: Partial<Record<Parent, Dependents>> = {}
  /**
   * See `BudgetedRows.drop`. A table that keeps other state for each row replaces this function to delete that state
   * too.
   */
  drop = (key: string): void => void this.delete(key)
  /** See `BudgetedRows.isShortLived`. */
  isShortLived = false
  readonly #budget: RowBudget<Row> | undefined
  readonly #parts: Pick<BudgetedRows, 'onChange'>[] = [this]
  readonly #rows = new Map<string, Row>()
  readonly #changed = new Set<string>()
  readonly changes = [{ keys: this.#changed, rowsEach: 1 }]
  /**
   * The keys of short-lived rows that were created after the last snapshot. Deleting such a row leaves no change to
   * save.
   */
  readonly #unsaved = new Set<string>()
  #sortedKeys: SortedKeys | undefined
  readonly #indexes: { readonly keys: SetMap; valueOf(row: Row, key: string): string | undefined }[] = []

  /**
   * Adds a secondary index to an empty table. Rows for which `valueOf` returns undefined are left out. The value of a
   * row may change only through `set`, unless the table calls `move` of the index. With `parent`, the value is the name
   * of a topic or group whose deletion deletes the row.
   */
  indexBy(valueOf: (row: Row, key: string) => string | undefined, parent?: Parent): RowIndex {
    const keys = new SetMap()
    if (parent !== undefined) this.dependents[parent] = keys
    this.#indexes.push({ keys, valueOf })
    return keys
  }

  /** Unless the rows are exempt, their table must list this object in `TableBudget.parts`. */
  constructor(budget: RowBudget<Row> | Exemption) {
    this.#budget = 'exempt' in budget ? undefined : budget
  }

  /** Charges a part of each row to a budget of its own. `bytes` is 0 for a row without that part. */
  part({ name, bytes }: RowBudget<Row>): BudgetedRows {
    const bytesAt = (key: string): number => {
      const row = this.#rows.get(key)
      return row === undefined ? 0 : bytes(row, key)
    }
    const part = { budgetName: name, keys: () => this.keys(), bytesAt, onChange() {} }
    this.#parts.push(part)
    return part
  }

  /** Calls `listener` when a row is set, touched or deleted. */
  watch(listener: (key: string) => void): void {
    this.#parts.push({ onChange: listener })
  }

  get budgetName(): string | undefined {
    return this.#budget?.name
  }

  bytesAt(key: string): number {
    const row = this.#rows.get(key)
    return row === undefined ? 0 : this.#bytesOf(key, row)
  }

  /** How much `set(key, row)` would add. */
  growth(key: string, row: Row): number {
    return Math.max(0, this.#bytesOf(key, row) - this.bytesAt(key))
  }

  /** What a new row of `rowBytes` (see `RowBudget.bytes`) would add. */
  static bytesOfNew(key: string, rowBytes: number): number {
    return ROW_BYTES + textBytes(key) + rowBytes
  }

  /** Adds an index of all keys in order to an empty table. */
  indexKeys(): Pick<SortedKeys, 'length' | 'slice' | 'withPrefix' | 'after'> {
    return (this.#sortedKeys ??= new SortedKeys())
  }

  get size(): number {
    return this.#rows.size
  }

  get(key: string): Row | undefined {
    return this.#rows.get(key)
  }

  has(key: string): boolean {
    return this.#rows.has(key)
  }

  /** The rows that have this value in an index. */
  rowsOf(index: RowIndex, value: string): Row[] {
    return index.get(value).map((key) => present(this.#rows.get(key), 'an indexed row'))
  }

  keys(): Iterable<string> {
    return this.#rows.keys()
  }

  values(): Iterable<Row> {
    return this.#rows.values()
  }

  entries(): Iterable<readonly [key: string, row: Row]> {
    return this.#rows.entries()
  }

  set(key: string, row: Row): void {
    if (this.isShortLived && !this.#rows.has(key) && !this.#changed.has(key)) this.#unsaved.add(key)
    this.#reindex(key, row)
    this.#rows.set(key, row)
    this.touch(key)
  }

  /** Sets a row and makes it the last in the order of iteration. */
  setLast(key: string, row: Row): void {
    this.#reindex(key, row)
    this.#rows.delete(key)
    this.#rows.set(key, row)
    this.touch(key)
  }

  /** Marks a row as changed when the table mutates it. */
  touch(key: string): void {
    this.#changed.add(key)
    for (const part of this.#parts) part.onChange(key, false)
  }

  delete(key: string): boolean {
    this.#reindex(key, undefined)
    if (!this.#rows.delete(key)) return false
    if (this.#unsaved.delete(key)) this.#changed.delete(key)
    else this.#changed.add(key)
    for (const part of this.#parts) part.onChange(key, true)
    return true
  }

  /** Returns the encoded changed rows, with `undefined` for deleted ones, and clears the change set. */
  takeChanges(encode: (row: Row) => unknown): Map<string, unknown> {
    const changes = new Map<string, unknown>()
    for (const key of this.#changed) {
      const row = this.#rows.get(key)
      changes.set(key, row === undefined ? undefined : encode(row))
    }
    this.#changed.clear()
    this.#unsaved.clear()
    return changes
  }

  /** All rows in key order (UTF-16 code units), which is the same on every replica. */
  *sorted(encode: (row: Row) => unknown): Generator<readonly [key: string, value: unknown]> {
    for (const key of this.#sortedKeys?.slice() ?? [...this.#rows.keys()].sort()) {
      const row = this.#rows.get(key)
      if (row !== undefined) yield [key, encode(row)]
    }
  }

  #bytesOf(key: string, row: Row): number {
    return TableRows.bytesOfNew(key, this.#budget?.bytes(row, key) ?? 0)
  }

  /** Like `load`, for rows that are already decoded. */
  restore(rows: Iterable<readonly [key: string, row: Row]>): void {
    this.#rows.clear()
    this.#changed.clear()
    this.#unsaved.clear()
    for (const [key, row] of rows) this.#rows.set(key, row)
    this.#rebuildIndexes()
  }

  /** Replaces all rows with those of a snapshot and clears the change set. */
  load(rows: Iterable<readonly [key: string, value: unknown]>, decode: (value: unknown, key: string) => Row): void {
    this.#rows.clear()
    this.#changed.clear()
    this.#unsaved.clear()
    for (const [key, value] of rows) this.#rows.set(key, decode(value, key))
    this.#rebuildIndexes()
  }

  /** Called before the row of `key` is replaced by `row`. */
  #reindex(key: string, row: Row | undefined): void {
    if (this.#sortedKeys !== undefined && this.#rows.has(key) === (row === undefined)) {
      if (row === undefined) this.#sortedKeys.delete(key)
      else this.#sortedKeys.add(key)
    }
    for (const index of this.#indexes) {
      const previous = this.#rows.get(key)
      const from = previous === undefined ? undefined : index.valueOf(previous, key)
      index.keys.move(key, from, row === undefined ? undefined : index.valueOf(row, key))
    }
  }

  #rebuildIndexes(): void {
    this.#sortedKeys?.replaceAll(this.#rows.keys())
    for (const index of this.#indexes) {
      index.keys.clear()
      for (const [key, row] of this.#rows) {
        const value = index.valueOf(row, key)
        if (value !== undefined) index.keys.add(value, key)
      }
    }
  }
}

/** Converts a row to and from plain data, for snapshots. */
export interface RowCodec<Row> {
  /** By default a row is stored as it is, so it must not be mutated afterwards. */
  readonly encode?: (row: Row) => unknown
  /** The data has passed a checksum, so a wrong shape is a bug. */
  readonly decode: (value: unknown, key: string) => Row
}

/** The base of a table that consists of one `TableRows`. It provides the snapshots. */
export abstract class RowTable<Row> implements Pick<ReplicatedTable, 'takeChanges' | 'rows' | 'load'> {
  protected readonly stored: TableRows<Row>
  readonly #encode: (row: Row) => unknown
  readonly #decode: RowCodec<Row>['decode']

  constructor(budget: RowBudget<Row> | Exemption, { encode = (row) => row, decode }: RowCodec<Row>) {
    this.stored = new TableRows(budget)
    this.#encode = encode
    this.#decode = decode
  }

  takeChanges(): ReadonlyMap<string, unknown> {
    return this.stored.takeChanges(this.#encode)
  }

  rows(): Iterable<readonly [key: string, value: unknown]> {
    return this.stored.sorted(this.#encode)
  }

  load(rows: Iterable<readonly [key: string, value: unknown]>): void {
    this.stored.load(rows, this.#decode)
  }

  /**
   * Makes the table cluster-wide: `readonly clusterWide = this.share()`. Its rows must not be mutated, and only the
   * handlers of operations with `runsOn: 'cluster'` may propose its commands.
   */
  protected share(): SharedRows {
    const { stored } = this
    const keys = stored.indexKeys()
    return {
      budgetName: stored.budgetName,
      keysAfter: (after, count) => keys.after(after, count),
      read: (key) => {
        const row = stored.get(key)
        return row === undefined ? undefined : this.#encode(row)
      },
      decode: this.#decode,
      write: (key, value) => this.put(key, value === undefined ? undefined : this.#decode(value, key)),
      onChange: (listener) => stored.watch(listener),
    }
  }

  /** Sets or deletes a row that another group has sent. A table that derives state from its rows overrides this. */
  protected put(key: string, row: Row | undefined): void {
    if (row === undefined) this.stored.delete(key)
    else this.stored.set(key, row)
  }
}

/** For `indexBy`: one part of a key such as `topic@group`. */
export const keyPart =
  (position: number) =>
  (_row: unknown, key: string): string | undefined =>
    key.split('@', position + 1)[position]

/** The parts of a key such as `topic@group@queueId`. */
export function keyParts(key: string): [string, string, number] {
  const [first = '', second = '', queueId] = key.split('@')
  return [first, second, Number(queueId)]
}

/** A digest of rows in key order, equal on replicas that applied the same entries. Field order is ignored. */
export function digestRows(rows: Iterable<readonly [key: string, value: unknown]>): string {
  const hash = createHash('sha256')
  for (const row of rows) hash.update(canonicalRow(row))
  return hash.digest('hex')
}

export const canonicalRow = ([key, value]: readonly [key: string, value: unknown]): string =>
  JSON.stringify(key) + canonical(value)

function canonical(value: unknown): string {
  if (value instanceof Uint8Array) return Buffer.from(value).toString('base64')
  return JSON.stringify(value, (_key, inner: unknown) =>
    typeof inner === 'object' && inner !== null && !Array.isArray(inner)
      ? Object.fromEntries(Object.entries(inner).sort(([a], [b]) => (a < b ? -1 : 1)))
      : inner,
  )
}
