/**
 * Lite topics (RocketMQ PopLiteMessageProcessor, LiteSubscriptionCtlProcessor, LiteManagerProcessor). Single
 * acknowledgements and changes of invisibility are in `pop.ts`.
 */
import type { RequestOf } from '../../../broker/foundation/api/operation.ts'
import { brokerError } from '../../../broker/foundation/common/errors.ts'
import type { LiteLag, LiteStart } from '../../../domain/contracts/lite.ts'
import { liteOperations, type LitePopResult } from '../../../broker/extensions/lite/operations.ts'
import { errorCode } from '../../../lib/errors.ts'
import { liteQueueName } from '../../../message/logical-queues.ts'
import { STOCK_POP_MESSAGES_MAX } from '../../../message/pop-limits.ts'
import {
  AckLiteMessageRequestBody,
  GetBrokerLiteInfoResponseBody,
  GetLiteClientInfoResponseBody,
  GetLiteGroupInfoResponseBody,
  GetLiteTopicInfoResponseBody,
  GetParentTopicInfoResponseBody,
  LiteSubscriptionCtlRequestBody,
  type OffsetOption,
} from '../../../remoting/bodies/lite.ts'
import { RequestCode, ResponseCode } from '../../../remoting/codes.ts'
import {
  AckLiteMessageRequestHeader,
  GetLiteClientInfoRequestHeader,
  GetLiteGroupInfoRequestHeader,
  GetLiteTopicInfoRequestHeader,
  PopLiteMessageRequestHeader,
  TriggerLiteDispatchRequestHeader,
} from '../../../remoting/headers/lite.ts'
import { TopicRequestHeader } from '../../../remoting/headers/topic.ts'
import type { Reply } from '../../../remoting/route.ts'
import { type Binding, bind, type RequestFrame, withBody } from './binding.ts'
import { ORDER_REVIVE_QID } from './pop.ts'

type Sync = RequestOf<typeof liteOperations.syncLiteSubscription>

const ACTIONS: ReadonlyMap<string, Sync['action']> = new Map([
  ['PARTIAL_ADD', 'add'],
  ['PARTIAL_REMOVE', 'remove'],
  ['COMPLETE_ADD', 'replace'],
  ['COMPLETE_REMOVE', 'clear'],
])
const POLICIES = ['last', 'min', 'max'] as const
const STARTS: ReadonlyMap<string, LiteStart['from']> = new Map([
  ['OFFSET', 'offset'],
  ['TAIL_N', 'tail'],
  ['TIMESTAMP', 'timestamp'],
])
/** RocketMQ's `maxLmqConsumeQueueNum` has no counterpart: lite topics are limited by the memory that they take. */
const NO_LIMIT = -1

const invalid = (message: string): Error => brokerError('BROKER_INVALID_PARAMETER', message)

function decodeStart({ type, value }: OffsetOption): LiteStart {
  const from = type === 'POLICY' ? POLICIES[value] : STARTS.get(type)
  if (from === undefined) throw invalid(`unknown offset option ${type.slice(0, 20)} ${value}`)
  return { from, value }
}

function decodeSync(_header: unknown, { body }: RequestFrame): Sync {
  const changes = body.length === 0 ? [] : LiteSubscriptionCtlRequestBody.decode(body).subscriptionSet
  const [change] = changes
  // Only one change is supported, because RocketMQ's proxy, the only stock sender, sends one at a time.
  if (change === undefined || changes.length > 1) {
    throw brokerError('BROKER_ILLEGAL_OPERATION', `subscriptionSet must have one entry, got ${changes.length}`)
  }
  const { topic, group, clientId, liteTopicSet, offsetOption } = change
  const action = ACTIONS.get(change.action)
  if (action === undefined) throw invalid(`unknown subscription action ${change.action.slice(0, 20)}`)
  const start = action === 'add' && offsetOption !== undefined ? decodeStart(offsetOption) : undefined
  return { topic, group, clientId, action, liteTopics: liteTopicSet, start }
}

function decodePop(header: PopLiteMessageRequestHeader): RequestOf<typeof liteOperations.popLite> {
  const { topic, consumerGroup: group, clientId, maxMsgNum, raftmqMaxMsgNum, attemptId } = header
  if (maxMsgNum > STOCK_POP_MESSAGES_MAX) throw invalid(`pop message's num is greater than ${STOCK_POP_MESSAGES_MAX}`)
  return {
    topic,
    group,
    clientId,
    maxCount: raftmqMaxMsgNum ?? maxMsgNum,
    maxPerKey: raftmqMaxMsgNum === undefined ? undefined : 1,
    invisibleMs: header.invisibleTime,
    waitMs: header.pollTime,
    attemptId,
  }
}

/** Clients build receipts from the header and the `INNER_MULTI_QUEUE_OFFSET` of each record. */
function encodePop(
  { outcome, popTimeMs, deliveries, slices, unsubscribed }: LitePopResult,
  { invisibleTime }: PopLiteMessageRequestHeader,
): Reply {
  const header = {
    popTime: popTimeMs,
    invisibleTime,
    reviveQid: ORDER_REVIVE_QID,
    orderCountInfo: deliveries.map(({ reconsumeTimes }) => reconsumeTimes).join(';'),
    raftmqUnsubscribed: unsubscribed.length === 0 ? undefined : unsubscribed.join(),
  }
  if (outcome === 'found') return { code: ResponseCode.SUCCESS, remark: 'FOUND', header, body: slices }
  const code = outcome === 'empty' ? ResponseCode.POLLING_TIMEOUT : ResponseCode.POLLING_FULL
  return { code, remark: 'NO_MESSAGE_IN_QUEUE', header }
}

const encodeLag = ({ liteTopic, lag, earliestUnconsumedMs, inFlight, reconsumeTimes }: LiteLag) => ({
  liteTopic,
  lagCount: lag,
  earliestUnconsumedTimestamp: earliestUnconsumedMs,
  raftmqInFlight: inFlight,
  raftmqReconsumeTimes: reconsumeTimes,
})

export const liteConsumeBindings: readonly Binding[] = [
  bind(liteOperations.popLite, {
    code: RequestCode.POP_LITE_MESSAGE,
    header: PopLiteMessageRequestHeader,
    decode: decodePop,
    encode: encodePop,
  }),
  bind(liteOperations.syncLiteSubscription, {
    code: RequestCode.LITE_SUBSCRIPTION_CTL,
    decode: decodeSync,
    encodeError: (error) =>
      errorCode(error) === 'BROKER_LIMIT_EXCEEDED'
        ? { code: ResponseCode.LITE_SUBSCRIPTION_QUOTA_EXCEEDED, remark: error.message }
        : undefined,
  }),
  bind(liteOperations.ackLite, {
    code: RequestCode.ACK_LITE_MESSAGE,
    header: AckLiteMessageRequestHeader,
    decode: ({ topic, consumerGroup: group, popTime: popTimeMs }, { body }) => ({
      topic,
      group,
      acks: AckLiteMessageRequestBody.decode(body).acks.map((ack) => ({ popTimeMs, ...ack })),
    }),
  }),
]

export const liteAdminBindings: readonly Binding[] = [
  bind(liteOperations.getBrokerLiteInfo, {
    code: RequestCode.GET_BROKER_LITE_INFO,
    encode: (info) =>
      withBody(
        GetBrokerLiteInfoResponseBody.encode({
          storeType: 'default',
          maxLmqNum: NO_LIMIT,
          currentLmqNum: info.liteTopicCount,
          cqTableSize: info.liteTopicCount,
          liteSubscriptionCount: info.subscriptionCount,
          orderInfoCount: info.inFlightCount,
          offsetTableSize: info.offsetCount,
          eventMapSize: info.readyCount,
          topicMeta: new Map(info.topics),
          groupMeta: new Map(info.groups),
        }),
      ),
  }),
  bind(liteOperations.getParentTopicInfo, {
    code: RequestCode.GET_PARENT_TOPIC_INFO,
    header: TopicRequestHeader,
    encode: ({ expirationMinutes: ttl, liteTopicCount, brokerLiteTopicCount: lmqNum, groups }, { topic }) =>
      withBody(GetParentTopicInfoResponseBody.encode({ topic, ttl, liteTopicCount, lmqNum, groups })),
  }),
  bind(liteOperations.getLiteTopicInfo, {
    code: RequestCode.GET_LITE_TOPIC_INFO,
    header: GetLiteTopicInfoRequestHeader,
    decode: ({ parentTopic: topic, liteTopic }) => ({ topic, liteTopic }),
    encode: ({ minQueueOffset, maxQueueOffset, lastStoredMs, subscribers }, { parentTopic, liteTopic }) =>
      withBody(
        GetLiteTopicInfoResponseBody.encode({
          parentTopic,
          liteTopic,
          subscriber: subscribers,
          topicOffset: {
            minOffset: minQueueOffset,
            maxOffset: maxQueueOffset,
            messages: undefined,
            lastUpdateTimestamp: lastStoredMs,
          },
          shardingToBroker: maxQueueOffset > 0,
        }),
      ),
  }),
  bind(liteOperations.getLiteClientInfo, {
    code: RequestCode.GET_LITE_CLIENT_INFO,
    header: GetLiteClientInfoRequestHeader,
    decode: ({ parentTopic: topic = '', group = '', clientId = '', maxCount }) => ({
      topic,
      group,
      clientId,
      maxCount,
    }),
    encode: ({ liteTopicCount, liteTopics, lastAccessMs }, { parentTopic = '', group = '', clientId = '' }) =>
      withBody(
        GetLiteClientInfoResponseBody.encode({
          parentTopic,
          group,
          clientId,
          liteTopicCount,
          liteTopicSet: liteTopicCount < 0 ? undefined : liteTopics.map((name) => liteQueueName(parentTopic, name)),
          lastAccessTime: lastAccessMs,
          // RocketMQ never sets it.
          lastConsumeTime: 0,
        }),
      ),
  }),
  bind(liteOperations.getLiteGroupInfo, {
    code: RequestCode.GET_LITE_GROUP_INFO,
    header: GetLiteGroupInfoRequestHeader,
    decode: ({ group, liteTopic, topK }) => ({ group, liteTopic: liteTopic || undefined, topK }),
    encode: ({ topic, lag, earliestUnconsumedMs, byLag, byAge, offsets }, { group, liteTopic }) =>
      withBody(
        GetLiteGroupInfoResponseBody.encode({
          group,
          parentTopic: topic,
          liteTopic,
          totalLagCount: lag,
          earliestUnconsumedTimestamp: earliestUnconsumedMs,
          lagCountTopK: byLag.map(encodeLag),
          lagTimestampTopK: byAge.map(encodeLag),
          liteTopicOffsetWrapper: offsets && {
            lag: undefined,
            endOffset: undefined,
            pullOffset: 0,
            lastTimestamp: offsets.lastConsumedMs,
            ...offsets,
          },
        }),
      ),
  }),
  bind(liteOperations.triggerLiteDispatch, {
    code: RequestCode.TRIGGER_LITE_DISPATCH,
    header: TriggerLiteDispatchRequestHeader,
    decode: ({ group }) => ({ group }),
  }),
]
