/** Headers for queue and consumer offsets. */
import { boolean, defineHeader, type HeaderOf, int, long, string } from '../header.ts'

/** QUERY_CONSUMER_OFFSET. */
export const QueryConsumerOffsetRequestHeader = defineHeader({
  consumerGroup: string.required(),
  topic: string.required(),
  queueId: int.required(),
  setZeroIfNotFound: boolean.optional(),
})
export type QueryConsumerOffsetRequestHeader = HeaderOf<typeof QueryConsumerOffsetRequestHeader.fields>

/** UPDATE_CONSUMER_OFFSET. */
export const UpdateConsumerOffsetRequestHeader = defineHeader({
  consumerGroup: string.required(),
  topic: string.required(),
  queueId: int.required(),
  commitOffset: long.required(),
})
export type UpdateConsumerOffsetRequestHeader = HeaderOf<typeof UpdateConsumerOffsetRequestHeader.fields>

/** SEARCH_OFFSET_BY_TIMESTAMP. `boundaryType` is LOWER or UPPER in any case; LOWER when absent. */
export const SearchOffsetRequestHeader = defineHeader({
  topic: string.required(),
  queueId: int.required(),
  timestamp: long.required(),
  boundaryType: string.optional(),
})
export type SearchOffsetRequestHeader = HeaderOf<typeof SearchOffsetRequestHeader.fields>

/** GET_MAX_OFFSET. */
export const GetMaxOffsetRequestHeader = defineHeader({
  topic: string.required(),
  queueId: int.required(),
  committed: boolean.optional(),
})
export type GetMaxOffsetRequestHeader = HeaderOf<typeof GetMaxOffsetRequestHeader.fields>

/** GET_MIN_OFFSET. */
export const GetMinOffsetRequestHeader = defineHeader({
  topic: string.required(),
  queueId: int.required(),
})
export type GetMinOffsetRequestHeader = HeaderOf<typeof GetMinOffsetRequestHeader.fields>

/** GET_EARLIEST_MSG_STORETIME. */
export const GetEarliestMsgStoretimeRequestHeader = defineHeader({
  topic: string.required(),
  queueId: int.required(),
})
export type GetEarliestMsgStoretimeRequestHeader = HeaderOf<typeof GetEarliestMsgStoretimeRequestHeader.fields>

/** Response header of QUERY_CONSUMER_OFFSET, SEARCH_OFFSET_BY_TIMESTAMP, GET_MAX_OFFSET and GET_MIN_OFFSET. */
export const OffsetResponseHeader = defineHeader({
  offset: long.required(),
})
export type OffsetResponseHeader = HeaderOf<typeof OffsetResponseHeader.fields>

export const GetEarliestMsgStoretimeResponseHeader = defineHeader({
  timestamp: long.required(),
})
export type GetEarliestMsgStoretimeResponseHeader = HeaderOf<typeof GetEarliestMsgStoretimeResponseHeader.fields>
