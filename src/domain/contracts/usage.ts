/** Budgets, and the rows that are charged to them (docs/operations/limits.md). */
import { arrayOf, between, type Guarded, isBoolean, isCount, isString, maybe, shape } from '../../lib/guards.ts'
import { defineContracts } from './contract.ts'
import * as field from './fields.ts'

const amounts = { bytes: isCount, rows: isCount, maxBytes: isCount }
/** The broker's own rows have an empty owner. */
export const BudgetOwner = shape({ owner: isString, ...amounts })

export const Budget = shape({
  name: isString,
  ...amounts,
  isCache: isBoolean,
  ownerCount: isCount,
  refusals: isCount,
  owners: arrayOf(BudgetOwner),
})
export type Budget = Guarded<typeof Budget>

export const usageContracts = defineContracts({
  /** The leader's budgets with their largest owners (`broker/foundation/limits/ledger.ts`). */
  getUsage: { request: shape({ maxOwners: between(0, 100) }), result: arrayOf(Budget) },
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
