/** Headers for queue and consumer offsets. */
import { flag, int32, integer, name, optional, required } from '../../net/shape.ts'
import { defineHeader } from '../header.ts'

/** QUERY_CONSUMER_OFFSET. */
export const QueryConsumerOffsetRequestHeader = defineHeader({
  consumerGroup: required(name),
  topic: required(name),
  queueId: required(int32),
  setZeroIfNotFound: optional(flag),
})

/** UPDATE_CONSUMER_OFFSET. */
export const UpdateConsumerOffsetRequestHeader = defineHeader({
  consumerGroup: required(name),
  topic: required(name),
  queueId: required(int32),
  commitOffset: required(integer),
  bname: optional(name),
  /** A RaftMQ extension: commit only if the group has no offset. */
  raftmqInitial: optional(flag),
  /** A RaftMQ extension: respond once the leader has the offset, before it is replicated. */
  raftmqBestEffort: optional(flag),
})

/** SEARCH_OFFSET_BY_TIMESTAMP. `boundaryType` is LOWER or UPPER in any case; LOWER when absent. */
export const SearchOffsetRequestHeader = defineHeader({
  topic: required(name),
  queueId: required(int32),
  timestamp: required(integer),
  boundaryType: optional(name),
  /** A RaftMQ extension: replaces `timestamp` with the time this long ago on the broker's clock. */
  raftmqAgeMs: optional(integer),
})

/** GET_MAX_OFFSET. */
export const GetMaxOffsetRequestHeader = defineHeader({
  topic: required(name),
  queueId: required(int32),
  committed: optional(flag),
})

/** GET_MIN_OFFSET and GET_EARLIEST_MSG_STORETIME. */
export const QueueRequestHeader = defineHeader({ topic: required(name), queueId: required(int32) })

/** Response header of QUERY_CONSUMER_OFFSET, SEARCH_OFFSET_BY_TIMESTAMP, GET_MAX_OFFSET and GET_MIN_OFFSET. */
export const OffsetResponseHeader = defineHeader({
  offset: required(integer),
})
