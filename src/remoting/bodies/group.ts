/** Subscription groups. */
import {
  anything,
  defineBody,
  defineRequestBody,
  flag,
  integer,
  listOf,
  mapOf,
  objectOf,
  type Of,
  optional,
  required,
  text,
  withDefault,
} from '../../net/shape.ts'
import { DataVersion, noDataVersion } from './data-version.ts'

const GroupRetryPolicy = objectOf({
  customizedRetryPolicy: optional(anything),
  exponentialRetryPolicy: optional(anything),
  type: withDefault(text, 'CUSTOMIZED'),
})

const SimpleSubscriptionData = objectOf({
  expression: optional(text),
  expressionType: withDefault(text, 'TAG'),
  topic: required(text),
  version: withDefault(integer, 0),
})

/** Request body of UPDATE_AND_CREATE_SUBSCRIPTIONGROUP; response body of GET_SUBSCRIPTIONGROUP_CONFIG. */
export const SubscriptionGroupConfig = defineRequestBody({
  attributes: withDefault(mapOf(text), new Map()),
  brokerId: withDefault(integer, 0),
  consumeBroadcastEnable: withDefault(flag, true),
  consumeEnable: withDefault(flag, true),
  consumeFromMinEnable: withDefault(flag, true),
  consumeMessageOrderly: withDefault(flag, false),
  consumeTimeoutMinute: withDefault(integer, 15),
  groupName: required(text),
  groupRetryPolicy: withDefault(GroupRetryPolicy, {
    customizedRetryPolicy: undefined,
    exponentialRetryPolicy: undefined,
    type: 'CUSTOMIZED',
  }),
  groupSysFlag: withDefault(integer, 0),
  notifyConsumerIdsChangedEnable: withDefault(flag, true),
  retryMaxTimes: withDefault(integer, 16),
  retryQueueNums: withDefault(integer, 1),
  subscriptionDataSet: optional(listOf(SimpleSubscriptionData)),
  whichBrokerWhenConsumeSlowly: withDefault(integer, 1),
})
export type SubscriptionGroupConfig = Of<typeof SubscriptionGroupConfig>

/** Response body of GET_ALL_SUBSCRIPTIONGROUP_CONFIG. */
export const SubscriptionGroupWrapper = defineBody({
  dataVersion: withDefault(DataVersion, noDataVersion),
  forbiddenTable: withDefault(mapOf(mapOf(integer)), new Map()),
  subscriptionGroupTable: withDefault(mapOf(SubscriptionGroupConfig), new Map()),
})
export type SubscriptionGroupWrapper = Of<typeof SubscriptionGroupWrapper>

/** Request body of UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST. */
export const SubscriptionGroupList = defineRequestBody({
  groupConfigList: withDefault(listOf(SubscriptionGroupConfig), []),
})

/** Request body of DELETE_SUBSCRIPTION_GROUP_LIST. */
export const DeleteSubscriptionGroupListRequestBody = defineRequestBody({
  groupNameList: withDefault(listOf(text), []),
  cleanOffset: withDefault(flag, false),
})

/** Response body of QUERY_TOPIC_CONSUME_BY_WHO. */
export const GroupList = defineBody({ groupList: withDefault(listOf(text), []) })

/** Response body of UPDATE_AND_GET_GROUP_FORBIDDEN. */
export const GroupForbidden = defineBody({ group: required(text), readable: optional(flag), topic: required(text) })
export type GroupForbidden = Of<typeof GroupForbidden>
