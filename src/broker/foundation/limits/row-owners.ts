/**
 * Charges every row of the replicated tables to an owner, and admits the commands that would add to them.
 *
 * A row belongs to the owner of the last command that created or enlarged it, so nobody can grow a row at another's
 * expense. This is itself a replicated table: it has a row `budget/key` for each row that a client owns.
 */
import { assert, present } from '../../../lib/assert.ts'
import { arrayOf, isString } from '../../../lib/guards.ts'
import {
  type BudgetedRows,
  dataBytes,
  type Growth,
  NO_GROWTH,
  type OwnedRow,
  type Parent,
  sumOf,
  type TableBudgetSpec,
} from '../common/budgets.ts'
import { brokerError } from '../common/errors.ts'
import { command, commandHandlers, defineCommands } from '../common/commands.ts'
import type { Command, ReplicatedTable } from '../common/ports.ts'
import type { Budget, Ledger } from './ledger.ts'
import { BROKER_OWNER } from './owner.ts'

export interface RowOwnersDeps {
  readonly ledger: Ledger
  readonly tables: readonly ReplicatedTable[]
  readonly budgets: ReadonlyMap<string, TableBudgetSpec>
  /** Has the options that `budgets` name. */
  readonly options: object
}

/** Room in the budgets that is held for a proposal until it is applied or can no longer commit. */
export interface Reservation {
  /** Call exactly once. */
  release(): void
}

/** The sum of all budgets of replicated tables. */
export const STATE_BUDGET = 'replicatedState'
/**
 * Limits for one command: its decoded size, and what it adds to the tables. Applying takes time in proportion to them.
 * A row costs at least 200 bytes, so this also limits the number of rows.
 */
export const COMMAND_BYTES_MAX = 16 << 20

/** The dependent rows that one entry may delete with their topic or group. Deleting a row takes about 5 µs. */
const CASCADE_ROWS_MAX = 5_000
const DROPPED_ROWS_MAX = 2_000

const NOTHING_RESERVED: Reservation = { release() {} }

interface Charge {
  owner: string
  bytes: number
  /**
   * The value of `#snapshots` when the row last changed. If the two are still equal, the row is already counted in
   * `changedBytes`.
   */
  changedAfter: number
  /**
   * For a short-lived row: the value of `#snapshots` when the row was added. If the two are still equal, no snapshot
   * has the row.
   */
  readonly addedAfter?: number
}

interface Meter {
  readonly name: string
  readonly rows: BudgetedRows
  readonly budget: Budget
  readonly charges: Map<string, Charge>
  /** Keys that have changed since they were last measured. */
  readonly unsettled: Set<string>
  /** Keys whose owner has changed since the last snapshot. */
  readonly reassigned: Set<string>
}

const ownerCommands = defineCommands('owners', {
  /** Deletes the listed rows of a budget ahead of their topic or group. */
  drop: command({ budget: isString, keys: arrayOf(isString) }),
})

export class RowOwners implements ReplicatedTable {
  readonly name = ownerCommands.drop.table
  readonly budget = { exempt: 'the size of each row includes its entry here' }
  #tables: ReadonlyMap<string, ReplicatedTable> = new Map()
  /** In the order of their keys in this table. */
  readonly #meters = new Map<string, Meter>()
  readonly #unsettled: Meter[] = []
  #payer = BROKER_OWNER
  #snapshots = 0
  #changedBytes = 0

  /** Starts the accounting. Called once, with all other tables. */
  track({ ledger, tables, budgets, options }: RowOwnersDeps): void {
    this.#tables = new Map(tables.map((table) => [table.name, table]))
    const total = ledger.budget({ name: STATE_BUDGET, size: 1, remedy: 'delete state that is no longer used' })
    const parts = tables.flatMap(({ budget }) => ('parts' in budget ? budget.parts : []))
    for (const { budgetName = '' } of parts) assert(budgets.has(budgetName), 'no feature has the budget %', budgetName)
    const specs = [...budgets].sort(([a], [b]) => (a < b ? -1 : 1))
    for (const [name, { size, unitBytes = 1, remedy, isCache, isSeparate }] of specs) {
      const [rows, ...others] = parts.filter(({ budgetName }) => budgetName === name)
      assert(rows !== undefined && others.length === 0, 'exactly one part of a table must have the budget %', name)
      assert(typeof size === 'number' || size in options, 'the budget % names an unknown option', name)
      const budget = ledger.budget({
        name,
        size:
          typeof size === 'number'
            ? size
            : { option: size, maxBytes: () => Number(Reflect.get(options, size)) * unitBytes },
        remedy,
        isCache,
        parent: isCache === true || isSeparate === true ? undefined : total,
      })
      const meter: Meter = { name, rows, budget, charges: new Map(), unsettled: new Set(), reassigned: new Set() }
      this.#meters.set(name, meter)
      if (rows.accounts !== undefined) {
        rows.accounts.payer = () => this.#payer
        rows.accounts.charge = (owner, bytes, count) => budget.charge(owner, bytes, count)
      }
      rows.onChange = (key, isDeleted) => {
        if (isDeleted) return this.#measure(meter, key)
        if (meter.unsettled.size === 0) this.#unsettled.push(meter)
        meter.unsettled.add(key)
      }
    }
  }

  /** About the size of the rows that the next snapshot must encode. */
  get changedBytes(): number {
    return this.#changedBytes
  }

  /** Called during apply. Charges the changes made so far to the previous owner, and the following ones to `owner`. */
  chargeTo(owner: string): void {
    for (let meter = this.#unsettled.pop(); meter !== undefined; meter = this.#unsettled.pop()) {
      for (const key of meter.unsettled) this.#measure(meter, key)
      meter.unsettled.clear()
    }
    this.#payer = owner
  }

  /**
   * Returns `BROKER_OWNER` if the row does not exist, or its table belongs to an extension that this node runs without.
   */
  ownerOf(budget: string, key: string): string {
    return (this.#meters.has(budget) ? this.#chargeOf(budget, key)?.owner : undefined) ?? BROKER_OWNER
  }

  has(budget: string, key: string): boolean {
    return this.#chargeOf(budget, key) !== undefined
  }

  /**
   * Whether the owner of a row holds at least as much of the row's budget as the average owner. For a budget with
   * `isCache`, the answer is the same on all replicas.
   */
  isAboveAverage(budget: string, key: string, unit: 'bytes' | 'rows'): boolean {
    return this.#meter(budget).budget.isAboveAverage(this.ownerOf(budget, key), unit)
  }

  /** The rows of a budget, in unspecified order. The iterator remains valid while the table changes. */
  *rowsOf(budget: string): Generator<OwnedRow> {
    const { rows, charges } = this.#meter(budget)
    yield* rows.accounts?.rows() ?? []
    for (const [key, { owner, bytes }] of charges) yield { key, owner, bytes }
  }

  /** The check that precedes every proposal of a command. Returns `BROKER_LIMIT_EXCEEDED` if it fails. */
  admit({ table, op, args, owner = BROKER_OWNER }: Command, bytes = dataBytes(args)): Reservation | Error {
    if (bytes > COMMAND_BYTES_MAX) return tooLarge(owner, bytes)
    if (table === this.name) return NOTHING_RESERVED
    const { budget } = present(this.#tables.get(table), 'the table of a command')
    return this.reserve(owner, 'growth' in budget ? budget.growth(op, args) : NO_GROWTH)
  }

  /** Throws the error of `admit` unless all `commands` fit together. */
  checkRoom(commands: readonly Command[]): void {
    const reservations: Reservation[] = []
    try {
      for (const command of commands) {
        const reservation = this.admit(command)
        if (reservation instanceof Error) throw reservation
        reservations.push(reservation)
      }
    } finally {
      for (const reservation of reservations) reservation.release()
    }
  }

  /** Like `admit`, for a part of a command that several owners share. */
  reserve(owner: string, growth: Growth): Reservation | Error {
    const amounts = Object.entries(growth).filter(([, bytes]) => bytes > 0)
    if (amounts.length === 0) return NOTHING_RESERVED
    const total = amounts.reduce((sum, [, bytes]) => sum + bytes, 0)
    if (total > COMMAND_BYTES_MAX) return tooLarge(owner, total)
    const reserved: (readonly [Budget, number])[] = []
    const release = (): void => {
      for (const [budget, bytes] of reserved) budget.reserve(owner, -bytes)
    }
    for (const [name, bytes] of amounts) {
      const { budget } = this.#meter(name)
      const refusal = budget.refusal(owner, bytes)
      if (refusal !== undefined) {
        release()
        return refusal
      }
      budget.reserve(owner, bytes)
      reserved.push([budget, bytes])
    }
    return { release }
  }

  /** See `Budget.isCrowded`. It concerns the owner of the row. */
  isCrowded(budget: string, key: string): boolean {
    return this.#meter(budget).budget.isCrowded(this.ownerOf(budget, key))
  }

  /** See `Budget.headroomRefusal`. */
  headroomRefusal(budget: string, owner: string, bytes: number): Error | undefined {
    return this.#meter(budget).budget.headroomRefusal(owner, bytes)
  }

  /**
   * Recounts every row, and describes where the ledger differs. For checkers; it takes time in proportion to the
   * tables.
   */
  discrepancies(): string[] {
    const found: string[] = []
    for (const { name, rows, budget } of this.#meters.values()) {
      const counted = new Map<string, { bytes: number; rows: number }>()
      for (const key of rows.keys()) {
        if (rows.bytesAt(key) === 0) continue
        const owner = this.ownerOf(name, key)
        const sum = counted.get(owner) ?? { bytes: 0, rows: 0 }
        counted.set(owner, { bytes: sum.bytes + rows.bytesAt(key), rows: sum.rows + 1 })
      }
      const charged = new Map(budget.usage(Infinity).owners.map((usage) => [usage.owner, usage]))
      for (const owner of new Set([...counted.keys(), ...charged.keys()])) {
        const [actual, booked] = [counted, charged].map((sums) => {
          const sum = sums.get(owner)
          return `${sum?.bytes ?? 0} bytes in ${sum?.rows ?? 0} rows`
        })
        if (actual !== booked) found.push(`"${owner}" has ${actual} of ${name}, but is charged ${booked}`)
      }
    }
    return found
  }

  /**
   * A command that deletes some of the rows that depend on a topic or group, if there are too many to delete with it in
   * one entry. Budgets in `kept` are left alone.
   */
  excessOf(parent: Parent, name: string, kept: readonly string[] = []): Command | undefined {
    const parts = [...this.#meters.values()]
      .filter((meter) => !kept.some((other) => other === meter.name))
      .map((meter) => ({ meter, count: meter.rows.dependents?.[parent]?.count(name) ?? 0 }))
    if (sumOf(parts, ({ count }) => count) <= CASCADE_ROWS_MAX) return undefined
    const { meter } = parts.reduce((a, b) => (b.count > a.count ? b : a))
    const keys: string[] = []
    for (const key of meter.rows.dependents?.[parent]?.values(name) ?? []) if (keys.push(key) >= DROPPED_ROWS_MAX) break
    return ownerCommands.drop({ budget: meter.name, keys })
  }

  readonly apply = commandHandlers(ownerCommands, {
    drop: ({ budget, keys }) => {
      const { rows } = this.#meter(budget)
      for (const key of keys) rows.drop?.(key)
    },
  })

  takeChanges(): ReadonlyMap<string, unknown> {
    const changes = new Map<string, unknown>()
    this.#snapshots++
    this.#changedBytes = 0
    for (const { name, charges, reassigned } of this.#meters.values()) {
      for (const key of reassigned) {
        const owner = charges.get(key)?.owner
        changes.set(`${name}/${key}`, owner === BROKER_OWNER ? undefined : owner)
      }
      reassigned.clear()
    }
    return changes
  }

  *rows(): Generator<readonly [key: string, value: unknown]> {
    for (const { name, charges } of this.#meters.values()) {
      for (const key of [...charges.keys()].sort()) {
        const owner = charges.get(key)?.owner
        if (owner !== BROKER_OWNER) yield [`${name}/${key}`, owner]
      }
    }
  }

  /** Must follow the loading of all other tables. */
  load(rows: Iterable<readonly [key: string, value: unknown]>): void {
    const owners = new Map(rows)
    // Rows share the string of their owner.
    const names = new Map<string, string>()
    this.#unsettled.length = 0
    for (const { name, rows: part, budget, charges, unsettled, reassigned } of this.#meters.values()) {
      if (part.accounts !== undefined) continue
      for (const { owner, bytes } of charges.values()) budget.release(owner, bytes)
      for (const keys of [charges, unsettled, reassigned]) keys.clear()
      for (const key of part.keys()) {
        const stored = owners.get(`${name}/${key}`) ?? BROKER_OWNER
        assert(typeof stored === 'string', 'an owner must be a string')
        const charge = { owner: names.get(stored) ?? stored, bytes: part.bytesAt(key), changedAfter: -1 }
        if (charge.bytes === 0) continue
        names.set(stored, charge.owner)
        charges.set(key, charge)
        budget.charge(charge.owner, charge.bytes)
      }
    }
  }

  #meter(name: string): Meter {
    return present(this.#meters.get(name), 'the meter of a budget')
  }

  #chargeOf(budget: string, key: string): Pick<Charge, 'owner'> | undefined {
    const { rows, charges } = this.#meter(budget)
    return rows.accounts?.rowAt(key) ?? charges.get(key)
  }

  #measure({ rows, budget, charges, reassigned }: Meter, key: string): void {
    const bytes = rows.bytesAt(key)
    const charge = charges.get(key)
    this.#changedBytes += bytes - (charge?.changedAfter === this.#snapshots ? charge.bytes : 0)
    if (charge !== undefined) charge.changedAfter = this.#snapshots
    if (bytes === (charge?.bytes ?? 0)) return
    const previous = charge?.owner ?? BROKER_OWNER
    const isEnlarged = bytes > (charge?.bytes ?? 0) && this.#payer !== BROKER_OWNER
    const owner = bytes === 0 ? BROKER_OWNER : isEnlarged ? this.#payer : previous
    const isUnsaved = charge === undefined && rows.isShortLived === true && !reassigned.has(key)
    if (bytes === 0 && charge?.addedAfter === this.#snapshots) reassigned.delete(key)
    else if (owner !== previous) reassigned.add(key)
    if (bytes > 0) budget.charge(owner, bytes)
    if (isUnsaved) {
      return void charges.set(key, { owner, bytes, changedAfter: this.#snapshots, addedAfter: this.#snapshots })
    }
    if (charge === undefined) return void charges.set(key, { owner, bytes, changedAfter: this.#snapshots })
    budget.release(previous, charge.bytes)
    if (bytes === 0) return void charges.delete(key)
    charge.owner = owner
    charge.bytes = bytes
  }
}

function tooLarge(owner: string, bytes: number): Error {
  return brokerError(
    'BROKER_LIMIT_EXCEEDED',
    `one change by ${owner === BROKER_OWNER ? 'the broker' : owner} needs ${bytes} bytes and is limited to ` +
      `${COMMAND_BYTES_MAX}; split it into smaller requests`,
  )
}
