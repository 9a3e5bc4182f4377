/**
 * Retry topics of consumer groups. RocketMQ's V1 name for POP retries, `%RETRY%<group>_<topic>`, is ambiguous:
 * `%RETRY%a_b_c` is that of group `a` and topic `b_c`, of group `a_b` and topic `c`, and the send-back topic of group
 * `a_b_c`. Stock clients before 5.2 and mqadmin know no other name, so it stays the default, under two rules:
 *
 * - A retry is written under the unambiguous V2 name, `%RETRY%<group>+<topic>`, if another existing group has the same
 *   V1 name.
 * - A group reads only its own records from a V1 topic. That covers older data, and groups created after the retry was
 *   written.
 */
import type { Clock } from '../../../lib/clock.ts'
import { forEachPaced } from '../../../lib/pacing.ts'
import { isLightQueue } from '../../../message/logical-queues.ts'
import { popOriginOf, poppedTopicOf, popRetryTopic, popRetryTopics } from '../../../message/pop-retries.ts'
import { type RecordDraft, recordProperties } from '../../../message/record.ts'
import { isRetryTopic, RETRY_TOPIC_PREFIX, retryTopic, sendBackGroupOf } from '../../../message/topic-name.ts'
import type { SubscriptionGroups } from '../../foundation/metadata/subscription-groups.ts'
import type { Topics } from '../../foundation/metadata/topics.ts'
import { findProperty, PropertyName } from '../../../message/properties.ts'

export interface RetryTables {
  readonly topics: Topics
  readonly groups: SubscriptionGroups
}

type RecordFilter = (record: Buffer) => boolean

const isPoppable = (topics: RetryTables['topics'], name: string): boolean => topics.has(name) || isLightQueue(name)

/** Whether an existing group other than `group` keeps its retries under `name` too. */
export function isSharedRetryTopic(tables: RetryTables, name: string, group: string): boolean {
  return retryReaders(tables, name).some((reader) => reader !== group)
}

/** The existing groups and topics whose POP retries may be stored under `name`. */
export function popRetryReaders({ topics, groups }: RetryTables, name: string): { group: string; topic: string }[] {
  const rest = name.slice(RETRY_TOPIC_PREFIX.length)
  return [...rest.matchAll(/[_+]/g)]
    .map(({ index }) => ({ group: rest.slice(0, index), topic: rest.slice(index + 1) }))
    .filter(({ group, topic }) => groups.has(group) && isPoppable(topics, topic))
}

/** The existing groups whose retries `name` may hold, of either kind. Empty unless it is a retry topic. */
export function retryReaders(tables: RetryTables, name: string): string[] {
  if (!isRetryTopic(name)) return []
  const sendBackGroup = sendBackGroupOf(name)
  const popping = popRetryReaders(tables, name).map(({ group }) => group)
  return tables.groups.has(sendBackGroup) ? [sendBackGroup, ...popping] : popping
}

/** The topic to which a POP retry of `group` for `topic` is written. */
export function popRetryDestination(tables: RetryTables, topic: string, group: string, prefersV2: boolean): string {
  return popRetryTopic(topic, group, prefersV2 || isSharedRetryTopic(tables, popRetryTopic(topic, group, false), group))
}

/**
 * `filter`, narrowed to the records of `group` where `topic` is one of its retry topics and the name is ambiguous. A
 * POP retry names its group in ORIGIN_GROUP; any other record belongs to the group whose send-back topic this is.
 */
export function ownRetries(
  groups: SubscriptionGroups,
  { topic, group }: { readonly topic: string; readonly group: string },
  filter?: RecordFilter,
): RecordFilter | undefined {
  if (!isRetryTopic(topic) || !topic.includes('_') || topic.includes('+')) return filter
  // Tools may inspect the retry topic of another group.
  if (topic !== retryTopic(group) && poppedTopicOf(topic, group) === undefined) return filter
  return (record) =>
    isRetryOf(groups, group, { topic, properties: recordProperties(record, 0) }) && (filter?.(record) ?? true)
}

/** Whether `group` gets a message of one of its retry topics; see `ownRetries`. */
export function isRetryOf(
  groups: { has(group: string): boolean },
  group: string,
  message: Pick<RecordDraft, 'topic' | 'properties'>,
): boolean {
  const origin = popOriginOf(message)
  if (origin !== undefined) return origin.group === group
  const sendBackGroup = sendBackGroupOf(message.topic)
  if (sendBackGroup === group) return true
  // Older RocketMQ brokers mark a POP retry only with FIRST_POP_TIME, without ORIGIN_GROUP. A message without that mark
  // was returned by `sendBackGroup`, even if that group has since been deleted.
  const popped = poppedTopicOf(message.topic, group)
  const isPopped = findProperty(message.properties, PropertyName.FIRST_POP_TIME) !== undefined
  const retried = findProperty(message.properties, PropertyName.RETRY_TOPIC) ?? popped
  return !groups.has(sendBackGroup) && isPopped && retried === popped
}

/** The retry topics to delete with `topic` (RocketMQ clearRetryTopicWhenDeleteTopic). */
export async function retriesOfTopic(tables: RetryTables, topic: string, clock: Clock): Promise<string[]> {
  const retries: string[] = []
  const visit = (name: string): void => {
    if (!name.endsWith(topic)) return
    const group = name.slice(RETRY_TOPIC_PREFIX.length, -topic.length - 1)
    if (tables.groups.has(group) && popRetryTopics(topic, group).includes(name)) {
      retries.push(...exclusive(tables, group, [name]))
    }
  }
  await forEachPaced(clock, tables.topics.namesWithPrefix(RETRY_TOPIC_PREFIX), visit, 0.1)
  return retries
}

/** The retry topics to delete with `group`. */
export function retriesOfGroup(tables: RetryTables, group: string): string[] {
  const popped = popRetryTopics('', group).flatMap((prefix) =>
    tables.topics.namesWithPrefix(prefix).filter((name) => isPoppable(tables.topics, name.slice(prefix.length))),
  )
  return exclusive(tables, group, [retryTopic(group), ...popped])
}

/** Those of `names` that exist and cannot hold the retries of another group. */
function exclusive(tables: RetryTables, group: string, names: readonly string[]): string[] {
  return names.filter((name) => tables.topics.has(name) && !isSharedRetryTopic(tables, name, group))
}
