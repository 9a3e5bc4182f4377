/** Headers for client management, including requests that a broker relays to a client. */
import { boolean, defineHeader, type HeaderOf, int, long, string } from '../header.ts'

/** UNREGISTER_CLIENT. */
export const UnregisterClientRequestHeader = defineHeader({
  clientID: string.required(),
  producerGroup: string.optional(),
  consumerGroup: string.optional(),
})
export type UnregisterClientRequestHeader = HeaderOf<typeof UnregisterClientRequestHeader.fields>

/** GET_CONSUMER_LIST_BY_GROUP. */
export const GetConsumerListByGroupRequestHeader = defineHeader({
  consumerGroup: string.required(),
})
export type GetConsumerListByGroupRequestHeader = HeaderOf<typeof GetConsumerListByGroupRequestHeader.fields>

/** NOTIFY_CONSUMER_IDS_CHANGED, broker to client. */
export const NotifyConsumerIdsChangedRequestHeader = defineHeader({
  consumerGroup: string.required(),
})
export type NotifyConsumerIdsChangedRequestHeader = HeaderOf<typeof NotifyConsumerIdsChangedRequestHeader.fields>

/** RESET_CONSUMER_CLIENT_OFFSET and INVOKE_BROKER_TO_RESET_OFFSET. `timestamp` -1 is the end of the queue. */
export const ResetOffsetRequestHeader = defineHeader({
  group: string.required(),
  topic: string.required(),
  queueId: int.optional(),
  offset: long.optional(),
  timestamp: long.required(),
  isForce: boolean.optional(),
})
export type ResetOffsetRequestHeader = HeaderOf<typeof ResetOffsetRequestHeader.fields>

/** GET_CONSUMER_STATUS_FROM_CLIENT and INVOKE_BROKER_TO_GET_CONSUMER_STATUS. */
export const GetConsumerStatusRequestHeader = defineHeader({
  topic: string.required(),
  group: string.required(),
  clientAddr: string.optional(),
})
export type GetConsumerStatusRequestHeader = HeaderOf<typeof GetConsumerStatusRequestHeader.fields>

/** GET_CONSUMER_RUNNING_INFO. */
export const GetConsumerRunningInfoRequestHeader = defineHeader({
  consumerGroup: string.required(),
  clientId: string.required(),
  jstackEnable: boolean.optional(),
})
export type GetConsumerRunningInfoRequestHeader = HeaderOf<typeof GetConsumerRunningInfoRequestHeader.fields>

/** CONSUME_MESSAGE_DIRECTLY. */
export const ConsumeMessageDirectlyResultRequestHeader = defineHeader({
  consumerGroup: string.required(),
  clientId: string.optional(),
  msgId: string.optional(),
  brokerName: string.optional(),
  topic: string.optional(),
  topicSysFlag: int.optional(),
  groupSysFlag: int.optional(),
})
export type ConsumeMessageDirectlyResultRequestHeader = HeaderOf<
  typeof ConsumeMessageDirectlyResultRequestHeader.fields
>

/** GET_CONSUMER_CONNECTION_LIST. */
export const GetConsumerConnectionListRequestHeader = defineHeader({
  consumerGroup: string.required(),
})
export type GetConsumerConnectionListRequestHeader = HeaderOf<typeof GetConsumerConnectionListRequestHeader.fields>

/** GET_PRODUCER_CONNECTION_LIST. */
export const GetProducerConnectionListRequestHeader = defineHeader({
  producerGroup: string.required(),
})
export type GetProducerConnectionListRequestHeader = HeaderOf<typeof GetProducerConnectionListRequestHeader.fields>
