/**
 * Data shapes shared by several operations. Each is a type guard with a type of the same name: the guard validates the
 * value when it arrives from another node. Values are plain data (no Map, no class), so that they can be forwarded.
 */
import { int32, pairs } from '../../../domain/contracts/contract.ts'
import { QueueRef } from '../../../domain/contracts/reports.ts'
import { BufferLoan } from '../../../lib/buffer-pool.ts'
import {
  arrayOf,
  isString,
  shape,
  isInteger,
  type Guarded,
  maybe,
  isBoolean,
  literal,
  either,
  isNumber,
  bytesOf,
} from '../../../lib/guards.ts'
import * as field from './fields.ts'

export { int32, noFields, none, ofGroup, ofTopic, pairs, strings } from '../../../domain/contracts/contract.ts'
export { QueueRef } from '../../../domain/contracts/reports.ts'

export const bytes = bytesOf(Infinity)
export const names = arrayOf(field.name, field.LIST_LENGTH_MAX)
export const queueFields = { topic: field.name, queueId: int32 }
export const groupQueueFields = { group: field.name, topic: field.name, queueId: int32 }

/** A queue offset for each queue. */
export const OffsetTable = pairs(QueueRef, isInteger)
export type OffsetTable = Guarded<typeof OffsetTable>

export const SendRequest = shape({
  topic: field.name,
  /** Negative: the broker picks a queue. */
  queueId: int32,
  /** The message body, or an encoded batch (`message/batch.ts`). Must not change until the operation completes. */
  body: field.payload,
  isBatch: maybe(isBoolean),
  /**
   * The compression bits of `sysFlag` apply to the whole batch. A compressed batch may then be one record
   * (`message/batch-record.ts`) on any topic.
   */
  mayPack: maybe(isBoolean),
  /** Encoded properties: `name 0x01 value 0x02`, repeated. They carry tags, keys, delays and the transaction marker. */
  properties: maybe(field.longText),
  /** When the client created the message, by its own clock. */
  bornMs: isInteger,
  flag: maybe(int32),
  /** Bits of `SysFlag`. The transaction bits and `fromMqtt` are ignored. */
  sysFlag: maybe(int32),
  reconsumeTimes: maybe(int32),
  maxReconsumeTimes: maybe(int32),
  unitMode: maybe(isBoolean),
  producerGroup: maybe(field.name),
  /** The template from which a missing topic is created, and the number of queues it gets. */
  defaultTopic: maybe(field.name),
  defaultTopicQueueNums: maybe(int32),
  /** Makes the send safe to retry at the same group (`message/send-id.ts`). */
  sendId: maybe(field.shortText),
})
export type SendRequest = Guarded<typeof SendRequest>

/** The message is stored in every case. The last two mean that a SYNC_MASTER has no confirmation from a slave. */
export const SendStatus = literal('stored', 'slaveUnavailable', 'slaveTimeout')
export type SendStatus = Guarded<typeof SendStatus>

export const SendResult = shape({
  status: SendStatus,
  /** The offset message id; comma-separated ids for a batch. */
  messageId: isString,
  /** For a delayed message, the queue it will be delivered to. */
  queueId: isInteger,
  /** Of the first message. */
  queueOffset: isInteger,
  uniqueKey: maybe(isString),
  /** The id of a batch in a batch queue. `messageId` is then that of its first message only. */
  batchKey: maybe(isString),
  /** Present for a timer message: the argument of `recall`. */
  recallHandle: maybe(isString),
  /** The request had a `sendId`, and the group recognizes its retries. */
  isIdempotent: maybe(isBoolean),
  /** The send repeats an earlier one, so nothing was stored. The other fields describe the original message. */
  isDuplicate: maybe(isBoolean),
  /** For a batch with duplicates: the queue offset of each message or of its original, and the id of the original. */
  messages: maybe(arrayOf(shape({ queueOffset: isInteger, uniqueKey: maybe(isString) }))),
})
export type SendResult = Guarded<typeof SendResult>

/** The outcome of one part of `sendMany`. `offsets` are the CommitLog offsets of its messages. */
export const PartResult = either(
  shape({ status: SendStatus, queueId: isInteger, queueOffset: isInteger, offsets: arrayOf(isInteger) }),
  shape({ status: literal('failed'), errorCode: maybe(isString), message: isString }),
)
export type PartResult = Guarded<typeof PartResult>

/** `type` is `TAG` (the default; `expression` is `*` or `A || B`) or `SQL92`. */
export const MessageFilter = shape({ type: maybe(field.keyword), expression: maybe(field.longText) })
export type MessageFilter = Guarded<typeof MessageFilter>

/** A reader that stops before the messages that only other members of its group want (`consume/member-read.ts`). */
export const ReadingMember = shape({
  clientId: field.clientId,
  /** The ids in `GroupShares.otherFilters` that it has seen lately, separated by spaces. */
  otherFilters: maybe(field.shortText),
})
export type ReadingMember = Guarded<typeof ReadingMember>

/** How members with different subscriptions divide the queues of one broker group. Empty if they subscribe alike. */
export const GroupShares = shape({
  members: arrayOf(shape({ clientIds: arrayOf(isString), topics: arrayOf(isString) })),
  /** The filters that may match messages which the asking member does not want. */
  otherFilters: arrayOf(shape({ topic: isString, id: isString })),
  /** These override the group's allocation strategy. */
  passedQueues: arrayOf(shape({ topic: isString, queueId: isInteger, clientId: isString })),
})
export type GroupShares = Guarded<typeof GroupShares>

export const PullRequest = shape({
  group: field.name,
  topic: field.name,
  queueId: int32,
  queueOffset: isInteger,
  maxCount: int32,
  /** One message is returned even if it is larger. */
  maxBytes: maybe(int32),
  /** How long to wait at the end of the queue. Absent: do not wait. */
  waitMs: maybe(isInteger),
  /** Committed as the group's offset on a best-effort basis, if this node is the leader. */
  commitOffset: maybe(isInteger),
  /** Absent: use the subscription from the group's heartbeats, which must not be older than `subscriptionVersion`. */
  filter: maybe(MessageFilter),
  subscriptionVersion: maybe(isInteger),
  /** The client filters by tag itself, so it may be sent every message while its subscription here is outdated. */
  clientFiltersTags: maybe(isBoolean),
  /** The client can read batch records (`message/batch-record.ts`), so they need not be unpacked. */
  acceptsBatches: maybe(isBoolean),
  /**
   * The client may have been told an alias (`QueueView`). For any other, a position in a gap means the end of the gap.
   */
  mayUseAliases: maybe(isBoolean),
  member: maybe(ReadingMember),
})
export type PullRequest = Guarded<typeof PullRequest>

const isLoan = (value: unknown): value is BufferLoan => value instanceof BufferLoan

export const PullResult = shape({
  /** `retry`: nothing matched, pull again immediately. `offsetMoved`: the offset is outside the queue, or was reset. */
  outcome: literal('found', 'empty', 'retry', 'offsetMoved'),
  /** The detail behind `outcome` (RocketMQ GetMessageStatus). */
  reason: isString,
  /** Stored records (`message/record.ts`), not copied. A slice may hold several. */
  slices: arrayOf(bytes),
  /**
   * End it when `slices` are no longer needed, so that their memory is reused. Otherwise they are
   * garbage-collected.
   */
  loan: maybe(isLoan),
  /** Where the next pull starts, whatever the outcome. */
  nextQueueOffset: isInteger,
  minQueueOffset: isInteger,
  maxQueueOffset: isInteger,
  /** The node that the next pull should go to; 0 is the leader. */
  suggestedBrokerId: isInteger,
  topicSysFlag: isInteger,
  groupSysFlag: isInteger,
  /** The pull has stopped before a message for this member. Empty if that member is not registered. */
  wantedBy: maybe(isString),
})
export type PullResult = Guarded<typeof PullResult>

/** Ids that a gateway reports with `keepOrderedPops`, which renews the messages of an ordered pop. */
export const PopRecipient = shape({
  /**
   * Identifies the response that carries the messages, until the consumer is known to have received them. Empty from
   * then on.
   */
  response: field.keyword,
  consumer: field.keyword,
})
export type PopRecipient = Guarded<typeof PopRecipient>

export const PopRequest = shape({
  group: field.name,
  topic: field.name,
  /** -1: all queues of the topic. */
  queueId: int32,
  /** 1 to 32. */
  maxCount: int32,
  /** 1 to 16,384. Replaces `maxCount` unless the pop is ordered. */
  extendedMaxCount: maybe(int32),
  /**
   * For an unordered push consumer: the number of messages for which its cache has room. A fast consumer gets up to
   * this many messages instead of `maxCount`. A consumer that still has enough messages gets none while another
   * consumer is waiting or is much faster (`pop/prefetch.ts`).
   */
  prefetchMaxCount: maybe(int32),
  /** Messages that are not acknowledged within this time are delivered again. */
  invisibleMs: isInteger,
  /** How long to wait for a message. Default 0. */
  waitMs: maybe(isInteger),
  /** Where a group without an offset starts. Default `min`. */
  initMode: maybe(literal('min', 'max')),
  ordered: maybe(isBoolean),
  /** Identifies retries of one ordered pop, which return the same messages. */
  attemptId: maybe(field.shortText),
  holder: maybe(PopRecipient),
  member: maybe(ReadingMember),
  filter: maybe(MessageFilter),
  /** If the messages of the pop are larger than this, it takes none and reports their size in `neededBytes`. */
  roomBytes: maybe(isInteger),
  /** Returns records with decompressed bodies, and takes only as many as fit then (`pop/plain-response.ts`). */
  decompresses: maybe(isBoolean),
})
export type PopRequest = Guarded<typeof PopRequest>

/** The messages that a pop took from one queue. */
export const PoppedQueue = shape({
  /** The requested topic, or one of the group's retry topics. */
  topic: isString,
  queueId: isInteger,
  /** `Receipt.start` of these messages. */
  start: isInteger,
  /** Their queue offsets. */
  offsets: arrayOf(isInteger),
  /** For an ordered pop: how often each was delivered before. */
  counts: maybe(arrayOf(isInteger)),
})
export type PoppedQueue = Guarded<typeof PoppedQueue>

export const PopResult = shape({
  outcome: literal('found', 'empty', 'tooManyWaiters'),
  popTimeMs: isInteger,
  queues: arrayOf(PoppedQueue),
  /** Stored records, in the order of `queues`. */
  slices: arrayOf(bytes),
  /** As in `PullResult`. */
  loan: maybe(isLoan),
  /** Messages left in the queues. */
  remaining: isInteger,
  /** See `PopRequest.roomBytes`. */
  neededBytes: maybe(isInteger),
})
export type PopResult = Guarded<typeof PopResult>

/** Identifies the delivery of a popped message. */
export const Receipt = shape({ start: isInteger, popTimeMs: isInteger, ordered: isBoolean })
export type Receipt = Guarded<typeof Receipt>

/** RocketMQ SubscriptionData. `codeSet` holds the hash codes of `tagsSet`. */
export const SubscriptionInfo = shape({
  topic: field.name,
  expressionType: field.keyword,
  subString: field.longText,
  subVersion: isInteger,
  tagsSet: arrayOf(field.propertyValue, field.LIST_LENGTH_MAX),
  codeSet: arrayOf(isInteger, field.LIST_LENGTH_MAX),
  classFilterMode: isBoolean,
})
export type SubscriptionInfo = Guarded<typeof SubscriptionInfo>

/** RocketMQ ConsumerData. */
export const ConsumerInfo = shape({
  groupName: field.name,
  /** CONSUME_ACTIVELY, CONSUME_PASSIVELY or CONSUME_POP. */
  consumeType: field.keyword,
  /** BROADCASTING or CLUSTERING. */
  messageModel: field.keyword,
  consumeFromWhere: maybe(field.keyword),
  subscriptionDataSet: arrayOf(SubscriptionInfo, field.ROWS_MAX),
  unitMode: isBoolean,
  /** Set by a member that can pass a queue to another. It grows whenever the member's subscriptions change. */
  raftmqRevision: maybe(isInteger),
})
export type ConsumerInfo = Guarded<typeof ConsumerInfo>

const CLIENT_GROUPS_MAX = 4_096

/**
 * A client's groups and subscriptions. Pass the same object while nothing changes: followers then report it less often.
 */
export const Heartbeat = shape({
  clientId: field.clientId,
  /** A LanguageCode. */
  language: isInteger,
  version: isInteger,
  /** `ip:port` of the client. */
  address: field.shortText,
  producerGroups: arrayOf(field.name, CLIENT_GROUPS_MAX),
  consumers: arrayOf(ConsumerInfo, CLIENT_GROUPS_MAX),
  /** The subscriptions are omitted because they have not changed. */
  withoutSubscriptions: isBoolean,
})
export type Heartbeat = Guarded<typeof Heartbeat>

export const ClientInfo = shape({
  clientId: isString,
  address: isString,
  language: isInteger,
  version: isInteger,
  lastHeartbeatAtMs: isNumber,
})
export type ClientInfo = Guarded<typeof ClientInfo>

/** A consumer group's position in each queue (RocketMQ ConsumeStats). */
export const GroupProgress = shape({
  consumeTps: isNumber,
  offsetTable: pairs(
    QueueRef,
    shape({
      /** Stock tools subtract `consumerOffset` from this and from `pullOffset`, so both leave out a gap after it. */
      brokerOffset: isInteger,
      consumerOffset: isInteger,
      pullOffset: isInteger,
      /** The end of the queue, if that is not `brokerOffset`. */
      endOffset: maybe(isInteger),
      lastTimestamp: isInteger,
      /** The messages that the group can still receive. */
      lag: isInteger,
    }),
  ),
})
export type GroupProgress = Guarded<typeof GroupProgress>

/** The version of a metadata table (RocketMQ DataVersion). `stateVersion` is the leader's term. */
export const MetadataVersion = shape({ stateVersion: isInteger, counter: isInteger, timestamp: isNumber })

/**
 * `userType` is `Super` or `Normal` and `userStatus` is `enable` or `disable`, in any case; other values are ignored.
 */
export const UserDetails = shape({
  username: field.name,
  password: maybe(field.shortText),
  userType: maybe(field.keyword),
  userStatus: maybe(field.keyword),
})
export type UserDetails = Guarded<typeof UserDetails>

/** The policies of the subject `User:name`, before validation (RocketMQ AclInfo). */
export const AclDetails = shape({
  subject: maybe(field.shortText),
  policies: arrayOf(
    shape({
      policyType: maybe(field.keyword),
      entries: arrayOf(
        shape({
          resource: maybe(field.resource),
          actions: arrayOf(field.keyword, 64),
          sourceIps: arrayOf(field.keyword, 4_096),
          decision: maybe(field.keyword),
        }),
        field.LIST_LENGTH_MAX,
      ),
    }),
    64,
  ),
})
export type AclDetails = Guarded<typeof AclDetails>
