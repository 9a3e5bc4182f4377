/**
 * Detects group members that subscribe to different topics or use different filters. Stock clients assume identical
 * subscriptions, so in a group that has one, the messages that a member filters out are skipped for all.
 */
import type { Mismatch } from '../../../domain/group-diagnosis.ts'
import type { TopicFilter } from '../../../filter/subscribed-messages.ts'
import { isRetryTopic } from '../../../message/topic-name.ts'
import type { Heartbeat, SubscriptionInfo } from '../api/shapes.ts'
import type { Clients, ConsumerGroup } from './clients.ts'
import type { Peers } from './member-filters.ts'
import { isTagExpression } from './subscription.ts'

/** Limits the topics reported to a client, to keep its warning readable. */
const TOPICS_MAX = 20
const VARIANTS_MAX = 10
const CLIENTS_MAX = 10
const TEXT_MAX = 256

/**
 * Topics for which this client's subscription differs from the group's current one. Call it before registering the
 * heartbeat.
 */
export function findMismatchedTopics(
  clients: Clients,
  { clientId, consumers, withoutSubscriptions }: Heartbeat,
): readonly string[] {
  if (withoutSubscriptions) return []
  const topics = consumers.flatMap(({ groupName, messageModel, subscriptionDataSet }) => {
    const known = clients.consumerGroup(groupName)?.subscriptions
    if (known === undefined || isIdentical(subscriptionDataSet, known) || messageModel === 'BROADCASTING') return []
    if (clients.clientIds(groupName).every((id) => id === clientId)) return []
    const own = new Map(subscriptionDataSet.map((data) => [data.topic, data]))
    return [...new Set([...own.keys(), ...known.keys()])].filter(
      (topic) => !isRetryTopic(topic) && canonicalFilter(known.get(topic)?.data) !== canonicalFilter(own.get(topic)),
    )
  })
  return topics.slice(0, TOPICS_MAX)
}

/** The first topics to which the members subscribe differently, with the most common subscriptions first. */
export function mismatchesAmong(
  members: readonly Peers[],
  includes: (topic: string) => boolean,
): Pick<Mismatch, 'topic' | 'variants'>[] {
  const mismatches: Pick<Mismatch, 'topic' | 'variants'>[] = []
  for (const topic of new Set(members.flatMap(({ subscribed }) => [...subscribed.filters.keys()]))) {
    if (isRetryTopic(topic) || !includes(topic)) continue
    const byFilter = new Map<string | undefined, { expression: string | undefined; ids: string[] }>()
    for (const { subscribed, clientIds } of members) {
      const filter = subscribed.filters.get(topic)
      const key = canonicalFilter(filter)
      const variant = byFilter.getOrInsert(key, { expression: filter?.subString.slice(0, TEXT_MAX), ids: [] })
      for (const id of clientIds) variant.ids.push(id)
    }
    if (byFilter.size === 1) continue
    const common = [...byFilter.values()].sort((a, b) => b.ids.length - a.ids.length).slice(0, VARIANTS_MAX)
    const variants = common.map(({ expression, ids }) => {
      const clientIds = ids.slice(0, CLIENTS_MAX).map((id) => id.slice(0, TEXT_MAX))
      return { expression, clientIds, clients: ids.length }
    })
    if (mismatches.push({ topic, variants }) === TOPICS_MAX) break
  }
  return mismatches
}

/** Fast path for the common case of textually identical subscriptions. */
function isIdentical(own: readonly SubscriptionInfo[], known: ConsumerGroup['subscriptions']): boolean {
  return (
    own.length === known.size &&
    own.every(({ topic, subString, expressionType }) => {
      const data = known.get(topic)?.data
      return data?.subString === subString && data.expressionType === expressionType
    })
  )
}

/** A canonical form of the filter, ignoring the order of tags and whitespace. */
function canonicalFilter(subscription: TopicFilter | undefined): string | undefined {
  if (subscription === undefined) return undefined
  const { expressionType, subString } = subscription
  if (!isTagExpression(expressionType)) return `${expressionType} ${subString}`
  const tags = subString.split('||').map((tag) => tag.trim())
  return tags.sort().join('||') || '*'
}
