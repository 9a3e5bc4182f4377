/** Headers for topic administration. */
import { boolean, defineHeader, type HeaderOf, int, string } from '../header.ts'

/** UPDATE_AND_CREATE_TOPIC and UPDATE_AND_CREATE_STATIC_TOPIC. `attributes` is `+key=value,-key`. */
export const CreateTopicRequestHeader = defineHeader({
  topic: string.required(),
  defaultTopic: string.optional(),
  readQueueNums: int.required(),
  writeQueueNums: int.required(),
  perm: int.required(),
  topicFilterType: string.optional(),
  topicSysFlag: int.optional(),
  order: boolean.optional(),
  attributes: string.optional(),
  force: boolean.optional(),
})
export type CreateTopicRequestHeader = HeaderOf<typeof CreateTopicRequestHeader.fields>

/** GET_ALL_TOPIC_CONFIG. Clients up to 5.3.3 send no header and expect the whole table. */
export const GetAllTopicConfigRequestHeader = defineHeader({
  topicSeq: int.optional(),
  dataVersion: string.optional(),
  maxTopicNum: int.optional(),
  /** RaftMQ extension that selects one topic. Stock brokers ignore it. */
  topic: string.optional(),
})
export type GetAllTopicConfigRequestHeader = HeaderOf<typeof GetAllTopicConfigRequestHeader.fields>

export const GetAllTopicConfigResponseHeader = defineHeader({
  totalTopicNum: int.required(),
})
export type GetAllTopicConfigResponseHeader = HeaderOf<typeof GetAllTopicConfigResponseHeader.fields>

/** GET_TOPIC_STATS_INFO. */
export const GetTopicStatsInfoRequestHeader = defineHeader({
  topic: string.required(),
})
export type GetTopicStatsInfoRequestHeader = HeaderOf<typeof GetTopicStatsInfoRequestHeader.fields>

/** DELETE_TOPIC_IN_BROKER. */
export const DeleteTopicRequestHeader = defineHeader({
  topic: string.required(),
})
export type DeleteTopicRequestHeader = HeaderOf<typeof DeleteTopicRequestHeader.fields>

/** QUERY_TOPIC_CONSUME_BY_WHO. */
export const QueryTopicConsumeByWhoRequestHeader = defineHeader({
  topic: string.required(),
})
export type QueryTopicConsumeByWhoRequestHeader = HeaderOf<typeof QueryTopicConsumeByWhoRequestHeader.fields>

/** GET_TOPIC_CONFIG. */
export const GetTopicConfigRequestHeader = defineHeader({
  topic: string.required(),
})
export type GetTopicConfigRequestHeader = HeaderOf<typeof GetTopicConfigRequestHeader.fields>
