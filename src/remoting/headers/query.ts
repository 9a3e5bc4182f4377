/** Headers for message queries. */
import { int32, integer, name, optional, required, text } from '../../net/shape.ts'
import { defineHeader } from '../header.ts'

/** QUERY_MESSAGE. `indexType` (from 5.5 on) is K for keys, U for unique keys, T for tags. */
export const QueryMessageRequestHeader = defineHeader({
  topic: required(name),
  key: required(text),
  maxNum: required(int32),
  beginTimestamp: required(integer),
  endTimestamp: required(integer),
  indexType: optional(name),
})

/** VIEW_MESSAGE_BY_ID. `offset` is the byte offset in the CommitLog. */
export const ViewMessageRequestHeader = defineHeader({
  topic: optional(name),
  offset: required(integer),
})

/** QUERY_CONSUME_QUEUE. */
export const QueryConsumeQueueRequestHeader = defineHeader({
  topic: optional(name),
  queueId: optional(int32),
  index: optional(integer),
  count: optional(int32),
  consumerGroup: optional(name),
})
