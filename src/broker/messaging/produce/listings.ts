/** Decides in which logical queues a client's message is listed (RocketMQ SendMessageProcessor, LmqDispatch). */
import {
  isLightQueue,
  isListable,
  isLiteQueue,
  isLmq,
  LISTINGS_MAX,
  liteKeyError,
  liteQueueName,
  REQUEST_LISTINGS_MAX,
  UNASSIGNED_OFFSET,
} from '../../../message/logical-queues.ts'
import { PropertyName } from '../../../message/properties.ts'
import { MQTT_TOPIC, isSystemTopic } from '../../../message/topic-name.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { isCompacted, isLiteTopic, type TopicConfig } from '../../foundation/metadata/topics.ts'
import type { QueueLocations } from '../../foundation/metadata/queue-locations.ts'

/**
 * Returns the names of the message's logical queues, and writes them into `properties` with placeholders for the queue
 * offsets. Throws `BROKER_MESSAGE_ILLEGAL`. A message that a consumer returns keeps its properties and is not listed
 * again. `isPassedOn` means that a consumer has taken the message from a logical queue and sends it, with its
 * properties, to another topic.
 */
export function acceptListings(
  topic: TopicConfig,
  properties: Map<string, string>,
  isPassedOn: boolean,
  queueLocations: QueueLocations,
): string[] {
  const { topicName } = topic
  // In a system topic the names are not authorized, so they are removed. Otherwise a dead letter of the message would
  // keep them, and be listed under them when it is resent.
  if (isSystemTopic(topicName)) properties.delete(PropertyName.INNER_MULTI_DISPATCH)
  if (!isListable(topicName)) return []
  const key = properties.get(PropertyName.LITE_TOPIC)
  // RocketMQ ignores names without the `%LMQ%` prefix. A message is listed in the queue of a lite topic only through
  // its key, not through this property.
  const requested = properties.get(PropertyName.INNER_MULTI_DISPATCH)?.split(',') ?? []
  const names = [...new Set(requested.filter((name) => isLmq(name) && !(isPassedOn && isLiteQueue(name))))]
  const invalid = names.find((name) => !isLightQueue(name) && name !== liteQueueName(topicName, key ?? '$'))
  if (invalid !== undefined) {
    throw illegal(`${JSON.stringify(invalid.slice(0, 160))} in INNER_MULTI_DISPATCH is not a valid topic name`)
  }
  const listed = names.filter((name) => !isLiteQueue(name))
  if (isLiteTopic(topic)) {
    if (key === undefined) {
      throw illegal(`topic ${topicName} has message.type=LITE, so each message needs a lite topic (key)`)
    }
    const problem = liteKeyError(key)
    if (problem !== undefined) throw illegal(problem)
    listed.unshift(liteQueueName(topicName, key))
  } else if (key !== undefined && !isPassedOn) {
    throw illegal(`the message has a lite topic (key), but topic ${topicName} does not have message.type=LITE`)
  }
  if (listed.length === 0) return listed
  if (listed.length > LISTINGS_MAX) {
    throw illegal(`the message names ${listed.length} queues; the maximum is ${LISTINGS_MAX}`)
  }
  if (isCompacted(topic)) {
    throw illegal(`topic ${topicName} is compacted, so its messages cannot be listed in other queues`)
  }
  if (topicName === MQTT_TOPIC || queueLocations.isStatic(topicName)) {
    throw illegal(
      `the queues of topic ${topicName} can move to another broker group, so use another parent topic for light message queues`,
    )
  }
  properties.set(PropertyName.INNER_MULTI_DISPATCH, listed.join(','))
  properties.set(PropertyName.INNER_MULTI_QUEUE_OFFSET, listed.map(() => UNASSIGNED_OFFSET).join(','))
  return listed
}

/**
 * Returns `before` plus the light message queues among `names`. Throws `BROKER_MESSAGE_ILLEGAL` if that is too many for
 * one request.
 */
export function countListings(before: number, names: readonly string[] = []): number {
  const count = names.reduce((sum, name) => sum + Number(!isLiteQueue(name)), before)
  if (count <= REQUEST_LISTINGS_MAX) return count
  throw illegal(`the request names more than ${REQUEST_LISTINGS_MAX} light message queues; send smaller batches`)
}

const illegal = (reason: string): Error => brokerError('BROKER_MESSAGE_ILLEGAL', reason)

/** Whether even a message that names no logical queue must pass `acceptListings`. */
export const listsEveryMessage = (topic: TopicConfig): boolean => isLiteTopic(topic)
