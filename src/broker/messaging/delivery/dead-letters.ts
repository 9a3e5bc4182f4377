/**
 * Dead letters, whichever way a message runs out of retries: a send-back, a send to a retry topic, or a JMS consumer.
 */
import { encodeOffsetMessageId } from '../../../message/message-id.ts'
import { EditedProperties, PropertyName } from '../../../message/properties.ts'
import { draftFrom } from '../../../message/real-destination.ts'
import type { RecordDraft, StoredMessage } from '../../../message/record.ts'
import { UNKNOWN_SENDER, withRequiredProperty } from '../../../message/retry-properties.ts'
import { dlqTopic, isDlqTopic, isRetryTopic } from '../../../message/topic-name.ts'
import type { AutoCreate } from '../../foundation/metadata/auto-create.ts'
import { topicConfig } from '../../foundation/metadata/topics.ts'

export interface Failure {
  readonly group: string
  /** Who is charged for the dead-letter topic. */
  readonly owner: string
  readonly reconsumeTimes: number
  /** Set if the group had popped the message. */
  readonly popTimeMs?: number | undefined
}

/** The group's dead-letter topic, which is created if necessary. */
export function deadLetterTopic(autoCreate: AutoCreate, group: string, owner: string): ReturnType<AutoCreate['topic']> {
  return autoCreate.topic(topicConfig(dlqTopic(group), { readQueueNums: 1, writeQueueNums: 1 }), owner)
}

/** A copy of a stored message for its group's dead-letter topic. Rejects if the topic cannot be created. */
export async function deadLetterOf(
  autoCreate: AutoCreate,
  message: StoredMessage,
  { group, owner, reconsumeTimes, popTimeMs }: Failure,
): Promise<RecordDraft> {
  const { topicName: topic } = await deadLetterTopic(autoCreate, group, owner)
  // A dead letter that is resent must not expire at once.
  const properties = failureProperties(message, 0, popTimeMs).without(PropertyName.FIRST_STORE_MS).toBuffer()
  return draftFrom(message, { topic, queueId: 0, reconsumeTimes, preparedTransactionOffset: 0, properties })
}

/**
 * Marks the properties of a message that its consumer has sent back as a whole, once it is diverted to the dead-letter
 * topic.
 */
export function markDiverted(properties: Map<string, string>): void {
  properties.set(PropertyName.DELAY, '-1')
  properties.delete(PropertyName.FIRST_POP_TIME)
}

/**
 * Records the origin of a message from `topic`, however full its properties are. Only a retry or a dead letter keeps
 * the RETRY_TOPIC that it has. In any other topic that property came from a producer, because release 0.1.0 did not
 * remove it.
 */
export function withRetryTopic(properties: EditedProperties, topic: string): EditedProperties {
  const { RETRY_TOPIC, RETURNED_BY } = PropertyName
  const isRetry = isRetryTopic(topic)
  if ((isRetry || isDlqTopic(topic)) && properties.has(RETRY_TOPIC)) return properties
  const named = withRequiredProperty(properties, RETRY_TOPIC, topic)
  // The broker's own retries always have RETRY_TOPIC, so a client sent this one. The name of the retry topic does not
  // prove where the message came from, so its sender is marked as unknown.
  const isUnmarked = isRetry && !named.has(RETURNED_BY)
  return isUnmarked ? withRequiredProperty(named, RETURNED_BY, UNKNOWN_SENDER) : named
}

/**
 * The properties of a message that has failed, for its retry or its dead letter (RocketMQ consumerSendMsgBack). Except
 * for the origin, a property that does not fit is left out, because the message must be able to leave its queue.
 */
export function failureProperties(
  message: StoredMessage,
  delayLevel: number,
  popTimeMs: number | undefined,
): EditedProperties {
  const { ORIGIN_GROUP, ORIGIN_MESSAGE_ID, WAIT, DELAY, FIRST_POP_TIME } = PropertyName
  // ORIGIN_GROUP would assign the message to the group of an earlier POP retry (`consume/retry-topics.ts`).
  const properties = withRetryTopic(EditedProperties.of(message.properties).without(ORIGIN_GROUP), message.topic)
    .withIfAbsent(ORIGIN_MESSAGE_ID, encodeOffsetMessageId(message.storeHost, message.offset))
    .withIfFits(WAIT, 'false')
    .withIfFits(DELAY, String(delayLevel))
  // Only popped messages get FIRST_POP_TIME. It routes a resent dead letter to the POP retry topic, which only POP
  // consumers read (`retry-routing.ts`).
  return popTimeMs === undefined
    ? properties.without(FIRST_POP_TIME)
    : properties.withIfAbsent(FIRST_POP_TIME, String(popTimeMs))
}
