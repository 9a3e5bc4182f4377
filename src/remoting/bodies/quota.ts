/** Quotas, a RaftMQ extension. */
import { defineBody, listOf, objectOf, optional, required, text } from '../../net/shape.ts'

/** Response body of LIST_QUOTAS. A limit is a positive integer or `unlimited`. */
export const QuotaList = defineBody({
  quotas: required(
    listOf(
      objectOf({
        type: required(text),
        name: required(text),
        messagesPerSecond: optional(text),
        bytesPerSecond: optional(text),
        connections: optional(text),
      }),
    ),
  ),
  next: optional(text),
})
