/** Headers for sending, replying, sending back and recalling messages. */
import { flag, int32, integer, name, optional, required, text } from '../../net/shape.ts'
import { defineHeader, type HeaderOf, shortened } from '../header.ts'

/** SEND_MESSAGE. `.short` is used by SEND_MESSAGE_V2, SEND_BATCH_MESSAGE and SEND_REPLY_MESSAGE_V2. */
export const SendMessageRequestHeader = defineHeader({
  producerGroup: shortened('a', optional(name)),
  topic: shortened('b', required(name)),
  defaultTopic: shortened('c', optional(name)),
  defaultTopicQueueNums: shortened('d', optional(int32)),
  queueId: shortened('e', required(int32)),
  sysFlag: shortened('f', required(int32)),
  bornTimestamp: shortened('g', required(integer)),
  flag: shortened('h', required(int32)),
  properties: shortened('i', optional(text)),
  reconsumeTimes: shortened('j', optional(int32)),
  unitMode: shortened('k', optional(flag)),
  maxReconsumeTimes: shortened('l', optional(int32)),
  batch: shortened('m', optional(flag)),
  brokerName: shortened('n', optional(name)),
  /** A RaftMQ extension (`message/send-id.ts`), which stock brokers ignore. */
  sendId: optional(text),
  /** A RaftMQ extension: the compression flags apply to the whole batch, which may be stored compressed. */
  raftmqPack: optional(flag),
})
export type SendMessageRequestHeader = HeaderOf<typeof SendMessageRequestHeader.fields>

/** SEND_TO_MANY_QUEUES: the fields shared by all parts. */
export const SendToManyQueuesRequestHeader = defineHeader({
  producerGroup: required(name),
  defaultTopic: required(name),
  defaultTopicQueueNums: required(int32),
  sendId: optional(text),
})

/** PUSH_REPLY_MESSAGE_TO_CLIENT, broker to client. */
export const ReplyMessageRequestHeader = defineHeader({
  producerGroup: required(name),
  topic: required(name),
  defaultTopic: required(name),
  defaultTopicQueueNums: required(int32),
  queueId: required(int32),
  sysFlag: required(int32),
  bornTimestamp: required(integer),
  flag: required(int32),
  properties: optional(text),
  reconsumeTimes: optional(int32),
  unitMode: optional(flag),
  bornHost: required(name),
  storeHost: required(name),
  storeTimestamp: required(integer),
})
export type ReplyMessageRequestHeader = HeaderOf<typeof ReplyMessageRequestHeader.fields>

/** CONSUMER_SEND_MSG_BACK. */
export const ConsumerSendMsgBackRequestHeader = defineHeader({
  offset: required(integer),
  group: required(name),
  delayLevel: required(int32),
  originMsgId: optional(text),
  originTopic: optional(name),
  unitMode: optional(flag),
  maxReconsumeTimes: optional(int32),
  /** RaftMQ only: includes the redeliveries that the record does not count. */
  raftmqReconsumeTimes: optional(int32),
})

/** RECALL_MESSAGE. */
export const RecallMessageRequestHeader = defineHeader({
  producerGroup: optional(name),
  topic: required(name),
  recallHandle: required(text),
})
