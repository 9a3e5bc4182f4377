/** Budgets, and the rows that are charged to them (docs/operations/limits.md). */
import { arrayOf, between, type Guarded, isBoolean, isCount, isString, maybe, shape } from '../../lib/guards.ts'
import { defineContracts } from './contract.ts'
import * as field from './fields.ts'

const amounts = { bytes: isCount, rows: isCount, maxBytes: isCount }

/**
 * The broker's own rows have an empty owner. `maxBytes` is how much the owner may hold while the usage of the others
 * stays as it is.
 */
export const OwnerUsage = shape({ owner: isString, ...amounts })
export type OwnerUsage = Guarded<typeof OwnerUsage>

export const BudgetUsage = shape({
  name: isString,
  ...amounts,
  isCache: isBoolean,
  ownerCount: isCount,
  /** Requests that this node has refused since it started. */
  refusals: isCount,
  /** The largest owners, in descending order. */
  owners: arrayOf(OwnerUsage),
})
export type BudgetUsage = Guarded<typeof BudgetUsage>

export const usageContracts = defineContracts({
  /** The leader's budgets with their largest owners (`broker/foundation/limits/ledger.ts`). */
  getUsage: { request: shape({ maxOwners: between(0, 100) }), result: arrayOf(BudgetUsage) },
  /**
   * A page of the rows that are charged to a budget, in key order. Needs `Update`, because the keys include the secret
   * ids of JMS leases.
   */
  listRows: {
    request: shape({ budget: field.keyword, owner: maybe(field.name), after: maybe(field.rowKey) }),
    result: shape({ rows: arrayOf(shape({ key: isString, owner: isString, bytes: isCount })), hasMore: isBoolean }),
  },
  /** Keys that do not exist are ignored. */
  deleteRows: {
    request: shape({ budget: field.keyword, keys: arrayOf(field.rowKey, 1_000) }),
    result: shape({ deleted: isCount, failures: arrayOf(shape({ key: isString, reason: isString })) }),
  },
})
