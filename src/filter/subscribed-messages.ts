/**
 * The messages that one member of a consumer group has subscribed to. Brokers and the client decide this with the same
 * code, so that a message never waits for a member that then refuses it.
 */
import { errorCode } from '../lib/errors.ts'
import { isLightQueue } from '../message/logical-queues.ts'
import { poppedTopicOf } from '../message/pop-retries.ts'
import { findProperty, PropertyName } from '../message/properties.ts'
import { isDlqTopic, isRetryTopic, retryTopic } from '../message/topic-name.ts'
import { SqlFilter } from './sql-filter.ts'

/** The fields of RocketMQ's SubscriptionData that select messages. */
export interface TopicFilter {
  readonly topic: string
  readonly expressionType: string
  readonly subString: string
}

export interface Selector {
  /** `properties` are the encoded properties of a message. */
  matches(properties: Buffer): boolean
  /** The most work that `matches` takes (`pacing.ts`). */
  units(propertiesBytes: number): number
}

const EVERYTHING: Selector = { matches: () => true, units: () => 0 }
const NOTHING: Selector = { matches: () => false, units: () => 0 }

/** Whether the topic holds the group's retries, of either kind. */
export const holdsRetries = (topic: string, group: string): boolean =>
  isRetryTopic(topic) && (topic === retryTopic(group) || poppedTopicOf(topic, group) !== undefined)

/** The tags of a tag expression. Empty if it matches every message. */
export function tagsOf(expression: string): string[] {
  if (expression.trim() === '*') return []
  const tags = expression.split('||').map((tag) => tag.trim())
  return [...new Set(tags)].filter((tag) => tag !== '')
}

/** Whether `wide` certainly matches every message that `narrow` does. */
export function covers(wide: TopicFilter | undefined, narrow: TopicFilter): boolean {
  if (wide === undefined) return false
  if (isSql(wide)) return isSql(narrow) && wide.subString === narrow.subString
  const tags = new Set(tagsOf(wide.subString))
  const needed = isSql(narrow) ? [] : tagsOf(narrow.subString)
  return tags.size === 0 || (needed.length > 0 && needed.every((tag) => tags.has(tag)))
}

/** An invalid expression matches nothing, because brokers refuse to read with it. */
export function selectorOf(filter: TopicFilter, compile = (text: string) => SqlFilter.compile(text)): Selector {
  if (!isSql(filter)) {
    const tags = new Set<string | undefined>(tagsOf(filter.subString))
    if (tags.size === 0) return EVERYTHING
    return {
      matches: (properties) => tags.has(findProperty(properties, PropertyName.TAGS)),
      units: (propertiesBytes) => 1 + propertiesBytes / 64,
    }
  }
  try {
    const sql = compile(filter.subString)
    return { matches: (properties) => sql.matches(properties, 0, properties.length), units: sql.units }
  } catch (error) {
    if (errorCode(error) !== 'FILTER_SYNTAX') throw error
    return NOTHING
  }
}

export class SubscribedMessages {
  /** By topic, including the group's retry topics. */
  readonly filters: ReadonlyMap<string, TopicFilter>
  readonly #group: string
  readonly #selectors = new Map<string, Selector>()
  #retries: Selector | undefined

  constructor(group: string, filters: readonly TopicFilter[]) {
    this.#group = group
    this.filters = new Map(filters.map((filter) => [filter.topic, filter]))
  }

  /** Selects among the messages that are stored in `topic`. A retry is judged by the topic that it was sent to. */
  in(topic: string): Selector {
    if (!holdsRetries(topic, this.#group)) return this.#selectorOf(topic)
    this.#retries ??= this.#retrySelector()
    return this.#retries
  }

  #selectorOf(topic: string): Selector {
    const filter = this.filters.get(topic)
    if (filter === undefined) return NOTHING
    return this.#selectors.getOrInsertComputed(topic, () => selectorOf(filter))
  }

  #retrySelector(): Selector {
    const topics = [...this.filters.keys()].filter((topic) => !holdsRetries(topic, this.#group))
    // The retry of a dead letter, for example, names the message's first topic and not the one that was subscribed to.
    const hasCopies = topics.some((topic) => isDlqTopic(topic) || isRetryTopic(topic) || isLightQueue(topic))
    if (hasCopies || topics.length === 0) return EVERYTHING
    const sql = topics.filter((topic) => isSql(this.filters.get(topic))).map((topic) => this.#selectorOf(topic))
    return {
      matches: (properties) => {
        const origin = findProperty(properties, PropertyName.RETRY_TOPIC)
        return origin === undefined || isRetryTopic(origin) || this.#selectorOf(origin).matches(properties)
      },
      units: (bytes) => sql.reduce((most, selector) => Math.max(most, selector.units(bytes)), 1) + bytes / 32,
    }
  }
}

const isSql = (filter: TopicFilter | undefined): boolean => filter?.expressionType === 'SQL92'
