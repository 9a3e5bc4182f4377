/** Budgets and the rows that are charged to them, a RaftMQ extension (docs/operations/limits.md). */
import {
  defineBody,
  defineRequestBody,
  flag,
  integer,
  listOf,
  objectOf,
  optional,
  required,
  text,
} from '../../net/shape.ts'

const amounts = { bytes: required(integer), rows: required(integer), maxBytes: required(integer) }

/** Request body of GET_USAGE. */
export const UsageQuery = defineRequestBody({ maxOwners: required(integer) })

/** Response body of GET_USAGE. The broker's own rows have an empty owner. */
export const UsageReport = defineBody({
  budgets: required(
    listOf(
      objectOf({
        name: required(text),
        ...amounts,
        isCache: required(flag),
        ownerCount: required(integer),
        refusals: required(integer),
        owners: required(listOf(objectOf({ owner: required(text), ...amounts }))),
      }),
    ),
  ),
})

/** Request body of LIST_ROWS. */
export const RowQuery = defineRequestBody({ budget: required(text), owner: optional(text), after: optional(text) })

/** Request body of DELETE_ROWS. */
export const RowKeys = defineRequestBody({ budget: required(text), keys: required(listOf(text)) })
