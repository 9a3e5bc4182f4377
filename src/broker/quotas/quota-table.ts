/**
 * The replicated table of quotas. A quota outlives its user, topic or group, so deleting one of those does not lift it.
 *
 * | op | arguments | effect |
 * | --- | --- | --- |
 * | `set` | `QuotaChange` | changes the limits that it names; a quota without limits is removed |
 * | `delete` | `QuotaEntity` | removes the quota; returns whether there was one |
 */
import { assert } from '../../lib/assert.ts'
import { partitionPoint } from '../../lib/partition-point.ts'
import { DEFAULT_QUOTA, QUOTA_LIMITS, type QuotaLimitName, type QuotaType } from '../../lib/quota.ts'
import { QuotaChange, QuotaEntity, QuotaRow } from './shapes.ts'
import { NO_GROWTH, type TableBudget, textBytes } from '../common/budgets.ts'
import type { Command, ReplicatedTable } from '../common/ports.ts'
import { TableRows, unknownOperation } from '../metadata/table-rows.ts'

const TABLE = 'quotas'
/** A row and its entries in the indexes, without its name. */
const ROW_BYTES = 160

const keyOf = ({ type, name }: QuotaEntity): string => `${type}:${name}`

export class QuotaTable implements ReplicatedTable {
  readonly name = TABLE
  readonly #rows = new TableRows<QuotaRow>({ name: 'quotas', bytes: (_row, key) => ROW_BYTES + textBytes(key) })
  readonly budget: TableBudget = {
    parts: [this.#rows],
    growth: (op, [entity]) =>
      op === 'set' && QuotaEntity(entity)
        ? { quotas: this.#rows.growth(keyOf(entity), { type: entity.type, name: entity.name }) }
        : NO_GROWTH,
  }
  readonly #byType: Record<QuotaType, Map<string, QuotaRow>> = { user: new Map(), topic: new Map(), group: new Map() }
  #sortedKeys: string[] = []

  /** False if no entity of this type has a limit. */
  hasAny(type: QuotaType): boolean {
    return this.#byType[type].size > 0
  }

  /** The entity's own limit, else the default, else Infinity. */
  limitOf(type: QuotaType, name: string, limit: QuotaLimitName): number {
    const rows = this.#byType[type]
    const value = rows.get(name)?.[limit] ?? rows.get(DEFAULT_QUOTA)?.[limit] ?? 'unlimited'
    return value === 'unlimited' ? Infinity : value
  }

  /** Up to `count` quotas after the position `after`, and the position of the last one if more follow. */
  page(after: string, count: number): { readonly quotas: QuotaRow[]; readonly next: string | undefined } {
    const from = partitionPoint(this.#sortedKeys, (key) => key <= after)
    const keys = this.#sortedKeys.slice(from, from + count)
    const next = from + count < this.#sortedKeys.length ? keys.at(-1) : undefined
    return { quotas: keys.flatMap((key) => this.#rows.get(key) ?? []), next }
  }

  apply(op: string, [argument]: readonly unknown[]): unknown {
    assert(QuotaEntity(argument), 'command must name a quota')
    if (op === 'delete') return this.#delete(argument)
    if (op !== 'set') return unknownOperation(TABLE, op)
    assert(QuotaChange(argument), 'command must have valid limits')
    const { type, name } = argument
    const current = this.#byType[type].get(name)
    const limits: Partial<Record<QuotaLimitName, number | 'unlimited'>> = {}
    for (const limit of QUOTA_LIMITS) {
      const value = argument[limit] ?? current?.[limit]
      if (value !== undefined && value !== 'default') limits[limit] = value
    }
    if (Object.keys(limits).length === 0) return this.#delete(argument)
    const [key, row] = [keyOf(argument), { type, name, ...limits }]
    if (current === undefined) this.#sortedKeys.splice(this.#positionOf(key), 0, key)
    this.#rows.set(key, row)
    this.#byType[type].set(name, row)
    return true
  }

  takeChanges(): ReadonlyMap<string, unknown> {
    return this.#rows.takeChanges((row) => row)
  }

  rows(): Iterable<readonly [key: string, value: unknown]> {
    return this.#rows.sorted((row) => row)
  }

  load(rows: Iterable<readonly [key: string, value: unknown]>): void {
    for (const byName of Object.values(this.#byType)) byName.clear()
    this.#rows.load(rows, (row, key) => {
      assert(QuotaRow(row), 'invalid quota %', key)
      this.#byType[row.type].set(row.name, row)
      return row
    })
    this.#sortedKeys = [...this.#rows.keys()].sort()
  }

  #delete(entity: QuotaEntity): boolean {
    const key = keyOf(entity)
    if (!this.#rows.delete(key)) return false
    this.#byType[entity.type].delete(entity.name)
    this.#sortedKeys.splice(this.#positionOf(key), 1)
    return true
  }

  #positionOf(key: string): number {
    return partitionPoint(this.#sortedKeys, (other) => other < key)
  }
}

export const quotaCommands = {
  set({ type, name, messagesPerSecond, bytesPerSecond, connections }: QuotaChange): Command {
    return { table: TABLE, op: 'set', args: [{ type, name, messagesPerSecond, bytesPerSecond, connections }] }
  },
  delete: ({ type, name }: QuotaEntity): Command => ({ table: TABLE, op: 'delete', args: [{ type, name }] }),
}
