/** Headers for subscription groups. */
import { flag, int32, name, optional, required } from '../../net/shape.ts'
import { defineHeader } from '../header.ts'

/** GET_ALL_SUBSCRIPTIONGROUP_CONFIG. Clients up to 5.3.3 send no header and expect the whole table. */
export const GetAllSubscriptionGroupRequestHeader = defineHeader({
  groupSeq: optional(int32),
  dataVersion: optional(name),
  maxGroupNum: optional(int32),
  /** RaftMQ extension that selects one group. GET_SUBSCRIPTIONGROUP_CONFIG would create a missing group. */
  group: optional(name),
})

/** DELETE_SUBSCRIPTIONGROUP. */
export const DeleteSubscriptionGroupRequestHeader = defineHeader({
  groupName: required(name),
  cleanOffset: optional(flag),
})

/** GET_CONSUME_STATS. `topicList` is separated by semicolons. */
export const GetConsumeStatsRequestHeader = defineHeader({
  consumerGroup: required(name),
  topic: optional(name),
  topicList: optional(name),
})

/** QUERY_CONSUME_TIME_SPAN. */
export const QueryConsumeTimeSpanRequestHeader = defineHeader({
  topic: required(name),
  group: required(name),
})

/** QUERY_CORRECTION_OFFSET. */
export const QueryCorrectionOffsetRequestHeader = defineHeader({
  filterGroups: optional(name),
  compareGroup: required(name),
  topic: required(name),
})

/** CLONE_GROUP_OFFSET. */
export const CloneGroupOffsetRequestHeader = defineHeader({
  srcGroup: required(name),
  destGroup: required(name),
  topic: optional(name),
  offline: optional(flag),
})

/** QUERY_SUBSCRIPTION_BY_CONSUMER. */
export const QuerySubscriptionByConsumerRequestHeader = defineHeader({
  group: required(name),
  topic: optional(name),
})

/** GET_SUBSCRIPTIONGROUP_CONFIG, QUERY_TOPICS_BY_CONSUMER, and RaftMQ's SET_SCRIPT_FILTER and DELETE_SCRIPT_FILTER. */
export const GroupRequestHeader = defineHeader({ group: required(name) })

/** UPDATE_AND_GET_GROUP_FORBIDDEN. */
export const UpdateGroupForbiddenRequestHeader = defineHeader({
  group: required(name),
  topic: required(name),
  readable: optional(flag),
})

/** UPDATE_AND_CREATE_SUBSCRIPTIONGROUP. As a RaftMQ extension, it can name the settings that change, with commas. */
export const UpdateGroupRequestHeader = defineHeader({ raftmqChanged: optional(name) })
