/** Headers for sending, replying, sending back and recalling messages. */
import { boolean, defineHeader, type HeaderOf, int, long, string, text } from '../header.ts'

/** SEND_MESSAGE. `.short` is used by SEND_MESSAGE_V2, SEND_BATCH_MESSAGE and SEND_REPLY_MESSAGE_V2. */
export const SendMessageRequestHeader = defineHeader({
  producerGroup: string.optional('a'),
  topic: string.required('b'),
  defaultTopic: string.optional('c'),
  defaultTopicQueueNums: int.optional('d'),
  queueId: int.required('e'),
  sysFlag: int.required('f'),
  bornTimestamp: long.required('g'),
  flag: int.required('h'),
  properties: text.optional('i'),
  reconsumeTimes: int.optional('j'),
  unitMode: boolean.optional('k'),
  maxReconsumeTimes: int.optional('l'),
  batch: boolean.optional('m'),
  brokerName: string.optional('n'),
  /** A RaftMQ extension (`message/send-id.ts`), which stock brokers ignore. */
  sendId: text.optional('sendId'),
  /** A RaftMQ extension: the batch may be stored as one record. */
  raftmqPack: boolean.optional('raftmqPack'),
})
export type SendMessageRequestHeader = HeaderOf<typeof SendMessageRequestHeader.fields>

/** SEND_TO_MANY_QUEUES: the fields shared by all parts. */
export const SendToManyQueuesRequestHeader = defineHeader({
  producerGroup: string.required(),
  defaultTopic: string.required(),
  defaultTopicQueueNums: int.required(),
  sendId: text.optional(),
})
export type SendToManyQueuesRequestHeader = HeaderOf<typeof SendToManyQueuesRequestHeader.fields>

/** `storeHost` is the common prefix of the stored messages' offset ids. */
export const SendToManyQueuesResponseHeader = defineHeader({ storeHost: text.required() })
export type SendToManyQueuesResponseHeader = HeaderOf<typeof SendToManyQueuesResponseHeader.fields>

export const SendMessageResponseHeader = defineHeader({
  msgId: text.required(),
  queueId: int.required(),
  queueOffset: long.required(),
  transactionId: text.optional(),
  batchUniqId: text.optional(),
  recallHandle: text.optional(),
})
export type SendMessageResponseHeader = HeaderOf<typeof SendMessageResponseHeader.fields>

/** PUSH_REPLY_MESSAGE_TO_CLIENT, broker to client. */
export const ReplyMessageRequestHeader = defineHeader({
  producerGroup: string.required(),
  topic: string.required(),
  defaultTopic: string.required(),
  defaultTopicQueueNums: int.required(),
  queueId: int.required(),
  sysFlag: int.required(),
  bornTimestamp: long.required(),
  flag: int.required(),
  properties: text.optional(),
  reconsumeTimes: int.optional(),
  unitMode: boolean.optional(),
  bornHost: string.required(),
  storeHost: string.required(),
  storeTimestamp: long.required(),
})
export type ReplyMessageRequestHeader = HeaderOf<typeof ReplyMessageRequestHeader.fields>

/** CONSUMER_SEND_MSG_BACK. */
export const ConsumerSendMsgBackRequestHeader = defineHeader({
  offset: long.required(),
  group: string.required(),
  delayLevel: int.required(),
  originMsgId: text.optional(),
  originTopic: string.optional(),
  unitMode: boolean.optional(),
  maxReconsumeTimes: int.optional(),
})
export type ConsumerSendMsgBackRequestHeader = HeaderOf<typeof ConsumerSendMsgBackRequestHeader.fields>

/** RECALL_MESSAGE. */
export const RecallMessageRequestHeader = defineHeader({
  producerGroup: string.optional(),
  topic: string.required(),
  recallHandle: text.required(),
})
export type RecallMessageRequestHeader = HeaderOf<typeof RecallMessageRequestHeader.fields>

export const RecallMessageResponseHeader = defineHeader({
  msgId: text.required(),
})
export type RecallMessageResponseHeader = HeaderOf<typeof RecallMessageResponseHeader.fields>
