/** Headers for lite topics (RocketMQ 5.5). */
import { int32, integer, name, optional, required } from '../../net/shape.ts'
import { defineHeader, type HeaderOf } from '../header.ts'

/** POP_LITE_MESSAGE. */
export const PopLiteMessageRequestHeader = defineHeader({
  clientId: required(name),
  consumerGroup: required(name),
  topic: required(name),
  maxMsgNum: required(int32),
  invisibleTime: required(integer),
  pollTime: required(integer),
  bornTime: required(integer),
  attemptId: optional(name),
  /** RaftMQ extension: replaces `maxMsgNum`, may exceed RocketMQ's limit, and takes one message of each lite topic. */
  raftmqMaxMsgNum: optional(int32),
})
export type PopLiteMessageRequestHeader = HeaderOf<typeof PopLiteMessageRequestHeader.fields>

/** ACK_LITE_MESSAGE, which RocketMQ defines but does not use. RaftMQ acknowledges a batch with it. */
export const AckLiteMessageRequestHeader = defineHeader({
  consumerGroup: required(name),
  topic: required(name),
  popTime: required(integer),
})

/** NOTIFY_UNSUBSCRIBE_LITE, broker to client. */
export const NotifyUnsubscribeLiteRequestHeader = defineHeader({
  liteTopic: required(name),
  consumerGroup: required(name),
  clientId: required(name),
})

/** GET_LITE_TOPIC_INFO. */
export const GetLiteTopicInfoRequestHeader = defineHeader({
  parentTopic: required(name),
  liteTopic: required(name),
})

/** GET_LITE_CLIENT_INFO. */
export const GetLiteClientInfoRequestHeader = defineHeader({
  parentTopic: optional(name),
  group: optional(name),
  clientId: optional(name),
  maxCount: optional(int32),
})

/** GET_LITE_GROUP_INFO. */
export const GetLiteGroupInfoRequestHeader = defineHeader({
  group: required(name),
  liteTopic: optional(name),
  topK: optional(int32),
})

/** TRIGGER_LITE_DISPATCH. */
export const TriggerLiteDispatchRequestHeader = defineHeader({
  group: required(name),
  clientId: optional(name),
})
