/**
 * A replicated table of named configurations, used for topics and subscription groups.
 *
 * | op | arguments | effect |
 * | --- | --- | --- |
 * | `initialize` | rows | adds the missing rows; initializes a new group |
 * | `create` | one row each | adds the rows whose names do not exist |
 * | `update` | rows, attribute changes per row | replaces the rows and merges their attributes |
 * | `touch` | name | changes only the version, so that the row is registered again |
 * | `delete` | name, detail | removes the row and, through `deleted`, related rows in other tables |
 */
import { assert } from '../../../lib/assert.ts'
import { type AttributeChanges, type Attributes, alterAttributes } from './attributes.ts'
import type { Command, ReplicatedTable } from '../common/ports.ts'
import { type RowIndex, TableRows, unknownOperation } from './table-rows.ts'
import { dataBytes, type Growth, NO_GROWTH, type TableBudget, totalGrowth } from '../common/budgets.ts'

export interface Config {
  readonly attributes: Attributes
}

/** Incremented by every change to the table. Name servers and admin tools compare it (RocketMQ DataVersion). */
export interface TableVersion {
  readonly timestampMs: number
  readonly counter: number
}

export interface ConfigTableDeps<Row extends Config> {
  readonly name: string
  readonly budgetName: string
  /** Memory that a row causes outside the table. */
  readonly extraBytes?: (row: Row) => number
  /** Carries something over from the row that an `update` replaces. It must be deterministic. */
  readonly replaced?: (row: Row, previous: Row | undefined) => Row
  /** What `changed` would add to other tables. */
  readonly cascadeGrowth?: ((row: Row, previous: Row | undefined) => Growth) | undefined
  /** Returns the name of a row from the log or a snapshot. */
  readonly nameOf: (row: Row) => string
  /** Applied to every row from the log or a snapshot, so it must be deterministic. */
  readonly normalize?: (row: Row) => Row
  /** Updates other tables after a `create` or an `update`. Runs during apply, so it must be deterministic. */
  readonly changed?: ((row: Row, previous: Row | undefined) => void) | undefined
  /** Removes related rows from other tables after a delete. Runs during apply, so it must be deterministic. */
  readonly deleted: (name: string, detail: unknown, row: Row | undefined) => void
}

type ConfigOp = 'initialize' | 'create' | 'update' | 'touch' | 'delete'

/** Cannot collide with a topic or group, because `@` is not allowed in names. */
const VERSION_KEY = '@version'
const FIRST_VERSION: TableVersion = { timestampMs: 0, counter: 0 }

export class ConfigTable<Row extends Config> implements ReplicatedTable {
  readonly name: string
  readonly budget: TableBudget
  readonly #deps: ConfigTableDeps<Row>
  readonly #rows: TableRows<Row>
  /** In ascending order. */
  readonly names: ReturnType<TableRows<Row>['indexKeys']>
  #version: TableVersion = FIRST_VERSION
  #isVersionChanged = false

  constructor(deps: ConfigTableDeps<Row>) {
    this.name = deps.name
    this.#deps = deps
    this.#rows = new TableRows<Row>({
      name: deps.budgetName,
      bytes: (row) => dataBytes(row) + (deps.extraBytes?.(row) ?? 0),
    })
    this.names = this.#rows.indexKeys()
    this.budget = { parts: [this.#rows], growth: (op, args) => this.#growth(op, args) }
  }

  get version(): TableVersion {
    return this.#version
  }

  get size(): number {
    return this.#rows.size
  }

  get(name: string): Row | undefined {
    return this.#rows.get(name)
  }

  has(name: string): boolean {
    return this.#rows.has(name)
  }

  /** All rows, in unspecified order. */
  all(): Iterable<Row> {
    return this.#rows.values()
  }

  /** See `TableRows.indexBy`. */
  indexBy(valueOf: (row: Row) => string | undefined): RowIndex {
    return this.#rows.indexBy(valueOf)
  }

  namesWithPrefix(prefix: string): string[] {
    return this.names.withPrefix(prefix)
  }

  apply(op: string, args: readonly unknown[], at: { readonly timestampMs: number }): undefined {
    if (!this.#change(op, args)) return undefined
    this.#version = { timestampMs: at.timestampMs, counter: this.#version.counter + 1 }
    this.#isVersionChanged = true
    return undefined
  }

  takeChanges(): ReadonlyMap<string, unknown> {
    const changes = this.#rows.takeChanges(identity)
    if (this.#isVersionChanged) changes.set(VERSION_KEY, this.#version)
    this.#isVersionChanged = false
    return changes
  }

  *rows(): Generator<readonly [key: string, value: unknown]> {
    // '@' sorts after digits, '%' and '-' but before letters, so the version row is merged in key order.
    let isVersionDue = this.#version.counter > 0
    for (const row of this.#rows.sorted(identity)) {
      if (isVersionDue && row[0] > VERSION_KEY) {
        isVersionDue = false
        yield [VERSION_KEY, this.#version]
      }
      yield row
    }
    if (isVersionDue) yield [VERSION_KEY, this.#version]
  }

  load(rows: Iterable<readonly [key: string, value: unknown]>): void {
    let version = FIRST_VERSION
    const configs: (readonly [string, unknown])[] = []
    for (const row of rows) {
      if (row[0] === VERSION_KEY) version = versionOf(row[1])
      else configs.push(row)
    }
    this.#rows.load(configs, (value) => this.#rowOf(value))
    this.#version = version
    this.#isVersionChanged = false
  }

  readonly commands = {
    initialize: (rows: readonly Row[]): Command => this.#command('initialize', [rows]),
    create: (...rows: readonly Row[]): Command => this.#command('create', rows),
    update: (rows: readonly Row[], changes: readonly AttributeChanges[]): Command =>
      this.#command('update', [rows, changes]),
    touch: (name: string): Command => this.#command('touch', [name]),
    delete: (name: string, detail?: unknown): Command => this.#command('delete', [name, detail]),
  }

  /** The names of the rows that a command of this table affects. */
  namesIn({ op, args }: Command): string[] {
    if (op === 'delete' || op === 'touch') return typeof args[0] === 'string' ? [args[0]] : []
    const rows: unknown = op === 'create' ? args : args[0]
    return this.#rowsOf(rows).map((row) => this.#deps.nameOf(row))
  }

  #growth(op: string, args: readonly unknown[]): Growth {
    if (op === 'delete' || op === 'touch') return NO_GROWTH
    const { nameOf, budgetName, cascadeGrowth } = this.#deps
    const changes = isList(args[1]) ? args[1] : []
    return totalGrowth(
      this.#rowsOf(op === 'create' ? args : args[0]).flatMap((row, position) => {
        const previous = this.get(nameOf(row))
        if (op !== 'update' && previous !== undefined) return []
        const next = op === 'update' ? this.#updated(row, previous, changes[position]) : row
        return [{ [budgetName]: this.#rows.growth(nameOf(row), next) }, cascadeGrowth?.(next, previous) ?? NO_GROWTH]
      }),
    )
  }

  /** Returns whether anything changed. */
  #change(op: string, args: readonly unknown[]): boolean {
    switch (op) {
      case 'initialize': {
        const added = this.#rowsOf(args[0]).filter((row) => !this.has(this.#deps.nameOf(row)))
        for (const row of added) this.#rows.set(this.#deps.nameOf(row), row)
        return added.length > 0
      }
      case 'create': {
        const { size } = this
        for (const row of this.#rowsOf(args)) {
          if (this.has(this.#deps.nameOf(row))) continue
          this.#rows.set(this.#deps.nameOf(row), row)
          this.#deps.changed?.(row, undefined)
        }
        return this.size > size
      }
      case 'update': {
        const changes = args[1]
        assert(isList(changes), 'update must have attribute changes')
        this.#rowsOf(args[0]).forEach((row, position) => {
          const name = this.#deps.nameOf(row)
          const previous = this.get(name)
          const updated = this.#updated(row, previous, changes[position])
          this.#rows.set(name, updated)
          this.#deps.changed?.(updated, previous)
        })
        return true
      }
      case 'touch':
        return this.has(String(args[0]))
      case 'delete': {
        const name = args[0]
        assert(typeof name === 'string', 'delete must have a name')
        const row = this.get(name)
        this.#rows.delete(name)
        this.#deps.deleted(name, args[1], row)
        return row !== undefined
      }
      default:
        return unknownOperation(this.name, op)
    }
  }

  #updated(row: Row, previous: Row | undefined, changes: unknown): Row {
    const updated = { ...row, attributes: alterAttributes(previous?.attributes ?? {}, changesOf(changes)) }
    return this.#deps.replaced?.(updated, previous) ?? updated
  }

  #command(op: ConfigOp, args: readonly unknown[]): Command {
    return { table: this.name, op, args }
  }

  #rowsOf(value: unknown): Row[] {
    assert(Array.isArray(value), 'rows must be an array')
    return value.map((row: unknown) => this.#rowOf(row))
  }

  /** The log and snapshots contain only what this table wrote, so a wrong shape is a bug. */
  #rowOf(value: unknown): Row {
    assert(typeof value === 'object' && value !== null, 'row must be an object')
    // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- bytes that this table wrote, under a checksum
    const row = value as Row
    assert(typeof this.#deps.nameOf(row) === 'string', 'row must have a name')
    return this.#deps.normalize?.(row) ?? row
  }
}

function versionOf(value: unknown): TableVersion {
  assert(typeof value === 'object' && value !== null, 'version row must be an object')
  assert('counter' in value && typeof value.counter === 'number', 'version row must have a counter')
  assert('timestampMs' in value && typeof value.timestampMs === 'number', 'version row must have a timestamp')
  return { timestampMs: value.timestampMs, counter: value.counter }
}

/** The value was validated by `checkAttributeChanges` before it was proposed. */
function changesOf(value: unknown): AttributeChanges {
  const changes: Record<string, string> = {}
  for (const [name, text] of Object.entries(value ?? {})) changes[name] = String(text)
  return changes
}

function isList(value: unknown): value is readonly unknown[] {
  return Array.isArray(value)
}

function identity<Row>(row: Row): Row {
  return row
}
