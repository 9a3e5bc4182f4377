/** Headers for client management, including requests that a broker relays to a client. */
import { flag, int32, integer, name, optional, required } from '../../net/shape.ts'
import { defineHeader } from '../header.ts'

/** UNREGISTER_CLIENT. */
export const UnregisterClientRequestHeader = defineHeader({
  clientID: required(name),
  producerGroup: optional(name),
  consumerGroup: optional(name),
})

/** GET_CONSUMER_LIST_BY_GROUP, GET_CONSUMER_CONNECTION_LIST and, from broker to client, NOTIFY_CONSUMER_IDS_CHANGED. */
export const ConsumerGroupRequestHeader = defineHeader({ consumerGroup: required(name) })

/** RESET_CONSUMER_CLIENT_OFFSET and INVOKE_BROKER_TO_RESET_OFFSET. `timestamp` -1 is the end of the queue. */
export const ResetOffsetRequestHeader = defineHeader({
  group: required(name),
  topic: required(name),
  queueId: optional(int32),
  offset: optional(integer),
  timestamp: required(integer),
  isForce: optional(flag),
})

/** GET_CONSUMER_STATUS_FROM_CLIENT and INVOKE_BROKER_TO_GET_CONSUMER_STATUS. */
export const GetConsumerStatusRequestHeader = defineHeader({
  topic: required(name),
  group: required(name),
  clientAddr: optional(name),
})

/** GET_CONSUMER_RUNNING_INFO. */
export const GetConsumerRunningInfoRequestHeader = defineHeader({
  consumerGroup: required(name),
  clientId: required(name),
  jstackEnable: optional(flag),
})

/** CONSUME_MESSAGE_DIRECTLY. */
export const ConsumeMessageDirectlyResultRequestHeader = defineHeader({
  consumerGroup: required(name),
  clientId: optional(name),
  msgId: optional(name),
  brokerName: optional(name),
  topic: optional(name),
  topicSysFlag: optional(int32),
  groupSysFlag: optional(int32),
})

/** GET_PRODUCER_CONNECTION_LIST. */
export const GetProducerConnectionListRequestHeader = defineHeader({
  producerGroup: required(name),
})
