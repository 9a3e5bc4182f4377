/**
 * Detects group members that subscribe to different topics or use different filters. Stock clients assume identical
 * subscriptions, so in a group that has one, the messages that a member filters out are skipped for all.
 */
import { isRetryTopic } from '../../../message/topic-name.ts'
import type { Heartbeat, SubscriptionInfo } from '../api/shapes.ts'
import type { Clients, ConsumerGroup } from './clients.ts'
import { isTagExpression } from './subscription.ts'

/** Limits the topics reported to a client, to keep its warning readable. */
const TOPICS_MAX = 20

/**
 * Topics for which this client's subscription differs from the group's current one. Call it before registering the
 * heartbeat.
 */
export function findMismatchedTopics(
  clients: Pick<Clients, 'clientIds' | 'consumerGroup'>,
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
function canonicalFilter(subscription: SubscriptionInfo | undefined): string | undefined {
  if (subscription === undefined) return undefined
  const { expressionType, subString } = subscription
  if (!isTagExpression(expressionType)) return `${expressionType} ${subString}`
  const tags = subString.split('||').map((tag) => tag.trim())
  return tags.sort().join('||')
}
