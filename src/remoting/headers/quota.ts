/** Headers for quotas, a RaftMQ extension. */
import { defineHeader, string } from '../header.ts'

const entity = { type: string.required(), name: string.required() }

/** SET_QUOTA. A limit is a positive integer, `unlimited` or `default`. */
export const SetQuotaRequestHeader = defineHeader({
  ...entity,
  messagesPerSecond: string.optional(),
  bytesPerSecond: string.optional(),
  connections: string.optional(),
})

/** DELETE_QUOTA. */
export const DeleteQuotaRequestHeader = defineHeader(entity)

/** LIST_QUOTAS. */
export const ListQuotasRequestHeader = defineHeader({ after: string.optional() })
