/**
 * The cluster-wide table of quotas. A quota outlives its user, topic or group, so deleting one of those does not lift it.
 *
 * | op | arguments | effect |
 * | --- | --- | --- |
 * | `set` | `QuotaChange` | changes the limits that it names; a quota without limits is removed |
 * | `delete` | `QuotaEntity` | removes the quota; returns whether there was one |
 */
import { assert } from '../../../lib/assert.ts'
import { DEFAULT_QUOTA, QUOTA_LIMITS, QUOTA_TYPES, type QuotaLimitName, type QuotaType } from '../../../lib/quota.ts'
import { QuotaChange, QuotaEntity, QuotaRow } from './shapes.ts'
import { NO_GROWTH, type TableBudget, textBytes } from '../common/budgets.ts'
import type { Command, ReplicatedTable } from '../common/ports.ts'
import { RowTable, unknownOperation } from '../metadata/table-rows.ts'

const TABLE = 'quotas'
/** A row and its entries in the indexes, without its name. */
const ROW_BYTES = 160

export function entityOf(key: string): QuotaEntity | undefined {
  const type = QUOTA_TYPES.find((one) => key.startsWith(`${one}:`))
  return type && { type, name: key.slice(type.length + 1) }
}

const keyOf = ({ type, name }: QuotaEntity): string => `${type}:${name}`

export class QuotaTable extends RowTable<QuotaRow> implements ReplicatedTable {
  readonly name = TABLE
  readonly clusterWide = this.share()
  readonly budget: TableBudget = {
    parts: [this.stored],
    growth: (op, [entity]) =>
      op === 'set' && QuotaEntity(entity)
        ? { quotas: this.stored.growth(keyOf(entity), { type: entity.type, name: entity.name }) }
        : NO_GROWTH,
  }
  readonly #byType: Record<QuotaType, Map<string, QuotaRow>> = { user: new Map(), topic: new Map(), group: new Map() }

  constructor() {
    super({ name: 'quotas', bytes: (_row, key) => ROW_BYTES + textBytes(key) }, { decode })
  }

  has(key: string): boolean {
    return this.stored.has(key)
  }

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
    const keys = this.clusterWide.keysAfter(after, count + 1)
    const next = keys.length > count ? keys[count - 1] : undefined
    return { quotas: keys.slice(0, count).flatMap((key) => this.stored.get(key) ?? []), next }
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
    this.put(keyOf(argument), { type, name, ...limits })
    return true
  }

  override load(rows: Iterable<readonly [key: string, value: unknown]>): void {
    super.load(rows)
    for (const byName of Object.values(this.#byType)) byName.clear()
    for (const row of this.stored.values()) this.#byType[row.type].set(row.name, row)
  }

  protected override put(key: string, row: QuotaRow | undefined): void {
    const previous = this.stored.get(key)
    super.put(key, row)
    if (row !== undefined) this.#byType[row.type].set(row.name, row)
    else if (previous !== undefined) this.#byType[previous.type].delete(previous.name)
  }

  #delete(entity: QuotaEntity): boolean {
    const existed = this.has(keyOf(entity))
    this.put(keyOf(entity), undefined)
    return existed
  }
}

function decode(row: unknown, key: string): QuotaRow {
  assert(QuotaRow(row), 'invalid quota %', key)
  return row
}

export const quotaCommands = {
  set({ type, name, messagesPerSecond, bytesPerSecond, connections }: QuotaChange): Command {
    return { table: TABLE, op: 'set', args: [{ type, name, messagesPerSecond, bytesPerSecond, connections }] }
  },
  delete: ({ type, name }: QuotaEntity): Command => ({ table: TABLE, op: 'delete', args: [{ type, name }] }),
}
