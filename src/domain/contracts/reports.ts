/** Rates, lags and diagnoses, for lists and charts. Each operation concerns one broker group. */
import {
  arrayOf,
  type Guarded,
  isBoolean,
  isCount,
  isInteger,
  isNumber,
  isString,
  maybe,
  shape,
} from '../../lib/guards.ts'
import { Diagnoses } from '../group-diagnosis.ts'
import { defineContracts, int32, pairs } from './contract.ts'
import * as field from './fields.ts'

/** The rows of one page of a list. */
const NAMES_MAX = 200
export const DIAGNOSED_GROUPS_MAX = NAMES_MAX
export const LISTED_TOPICS_MAX = 100

const topics = arrayOf(field.name, LISTED_TOPICS_MAX)
const rates = { inPerSecond: maybe(isNumber), outPerSecond: maybe(isNumber) }
const Lags = arrayOf(shape({ topic: isString, stored: isCount, messages: isCount, ageMs: maybe(isNumber) }))

/** A queue within the cluster (RocketMQ MessageQueue). */
export const QueueRef = shape({ brokerName: field.name, topic: field.name, queueId: isInteger })
export type QueueRef = Guarded<typeof QueueRef>

export const reportContracts = defineContracts({
  getTopicStats: {
    request: shape({
      topic: field.name,
      /** Limits `messages` in these queues to the queue offsets `[from, to)`. */
      ranges: maybe(arrayOf(shape({ queueId: int32, from: isInteger, to: isInteger }), field.LIST_LENGTH_MAX)),
    }),
    result: shape({
      topicPutTps: isNumber,
      offsetTable: pairs(
        QueueRef,
        shape({
          minOffset: isInteger,
          maxOffset: isInteger,
          lastUpdateTimestamp: isInteger,
          /** Only if a gap makes them fewer than the offsets span. */
          messages: maybe(isInteger),
        }),
      ),
    }),
  },
  /**
   * The lag of a group as the metrics count it, in `topics` or, if that is empty, in those that it consumes here.
   * `stored` counts all messages that a topic has ever had. `ageMs` is that of the oldest unconsumed one: 0 if there is
   * none, and absent if it is unknown.
   */
  getConsumerLags: { request: shape({ group: field.name, topics }), result: Lags },
  /**
   * The last 15 minutes of `group` in `topics`, which default to those that it consumes here, oldest first. Without a
   * group, only the rate of stored messages. `agoMs` is the age of a point, so that clocks need not agree. Unknown
   * values are absent.
   */
  getTrafficHistory: {
    request: shape({ group: maybe(field.name), topics }),
    result: shape({
      periodMs: isNumber,
      points: arrayOf(shape({ agoMs: isNumber, ...rates, lag: maybe(isCount), lagAgeMs: maybe(isNumber) })),
    }),
  },
  /**
   * Like `getConsumerLags`, for many groups. Those that the user may not view, or that have too many queues for one
   * response, are left out. `deadLetters` is absent if the user may not view them.
   */
  summarizeGroups: {
    request: shape({ groups: arrayOf(shape({ group: field.name, topics }), NAMES_MAX) }),
    result: arrayOf(shape({ group: isString, clients: isCount, deadLetters: maybe(isCount), lags: Lags })),
  },
  /**
   * The queues that are served here, and the rates of about the last 30 seconds. Topics that this broker group lacks,
   * or that the user may not view, are left out.
   */
  summarizeTopics: {
    request: shape({ topics: arrayOf(field.name, NAMES_MAX) }),
    result: arrayOf(shape({ topic: isString, queues: isCount, messages: isCount, lastMs: maybe(isNumber), ...rates })),
  },
  /**
   * The state of `groups` in this broker group, or else of the groups with the most urgent findings. A message is late
   * after `limitMs`. With `isDetailed`, the first group has all its stuck queues and, if it broadcasts, the lag of each
   * member. Groups and topics that the user may not view are left out.
   */
  diagnoseGroups: {
    request: shape({
      groups: maybe(arrayOf(field.name, DIAGNOSED_GROUPS_MAX)),
      limitMs: maybe(isCount),
      isDetailed: maybe(isBoolean),
    }),
    result: Diagnoses,
  },
})
