/** The budgets of the replicated tables, and how a table declares its use of them (docs/operations/limits.md). */

/** If users store a kind of row in bulk, choose a size that lets one owner have 100,000 of them. */
export interface TableBudgetSpec {
  /** A fraction of `maxStateBytes`, or the name of an option. All budgets together are limited to `maxStateBytes`. */
  readonly size: number | string
  /** The size of what the option counts, if that is not bytes. */
  readonly unitBytes?: number
  readonly remedy: string
  /** The table makes room by dropping old rows instead of refusing new ones, and is not part of `maxStateBytes`. */
  readonly isCache?: true
  /** Only its own size limits the table, which is not part of `maxStateBytes`. */
  readonly isSeparate?: true
}

/** What a `TableRows` costs. */
export interface RowBudget<Row> {
  readonly name: string
  /**
   * The heap use of a row and its index entries, without its key. It must be the same on every replica and after a
   * snapshot. It is called after every change to the row, so it must be cheap for rows that change often.
   */
  readonly bytes: (row: Row, key: string) => number
}

/** Says why clients cannot grow a table. */
export interface Exemption {
  readonly exempt: string
}

/** The kinds of object whose deletion also deletes the rows that depend on them. */
export type Parent = 'topic' | 'group'

/** The rows of a table that are deleted with their parent. */
export interface Dependents {
  count(parent: string): number
  values(parent: string): Iterable<string>
}

export interface OwnedRow {
  readonly key: string
  readonly owner: string
  readonly bytes: number
}

/**
 * For a table that stores the owner in each row, because its rows are too many and too small for an entry in
 * `RowOwners`.
 */
export interface OwnAccounts {
  /** Set by `RowOwners`: the owner of the command that is being applied. */
  payer: () => string
  /** Set by `RowOwners`. The table calls it for every change, including a load. The amounts may be negative. */
  charge: (owner: string, bytes: number, rows: number) => void
  rowAt(key: string): OwnedRow | undefined
  /** The iterator remains valid while the table changes. */
  rows(): Iterable<OwnedRow>
}

/** A `TableRows`, as the accounting sees it. */
export interface BudgetedRows {
  readonly budgetName: string | undefined
  /**
   * The changes that the next snapshot must encode. Each item has the changed keys, and the number of typical rows that
   * one key counts as. It is read after every entry, so it must be cheap.
   */
  readonly changes?: readonly { readonly keys: { readonly size: number }; readonly rowsEach: number }[]
  /** Most rows are deleted before the next snapshot, which then need not record their deletion. */
  readonly isShortLived?: boolean
  readonly dependents?: Readonly<Partial<Record<Parent, Dependents>>>
  /** Deletes a dependent row ahead of its parent, if it exists. */
  readonly drop?: (key: string) => void
  /** Present if the table stores the owner of each row itself. Such a table does not call `onChange`. */
  readonly accounts?: OwnAccounts
  keys(): Iterable<string>
  /** 0 if there is no such row. */
  bytesAt(key: string): number
  /**
   * Called when a row is set or touched, and after it is deleted. A table may touch a row before it mutates the row, so
   * the new size is not necessarily known during the call.
   */
  onChange: (key: string, isDeleted: boolean) => void
}

/** Bytes by budget. */
export type Growth = Readonly<Record<string, number>>

export const NO_GROWTH: Growth = {}

export interface TableBudget {
  /** The table's `TableRows`. */
  readonly parts: readonly BudgetedRows[]
  /**
   * An upper bound on the bytes that applying the command now would add, to this table and through cascades to other
   * tables. The leader calls it before it proposes the command. A command that adds nothing is never refused.
   */
  growth(op: string, args: readonly unknown[]): Growth
}

export function totalGrowth(growths: Iterable<Growth>): Growth {
  const total: Record<string, number> = {}
  for (const growth of growths) {
    for (const [name, bytes] of Object.entries(growth)) total[name] = (total[name] ?? 0) + bytes
  }
  return total
}

/**
 * The heap use of a string. V8 uses one byte per character only if every character fits in one, so any string that is
 * not ASCII is counted with two bytes per character.
 */
export const textBytes = (text: string): number => 24 + (Buffer.byteLength(text) === text.length ? 1 : 2) * text.length

/** Estimates the heap use of decoded MessagePack or JSON. */
export function dataBytes(value: unknown): number {
  if (typeof value === 'string') return textBytes(value)
  if (typeof value !== 'object' || value === null) return 0
  if (ArrayBuffer.isView(value)) return 100 + value.byteLength
  let bytes = 48
  if (Array.isArray(value)) for (const item of value) bytes += 8 + dataBytes(item)
  // Property names are counted too. Objects of one kind share their names in memory, but the keys of a dictionary, such
  // as the attributes of a topic, may be chosen by a client.
  else for (const [name, item] of Object.entries(value)) bytes += 8 + name.length + dataBytes(item)
  return bytes
}

export function sumOf<Item>(items: Iterable<Item>, bytesOf: (item: Item) => number): number {
  let bytes = 0
  for (const item of items) bytes += bytesOf(item)
  return bytes
}
