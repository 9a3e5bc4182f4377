/**
 * The public operations of lite topics (RIP-83). A lite topic is one key of a parent topic. It is named without
 * the `%LMQ%$parent$` prefix, and its `queueOffset`s count its own messages.
 */
import {
  arrayOf,
  type Guarded,
  isBoolean,
  isInteger,
  isNumber,
  isString,
  literal,
  maybe,
  shape,
} from '../../lib/guards.ts'
import { defineContracts, int32, noFields, none, ofTopic, pairs, strings } from './contract.ts'
import * as field from './fields.ts'

const groupFields = { topic: field.name, group: field.name }
export const clientFields = { ...groupFields, clientId: field.clientId }
/** Identifies one delivery of a message. */
const receiptFields = { liteTopic: field.name, queueOffset: isInteger, popTimeMs: isInteger }

/**
 * Moves the group's offset (RocketMQ OffsetOption). `value` is a queue offset, a number of messages or a time in
 * milliseconds.
 */
const LiteStart = shape({
  from: literal('last', 'min', 'max', 'offset', 'tail', 'timestamp'),
  value: maybe(isInteger),
})
export type LiteStart = Guarded<typeof LiteStart>

const LiteLag = shape({
  liteTopic: isString,
  lag: isInteger,
  /** When its first unconsumed message was stored, or -1. */
  earliestUnconsumedMs: isNumber,
  inFlight: isInteger,
  /** Failed deliveries of that message. */
  reconsumeTimes: isInteger,
})
export type LiteLag = Guarded<typeof LiteLag>

export const liteContracts = defineContracts({
  /**
   * Changes a client's subscriptions (LITE_SUBSCRIPTION_CTL). They are replicated, and end when the client has neither
   * called this nor popped for `liteSubscriptionCheckTimeoutMills`. The clients of a wildcard group need none. Fails
   * with `BROKER_LIMIT_EXCEEDED` above a quota, and with `BROKER_ILLEGAL_OPERATION` for `add` in a wildcard group.
   */
  syncLiteSubscription: {
    request: shape({
      ...clientFields,
      /** RocketMQ's PARTIAL_ADD, PARTIAL_REMOVE, COMPLETE_ADD and COMPLETE_REMOVE. */
      action: literal('add', 'remove', 'replace', 'clear'),
      liteTopics: arrayOf(field.name, field.ROWS_MAX),
      /** Only with `add`. */
      start: maybe(LiteStart),
    }),
    result: none,
  },
  /** Acknowledges messages. One that is no longer in flight is ignored. */
  ackLite: {
    request: shape({ ...groupFields, acks: arrayOf(shape(receiptFields), 1_024) }),
    result: none,
  },
  /**
   * Hides a message for `invisibleMs` from now. Its receipt stays valid. A message that has failed more often than the
   * group's `retryMaxTimes` becomes a dead letter instead of being delivered again.
   */
  changeLiteInvisibility: {
    request: shape({
      ...groupFields,
      ...receiptFields,
      invisibleMs: isInteger,
      /** The application has not processed the message, so its redelivery is not a retry (RocketMQ's `suspend`). */
      isUncounted: maybe(isBoolean),
      /** Also applies to the later messages of the lite topic that were popped with it. */
      includesLater: maybe(isBoolean),
      /**
       * A gateway is extending the time on behalf of a consumer. With an `invisibleMs` of 0, it only asks whether the
       * message is still invisible. After any other change, `keepOrderedPops` no longer renews the lite topic.
       */
      isRenewal: maybe(isBoolean),
    }),
    result: shape({ /** Counted from `popTimeMs`. */ invisibleMs: isInteger, isInFlight: isBoolean }),
  },
  /**
   * Stores a message in the group's dead-letter topic and acknowledges it, atomically. One that is no longer in flight
   * is ignored.
   */
  deadLetterLite: {
    request: shape({ ...groupFields, ...receiptFields }),
    result: none,
  },
  /** GET_BROKER_LITE_INFO. */
  getBrokerLiteInfo: {
    request: noFields,
    result: shape({
      liteTopicCount: isInteger,
      subscriptionCount: isInteger,
      inFlightCount: isInteger,
      offsetCount: isInteger,
      readyCount: isInteger,
      /** Each parent topic with its `lite.topic.expiration` in minutes, or -1. */
      topics: pairs(isString, isInteger),
      /** Each parent topic with the groups that are bound to it. */
      groups: pairs(isString, strings),
    }),
  },
  /** GET_PARENT_TOPIC_INFO. `brokerLiteTopicCount` includes those of other parents. */
  getParentTopicInfo: {
    request: ofTopic,
    result: shape({
      expirationMinutes: isInteger,
      liteTopicCount: isInteger,
      brokerLiteTopicCount: isInteger,
      groups: strings,
    }),
  },
  /** GET_LITE_TOPIC_INFO. The client id of a wildcard group is `*`. */
  getLiteTopicInfo: {
    request: shape({ topic: field.name, liteTopic: field.name }),
    result: shape({
      minQueueOffset: isInteger,
      maxQueueOffset: isInteger,
      lastStoredMs: isNumber,
      subscribers: arrayOf(shape({ group: isString, clientId: isString })),
    }),
  },
  /** GET_LITE_CLIENT_INFO. `liteTopicCount` and `lastAccessMs` are -1 for an unknown client. */
  getLiteClientInfo: {
    request: shape({ ...clientFields, maxCount: maybe(int32) }),
    result: shape({ liteTopicCount: isInteger, liteTopics: strings, lastAccessMs: isNumber }),
  },
  /**
   * GET_LITE_GROUP_INFO: the lag of a group, or of one of its lite topics. For a lite topic without messages, `lag` is
   * -1. The lists have up to `topK` entries (default 20, at most 1,000).
   */
  getLiteGroupInfo: {
    request: shape({ group: field.name, liteTopic: maybe(field.name), topK: maybe(int32) }),
    result: shape({
      topic: isString,
      lag: isInteger,
      earliestUnconsumedMs: isNumber,
      byLag: arrayOf(LiteLag),
      byAge: arrayOf(LiteLag),
      /** With `liteTopic`. `lastConsumedMs` is when the last consumed message was stored, or 0. */
      offsets: maybe(shape({ brokerOffset: isInteger, consumerOffset: isInteger, lastConsumedMs: isNumber })),
    }),
  },
  /** TRIGGER_LITE_DISPATCH: looks for ready lite topics again, and wakes the group's pops. */
  triggerLiteDispatch: {
    request: shape({ group: field.name }),
    result: none,
  },
})
