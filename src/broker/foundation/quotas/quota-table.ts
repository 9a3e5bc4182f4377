/**
 * The cluster-wide table of quotas. A quota outlives its user, topic or group, so deleting one of those does not lift
 * it.
 */
import { QuotaChange, QuotaEntity, QuotaRow } from '../../../domain/contracts/quotas.ts'
import { assert } from '../../../lib/assert.ts'
import { DEFAULT_QUOTA, QUOTA_LIMITS, QUOTA_TYPES, type QuotaLimitName, type QuotaType } from '../../../domain/quota.ts'
import { type TableBudget, textBytes } from '../common/budgets.ts'
import { command, commandGrowth, commandHandlers, defineCommands } from '../common/commands.ts'
import type { ReplicatedTable } from '../common/ports.ts'
import { RowTable } from '../metadata/table-rows.ts'

const TABLE = 'quotas'
/** A row and its entries in the indexes, without its name. */
const ROW_BYTES = 160

export function entityOf(key: string): QuotaEntity | undefined {
  const type = QUOTA_TYPES.find((one) => key.startsWith(`${one}:`))
  return type && { type, name: key.slice(type.length + 1) }
}

const keyOf = ({ type, name }: QuotaEntity): string => `${type}:${name}`

export const quotaCommands = defineCommands(TABLE, {
  /** Changes the limits that it names. A quota without limits is removed, as by `delete`. */
  set: command({ change: QuotaChange })
    .returns<boolean>()
    .from(({ type, name, messagesPerSecond, bytesPerSecond, connections }: QuotaChange) => ({
      change: { type, name, messagesPerSecond, bytesPerSecond, connections },
    })),
  /** Returns whether there was a quota. */
  delete: command({ entity: QuotaEntity })
    .returns<boolean>()
    .from(({ type, name }: QuotaEntity) => ({ entity: { type, name } })),
})

export class QuotaTable extends RowTable<QuotaRow> implements ReplicatedTable {
  readonly name = TABLE
  readonly clusterWide = this.share()
  readonly budget: TableBudget = {
    parts: [this.stored],
    growth: commandGrowth(quotaCommands, {
      set: ({ change: { type, name } }) => ({ quotas: this.stored.growth(keyOf({ type, name }), { type, name }) }),
    }),
  }
  readonly #byType: Record<QuotaType, Map<string, QuotaRow>> = { user: new Map(), topic: new Map(), group: new Map() }

  constructor() {
    super({ name: 'quotas', bytes: (_row, key) => ROW_BYTES + textBytes(key) }, { decode })
  }

  has(key: string): boolean {
    return this.stored.has(key)
  }

  exists(entity: QuotaEntity): boolean {
    return this.has(keyOf(entity))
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

  readonly apply = commandHandlers(quotaCommands, {
    set: ({ change }) => {
      const { type, name } = change
      const current = this.#byType[type].get(name)
      const limits: Partial<Record<QuotaLimitName, number | 'unlimited'>> = {}
      for (const limit of QUOTA_LIMITS) {
        const value = change[limit] ?? current?.[limit]
        if (value !== undefined && value !== 'default') limits[limit] = value
      }
      if (Object.keys(limits).length === 0) return this.#delete(change)
      this.put(keyOf(change), { type, name, ...limits })
      return true
    },
    delete: ({ entity }) => this.#delete(entity),
  })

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
    const existed = this.exists(entity)
    this.put(keyOf(entity), undefined)
    return existed
  }
}

function decode(row: unknown, key: string): QuotaRow {
  assert(QuotaRow(row), 'invalid quota %', key)
  return row
}
