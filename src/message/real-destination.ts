/**
 * Delayed, timer and half messages are stored under a system topic, with their real destination in the REAL_TOPIC and
 * REAL_QID properties, as in RocketMQ.
 */
import { type EditedProperties, findProperty, PropertyName } from './properties.ts'
import type { RecordDraft } from './record.ts'
import { SystemTopic } from './topic-name.ts'

export type Destination = Pick<RecordDraft, 'topic' | 'queueId'>

/** Whether messages wait in this topic for their real destination. */
export const isPendingTopic = (topic: string): boolean =>
  topic === SystemTopic.timer || topic === SystemTopic.schedule || topic === SystemTopic.transactionHalf

/**
 * An upper bound on the size of the properties that transaction checks, a rewrite and the delivery add to a waiting
 * message.
 */
const GROWTH_BYTES = 256

/** An upper bound on the size that a waiting record of `bytes` has once it is delivered to `topic`. */
export const deliveredBytes = (bytes: number, topic: string): number => bytes + topic.length + GROWTH_BYTES

/** Adds the real destination to `properties`. Throws `MESSAGE_BAD_PROPERTIES` if it does not fit. */
export function withRealDestination(properties: EditedProperties, { topic, queueId }: Destination): Buffer {
  return properties.with(PropertyName.REAL_TOPIC, topic).with(PropertyName.REAL_QID, String(queueId)).toBuffer()
}

/** Reads the real destination; undefined if it is missing or invalid. */
export function realDestination({ properties }: Pick<RecordDraft, 'properties'>): Destination | undefined {
  const topic = findProperty(properties, PropertyName.REAL_TOPIC)
  const queueId = Number.parseInt(findProperty(properties, PropertyName.REAL_QID) ?? '', 10)
  return topic === undefined || !(queueId >= 0) ? undefined : { topic, queueId }
}

/** What it costs at most to store a copy of a message with edited properties, in the units of `pace`. */
export const copyUnits = ({ properties, body }: RecordDraft): number => (properties.length >> 4) + (body.length >> 10)

/** Creates a draft from a draft or stored message, applying `overrides`. */
export function draftFrom(from: RecordDraft, overrides: Partial<RecordDraft> = {}): RecordDraft {
  const { topic, queueId, flag, sysFlag, bornTimestampMs, bornHost, storeHost, reconsumeTimes, body } = from
  const { preparedTransactionOffset, properties } = from
  return {
    topic,
    queueId,
    flag,
    sysFlag,
    bornTimestampMs,
    bornHost,
    storeHost,
    reconsumeTimes,
    preparedTransactionOffset,
    body,
    properties,
    ...overrides,
  }
}
