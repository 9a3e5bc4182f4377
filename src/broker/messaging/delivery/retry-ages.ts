/**
 * A retry is a copy with a new store time. If the topic has a maximum age, the retry also carries the store time of the
 * original message, so that both expire together.
 */
import { subscribedTopicOf } from '../../../message/pop-retries.ts'
import { type EditedProperties, findProperty, PropertyName } from '../../../message/properties.ts'
import type { StoredMessage } from '../../../message/record.ts'
import { isDlqTopic, isRetryTopic } from '../../../message/topic-name.ts'
import type { PullRequest, PullResult } from '../../../store/index.ts'
import type { Condition } from '../../foundation/common/scopes.ts'
import { limitsOf } from '../../foundation/metadata/topic-limits.ts'
import type { Topics } from '../../foundation/metadata/topics.ts'

export type Read = (request: PullRequest) => PullResult | Promise<PullResult>

export interface RetryFilter {
  readonly isInUse: Condition
  /** Reads a retry topic for `group` with `read`, and leaves out the retries that have expired. */
  pull(group: string, request: PullRequest, read: Read): ReturnType<Read>
}

export class RetryExpiry {
  /** Without one, no retry expires. */
  filter: RetryFilter | undefined

  pull(group: string, request: PullRequest, read: Read): ReturnType<Read> {
    const { filter } = this
    return filter?.isInUse() === true && isRetryTopic(request.topic) ? filter.pull(group, request, read) : read(request)
  }
}

/**
 * When the message first reached its topic. For a retry without `FIRST_STORE_MS`, this is the store time of the retry
 * itself.
 */
export function firstStoreMs(message: Pick<StoredMessage, 'topic' | 'properties' | 'storeTimestampMs'>): number {
  const text = isRetryTopic(message.topic) ? findProperty(message.properties, PropertyName.FIRST_STORE_MS) : undefined
  return Math.min(/^\d{1,15}$/.test(text ?? '') ? Number(text) : Infinity, message.storeTimestampMs)
}

/** Adds the age of `message` to the `properties` of its retry. For a dead letter, the age restarts. */
export function withAge(properties: EditedProperties, message: StoredMessage, topics: Topics): EditedProperties {
  const topic = isDlqTopic(message.topic) ? undefined : topics.get(subscribedTopicOf(message) ?? '')
  if (topic === undefined || limitsOf(topic).maxAgeMs === undefined) return properties
  return properties.withIfFits(PropertyName.FIRST_STORE_MS, String(firstStoreMs(message)))
}
