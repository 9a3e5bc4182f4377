/** Headers for subscription groups. */
import { boolean, defineHeader, type HeaderOf, int, string } from '../header.ts'

/** GET_ALL_SUBSCRIPTIONGROUP_CONFIG. Clients up to 5.3.3 send no header and expect the whole table. */
export const GetAllSubscriptionGroupRequestHeader = defineHeader({
  groupSeq: int.optional(),
  dataVersion: string.optional(),
  maxGroupNum: int.optional(),
  /** RaftMQ extension that selects one group. GET_SUBSCRIPTIONGROUP_CONFIG would create a missing group. */
  group: string.optional(),
})
export type GetAllSubscriptionGroupRequestHeader = HeaderOf<typeof GetAllSubscriptionGroupRequestHeader.fields>

export const GetAllSubscriptionGroupResponseHeader = defineHeader({
  totalGroupNum: int.required(),
})
export type GetAllSubscriptionGroupResponseHeader = HeaderOf<typeof GetAllSubscriptionGroupResponseHeader.fields>

/** DELETE_SUBSCRIPTIONGROUP. */
export const DeleteSubscriptionGroupRequestHeader = defineHeader({
  groupName: string.required(),
  cleanOffset: boolean.optional(),
})
export type DeleteSubscriptionGroupRequestHeader = HeaderOf<typeof DeleteSubscriptionGroupRequestHeader.fields>

/** GET_CONSUME_STATS. `topicList` is separated by semicolons. */
export const GetConsumeStatsRequestHeader = defineHeader({
  consumerGroup: string.required(),
  topic: string.optional(),
  topicList: string.optional(),
})
export type GetConsumeStatsRequestHeader = HeaderOf<typeof GetConsumeStatsRequestHeader.fields>

/** QUERY_CONSUME_TIME_SPAN. */
export const QueryConsumeTimeSpanRequestHeader = defineHeader({
  topic: string.required(),
  group: string.required(),
})
export type QueryConsumeTimeSpanRequestHeader = HeaderOf<typeof QueryConsumeTimeSpanRequestHeader.fields>

/** QUERY_CORRECTION_OFFSET. */
export const QueryCorrectionOffsetRequestHeader = defineHeader({
  filterGroups: string.optional(),
  compareGroup: string.required(),
  topic: string.required(),
})
export type QueryCorrectionOffsetRequestHeader = HeaderOf<typeof QueryCorrectionOffsetRequestHeader.fields>

/** CLONE_GROUP_OFFSET. */
export const CloneGroupOffsetRequestHeader = defineHeader({
  srcGroup: string.required(),
  destGroup: string.required(),
  topic: string.optional(),
  offline: boolean.optional(),
})
export type CloneGroupOffsetRequestHeader = HeaderOf<typeof CloneGroupOffsetRequestHeader.fields>

/** QUERY_TOPICS_BY_CONSUMER. */
export const QueryTopicsByConsumerRequestHeader = defineHeader({
  group: string.required(),
})
export type QueryTopicsByConsumerRequestHeader = HeaderOf<typeof QueryTopicsByConsumerRequestHeader.fields>

/** QUERY_SUBSCRIPTION_BY_CONSUMER. */
export const QuerySubscriptionByConsumerRequestHeader = defineHeader({
  group: string.required(),
  topic: string.optional(),
})
export type QuerySubscriptionByConsumerRequestHeader = HeaderOf<typeof QuerySubscriptionByConsumerRequestHeader.fields>

/** GET_SUBSCRIPTIONGROUP_CONFIG. */
export const GetSubscriptionGroupConfigRequestHeader = defineHeader({
  group: string.required(),
})
export type GetSubscriptionGroupConfigRequestHeader = HeaderOf<typeof GetSubscriptionGroupConfigRequestHeader.fields>

/** UPDATE_AND_GET_GROUP_FORBIDDEN. */
export const UpdateGroupForbiddenRequestHeader = defineHeader({
  group: string.required(),
  topic: string.required(),
  readable: boolean.optional(),
})
export type UpdateGroupForbiddenRequestHeader = HeaderOf<typeof UpdateGroupForbiddenRequestHeader.fields>

/** SET_SCRIPT_FILTER and DELETE_SCRIPT_FILTER, RaftMQ extensions. */
export const ScriptFilterRequestHeader = defineHeader({ group: string.required() })

/** GET_SCRIPT_FILTERS. Without a group, it lists all filters. */
export const GetScriptFiltersRequestHeader = defineHeader({ group: string.optional() })
