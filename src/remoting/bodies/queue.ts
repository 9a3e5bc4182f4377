/** Queues, their offsets and their locks. */
import {
  decimal,
  defineBody,
  defineRequestBody,
  flag,
  integer,
  integerMapOf,
  listOf,
  mapOf,
  objectOf,
  type Of,
  optional,
  pairsOf,
  required,
  text,
  withDefault,
} from '../../net/shape.ts'
import { DataVersion } from './data-version.ts'

/** RocketMQ MessageQueue. */
export const MessageQueue = objectOf({
  brokerName: required(text),
  queueId: required(integer),
  topic: required(text),
})
export type MessageQueue = Of<typeof MessageQueue>

export const TopicOffset = objectOf({
  lastUpdateTimestamp: withDefault(integer, 0),
  maxOffset: withDefault(integer, 0),
  /** Only from RaftMQ, for a queue with gaps. Stock clients ignore it. */
  messages: optional(integer),
  minOffset: withDefault(integer, 0),
})

/** Response body of GET_TOPIC_STATS_INFO. */
export const TopicStatsTable = defineBody({
  offsetTable: withDefault(pairsOf(MessageQueue, TopicOffset), []),
  topicPutTps: withDefault(decimal, 0),
})

export const OffsetWrapper = objectOf({
  brokerOffset: withDefault(integer, 0),
  consumerOffset: withDefault(integer, 0),
  /** Only from RaftMQ: the end of the queue, if `brokerOffset` differs from it because of a gap. */
  endOffset: optional(integer),
  /** Only from RaftMQ: the messages that the group can still receive. Stock clients ignore it. */
  lag: optional(integer),
  lastTimestamp: withDefault(integer, 0),
  pullOffset: withDefault(integer, 0),
})

/** Response body of GET_CONSUME_STATS. */
export const ConsumeStats = defineBody({
  consumeTps: withDefault(decimal, 0),
  offsetTable: withDefault(pairsOf(MessageQueue, OffsetWrapper), []),
})
export type ConsumeStats = Of<typeof ConsumeStats>

/** Response body of GET_BROKER_CONSUME_STATS. */
export const ConsumeStatsList = defineBody({
  brokerAddr: optional(text),
  consumeStatsList: withDefault(listOf(mapOf(listOf(ConsumeStats))), []),
  totalDiff: withDefault(integer, 0),
  totalInflightDiff: withDefault(integer, 0),
})

/** Request body of LOCK_BATCH_MQ and UNLOCK_BATCH_MQ. */
export const LockBatchRequestBody = defineRequestBody({
  clientId: required(text),
  consumerGroup: required(text),
  mqSet: withDefault(listOf(MessageQueue), []),
  onlyThisBroker: withDefault(flag, false),
})

/** Response body of LOCK_BATCH_MQ. */
export const LockBatchResponseBody = defineBody({ lockOKMQSet: withDefault(listOf(MessageQueue), []) })

/** Request body of RESET_CONSUMER_CLIENT_OFFSET; response body of INVOKE_BROKER_TO_RESET_OFFSET. */
export const ResetOffsetBody = defineBody({ offsetTable: withDefault(pairsOf(MessageQueue, integer), []) })

const MessageQueueForC = objectOf({
  brokerName: required(text),
  offset: required(integer),
  queueId: required(integer),
  topic: required(text),
})

/** Request body of RESET_CONSUMER_CLIENT_OFFSET for C++ clients. */
export const ResetOffsetBodyForC = defineBody({ offsetTable: withDefault(listOf(MessageQueueForC), []) })

/**
 * Response body of GET_CONSUMER_STATUS_FROM_CLIENT (`messageQueueTable`) and INVOKE_BROKER_TO_GET_CONSUMER_STATUS
 * (`consumerTable`, keyed by client id).
 */
export const GetConsumerStatusBody = defineBody({
  consumerTable: withDefault(mapOf(pairsOf(MessageQueue, integer)), new Map()),
  messageQueueTable: withDefault(pairsOf(MessageQueue, integer), []),
})

/** Response body of GET_ALL_CONSUMER_OFFSET; keys are `topic@group`, then queue id. */
export const ConsumerOffsetSerializeWrapper = defineBody({
  dataVersion: optional(DataVersion),
  offsetTable: withDefault(mapOf(integerMapOf(integer)), new Map()),
})
export type ConsumerOffsetSerializeWrapper = Of<typeof ConsumerOffsetSerializeWrapper>

/** Response body of GET_ALL_DELAY_OFFSET, keyed by delay level. */
export const DelayOffsetSerializeWrapper = defineBody({
  dataVersion: optional(DataVersion),
  offsetTable: withDefault(integerMapOf(integer), new Map()),
})

/** Response body of QUERY_CORRECTION_OFFSET, keyed by queue id. */
export const QueryCorrectionOffsetBody = defineBody({
  correctionOffsets: withDefault(integerMapOf(integer), new Map()),
})

const QueueTimeSpan = objectOf({
  consumeTimeStamp: withDefault(integer, 0),
  delayTime: withDefault(integer, 0),
  maxTimeStamp: withDefault(integer, 0),
  messageQueue: required(MessageQueue),
  minTimeStamp: withDefault(integer, 0),
})

/** Response body of QUERY_CONSUME_TIME_SPAN. */
export const QueryConsumeTimeSpanBody = defineBody({ consumeTimeSpanSet: withDefault(listOf(QueueTimeSpan), []) })

/**
 * Request body of QUERY_ASSIGNMENT. `messageModel` is BROADCASTING or CLUSTERING, `strategyName` AVG or AVG_BY_CIRCLE.
 */
export const QueryAssignmentRequestBody = defineRequestBody({
  clientId: required(text),
  consumerGroup: required(text),
  messageModel: withDefault(text, 'CLUSTERING'),
  strategyName: optional(text),
  topic: required(text),
})

const MessageQueueAssignment = objectOf({
  attachments: optional(mapOf(text)),
  messageQueue: optional(MessageQueue),
  mode: withDefault(text, 'PULL'),
})

/** Response body of QUERY_ASSIGNMENT. `mode` is PULL or POP. A missing list means "no result", not "no queues". */
export const QueryAssignmentResponseBody = defineBody({
  messageQueueAssignments: optional(listOf(MessageQueueAssignment)),
})

/** Request body of SET_MESSAGE_REQUEST_MODE. */
export const SetMessageRequestModeRequestBody = defineRequestBody({
  consumerGroup: required(text),
  mode: withDefault(text, 'PULL'),
  popShareQueueNum: withDefault(integer, 0),
  topic: required(text),
})
export type SetMessageRequestModeRequestBody = Of<typeof SetMessageRequestModeRequestBody>

/** Response body of GET_ALL_MESSAGE_REQUEST_MODE, keyed by topic, then group. */
export const MessageRequestModeSerializeWrapper = defineBody({
  messageRequestModeMap: withDefault(mapOf(mapOf(SetMessageRequestModeRequestBody)), new Map()),
})
export type MessageRequestModeSerializeWrapper = Of<typeof MessageRequestModeSerializeWrapper>

/** One entry of BATCH_ACK_MESSAGE. `b` is a Java BitSet in base64. */
const BatchAck = objectOf({
  b: optional(text),
  c: required(text),
  it: required(integer),
  pt: required(integer),
  q: required(integer),
  r: withDefault(text, '0'),
  rq: required(integer),
  so: required(integer),
  t: required(text),
})

export const BatchAckMessageRequestBody = defineRequestBody({
  acks: withDefault(listOf(BatchAck), []),
  brokerName: optional(text),
})
