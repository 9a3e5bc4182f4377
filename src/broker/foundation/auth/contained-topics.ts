/**
 * Some topics hold the messages of others. The permission on such a topic must not be a way around the ACL of what it holds:
 *
 * | Topic | Reading it also needs |
 * | --- | --- |
 * | Timers, delays, half messages and other state of the broker | The permission on every topic |
 * | The trace topic | No `Deny` on any topic |
 * | `MQTT` | No `Deny` on any MQTT topic; likewise for sending |
 * | A retry topic | The permission on the topic of each message that is returned |
 * | A dead-letter topic or light message queue | No `Deny` on the topic of any message that is returned |
 */
import { isLmq } from '../../../message/logical-queues.ts'
import { popOriginOf, retriedTopic } from '../../../message/pop-retries.ts'
import { findProperty, PropertyName } from '../../../message/properties.ts'
import { realDestination } from '../../../message/real-destination.ts'
import type { RecordDraft } from '../../../message/record.ts'
import { isDlqTopic, isRetryTopic, isSendForbidden, MQTT_TOPIC, SystemTopic } from '../../../message/topic-name.ts'
import { type Action, onTopic, type Permission } from '../api/permissions.ts'
import { covers, type Resource } from './resource.ts'

/** The topics with a rule that may deny the user what a broader rule allows. */
type Restricted = () => readonly Resource[]

/** Whether the messages of many users are mixed in the topic. */
export const isShared = (topic: string): boolean =>
  isSendForbidden(topic) || topic === MQTT_TOPIC || topic === SystemTopic.trace

/** A rule that covers `topic` too has been overridden by the rule that allows it. */
const within = (topic: string, restricted: Restricted): Resource[] =>
  restricted().filter((resource) => !covers(resource, 'Topic', topic) && !isRetryTopic(resource.name))

/** What `permission` also needs if it is for a shared topic. */
export function forSharedTopic({ type, name, actions }: Permission, restricted: Restricted): Permission[] {
  const isMqtt = name === MQTT_TOPIC
  if (type !== 'Topic' || !(actions.includes('Sub') || (isMqtt && actions.includes('Pub'))) || !isShared(name))
    return []
  const names = within(name, restricted)
    .map((resource) => (resource.pattern === 'literal' ? resource.name : `${resource.name}*`))
    .filter((other) => !isMqtt || other.startsWith(`${MQTT_TOPIC}/`))
  // Only the rules for all topics match the name `*`.
  return [...(isSendForbidden(name) ? ['*'] : []), ...names].flatMap((other) => onTopic(other, ...actions))
}

/** Whether each message that is read through `topic` must be authorized. */
export const needsMessageCheck = (topic: string): boolean => isRetryTopic(topic) || isDlqTopic(topic) || isLmq(topic)

/** What `actions` on a message also need, beyond the permission on `via`, the topic through which it was found. */
export function forMessage(
  message: Pick<RecordDraft, 'topic' | 'properties'>,
  actions: readonly Action[],
  restricted: Restricted,
  via = message.topic,
): Permission[] {
  const { properties } = message
  const topic = (isSendForbidden(message.topic) ? realDestination(message)?.topic : undefined) ?? message.topic
  if (isShared(topic) && actions.includes('Get')) return onTopic(topic, 'Get', 'Sub')
  const isCopy = isRetryTopic(topic) || isDlqTopic(topic)
  const named = isCopy ? findProperty(properties, PropertyName.RETRY_TOPIC) : topic
  const origin = named && retriedTopic(topic, named)
  const consumed = isRetryTopic(topic) ? (popOriginOf({ topic, properties })?.topic ?? origin) : undefined
  const isRestricted =
    origin !== undefined && within(consumed ?? via, restricted).some((one) => covers(one, 'Topic', origin))
  return [consumed, isRestricted ? origin : undefined].flatMap((name) =>
    name === undefined ? [] : onTopic(name, ...actions),
  )
}
