/** A replicated table of named configurations, used for topics and subscription groups. */
import { NAMESPACE } from '../../../domain/topic-flags.ts'
import { assert } from '../../../lib/assert.ts'
import { type AttributeChanges, type Attributes, alterAttributes } from './attributes.ts'
import { command, commandGrowth, commandHandlers, defineCommands, listCommand, unchecked } from '../common/commands.ts'
import { arrayOf, isString } from '../../../lib/guards.ts'
import type { AppliedAt, Apply, Command, ReplicatedTable } from '../common/ports.ts'
import { type RowIndex, TableRows } from './table-rows.ts'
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
  readonly commands: ConfigCommands<Row>
  readonly budgetName: string
  /** Memory that a row causes outside the table. */
  readonly extraBytes?: (row: Row) => number
  /** Carries something over from the row that an `update` replaces. It must be deterministic. */
  readonly replaced?: (row: Row, previous: Row | undefined) => Row
  /** The bytes that the `changed` callback would add to other tables. */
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

export function configCommands<Row extends Config>(table: string) {
  // oxlint-disable-next-line unicorn/consistent-function-scoping -- it captures the type of the rows
  const isRow = (value: unknown): value is Row => typeof value === 'object' && value !== null
  return defineCommands(table, {
    /** Adds the missing rows of a new group. */
    initialize: command({ rows: arrayOf(isRow) }),
    /** Adds the rows whose names do not exist. */
    create: listCommand(isRow),
    /** Replaces the rows and merges their attributes. `changes` may be shorter than `rows`. */
    update: command({ rows: arrayOf(isRow), changes: arrayOf(unchecked<AttributeChanges>) }),
    /** Gives the row a namespace unless it has one. Returns its namespace, or null if there is no such row. */
    claim: command({ name: isString, namespace: isString }).returns<string | null>(),
    /** Changes only the version, so that the row is registered again. */
    touch: command({ name: isString }),
    /** Removes the row and, through `deleted`, related rows in other tables. */
    delete: command({ name: isString, detail: unchecked<unknown> }).from((name: string, detail?: unknown) => ({
      name,
      detail,
    })),
  })
}

type ConfigCommands<Row extends Config> = ReturnType<typeof configCommands<Row>>

/** Cannot collide with a topic or group, because `@` is not allowed in names. */
const VERSION_KEY = '@version'
const FIRST_VERSION: TableVersion = { timestampMs: 0, counter: 0 }

export class ConfigTable<Row extends Config> implements ReplicatedTable {
  readonly name: string
  readonly commands: ConfigCommands<Row>
  readonly apply: Apply
  readonly budget: TableBudget
  readonly #deps: ConfigTableDeps<Row>
  readonly #rows: TableRows<Row>
  /** In ascending order. */
  readonly names: ReturnType<TableRows<Row>['indexKeys']>
  #version: TableVersion = FIRST_VERSION
  #isVersionChanged = false

  constructor(deps: ConfigTableDeps<Row>) {
    const { commands } = deps
    this.commands = commands
    this.name = commands.create.table
    this.#deps = deps
    this.#rows = new TableRows<Row>({
      name: deps.budgetName,
      bytes: (row) => dataBytes(row) + (deps.extraBytes?.(row) ?? 0),
    })
    this.names = this.#rows.indexKeys()
    this.budget = {
      parts: [this.#rows],
      growth: commandGrowth(commands, {
        initialize: ({ rows }) => this.#growth(rows),
        create: (rows) => this.#growth(rows),
        update: ({ rows, changes }) => this.#growth(rows, changes),
      }),
    }
    this.apply = commandHandlers(commands, {
      initialize: ({ rows }, at) => {
        const added = this.#rowsOf(rows).filter((row) => !this.has(deps.nameOf(row)))
        for (const row of added) this.#rows.set(deps.nameOf(row), row)
        if (added.length > 0) this.#advanceVersion(at)
      },
      create: (rows, at) => {
        const { size } = this
        for (const row of this.#rowsOf(rows)) {
          if (this.has(deps.nameOf(row))) continue
          this.#rows.set(deps.nameOf(row), row)
          deps.changed?.(row, undefined)
        }
        if (this.size > size) this.#advanceVersion(at)
      },
      update: ({ rows, changes }, at) => {
        this.#rowsOf(rows).forEach((row, position) => {
          const name = deps.nameOf(row)
          const previous = this.get(name)
          const updated = this.#updated(row, previous, changes[position])
          this.#rows.set(name, updated)
          deps.changed?.(updated, previous)
        })
        this.#advanceVersion(at)
      },
      claim: ({ name, namespace }, at) => {
        const row = this.get(name)
        if (row === undefined || NAMESPACE in row.attributes) return row?.attributes[NAMESPACE] ?? null
        this.#rows.set(name, { ...row, attributes: { ...row.attributes, [NAMESPACE]: namespace } })
        this.#advanceVersion(at)
        return namespace
      },
      touch: ({ name }, at) => {
        if (this.has(name)) this.#advanceVersion(at)
      },
      delete: ({ name, detail }, at) => {
        const row = this.get(name)
        this.#rows.delete(name)
        deps.deleted(name, detail, row)
        if (row !== undefined) this.#advanceVersion(at)
      },
    })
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

  /** The names of the rows that a command of this table affects. */
  namesIn(command: Command): string[] {
    const { initialize, create, update, claim, touch, delete: remove } = this.commands
    const { name } = claim.argsOf(command) ?? touch.argsOf(command) ?? remove.argsOf(command) ?? {}
    if (name !== undefined) return [name]
    const rows = create.argsOf(command) ?? (initialize.argsOf(command) ?? update.argsOf(command))?.rows ?? []
    return rows.map(this.#deps.nameOf)
  }

  /** The growth of an `update` if `changes` is given. Otherwise that of a creation, which skips existing rows. */
  #growth(rows: readonly Row[], changes?: readonly AttributeChanges[]): Growth {
    const { nameOf, budgetName, cascadeGrowth } = this.#deps
    return totalGrowth(
      this.#rowsOf(rows).flatMap((row, position) => {
        const previous = this.get(nameOf(row))
        if (changes === undefined && previous !== undefined) return []
        const next = changes === undefined ? row : this.#updated(row, previous, changes[position])
        return [{ [budgetName]: this.#rows.growth(nameOf(row), next) }, cascadeGrowth?.(next, previous) ?? NO_GROWTH]
      }),
    )
  }

  #advanceVersion({ timestampMs }: AppliedAt): void {
    this.#version = { timestampMs, counter: this.#version.counter + 1 }
    this.#isVersionChanged = true
  }

  #updated(row: Row, previous: Row | undefined, changes: unknown): Row {
    const updated = { ...row, attributes: alterAttributes(previous?.attributes ?? {}, changesOf(changes)) }
    return this.#deps.replaced?.(updated, previous) ?? updated
  }

  #rowsOf(rows: readonly Row[]): Row[] {
    return rows.map((row) => this.#rowOf(row))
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

function identity<Row>(row: Row): Row {
  return row
}
