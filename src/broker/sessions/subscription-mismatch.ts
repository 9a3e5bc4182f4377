/**
 * Members of a group that subscribe to different topics, or filter one differently. Queues are shared out as if all wanted the
 * same: what a member does not want of its queues is passed over for the whole group.
 */
import { isRetryTopic } from '../../message/topic-name.ts'
import type { Heartbeat, SubscriptionInfo } from '../api/shapes.ts'
import type { Clients, ConsumerGroup } from './clients.ts'
import { isTagExpression } from './subscription.ts'

/** To be told to a client that may not know them: as many as a person reads. */
const TOPICS_MAX = 20

/** Topics of which this client wants something else than another member did last. Asked before its heartbeat is taken. */
export function subscribedApart(
  clients: Pick<Clients, 'clientIds' | 'consumerGroup'>,
  { clientId, consumers, withoutSubscriptions }: Heartbeat,
): readonly string[] {
  if (withoutSubscriptions) return []
  const topics = consumers.flatMap(({ groupName, messageModel, subscriptionDataSet }) => {
    const known = clients.consumerGroup(groupName)?.subscriptions
    if (known === undefined || saysTheSame(subscriptionDataSet, known) || messageModel === 'BROADCASTING') return []
    if (clients.clientIds(groupName).every((id) => id === clientId)) return []
    const own = new Map(subscriptionDataSet.map((data) => [data.topic, data]))
    return [...new Set([...own.keys(), ...known.keys()])].filter(
      (topic) => !isRetryTopic(topic) && wishOf(known.get(topic)?.data) !== wishOf(own.get(topic)),
    )
  })
  return topics.slice(0, TOPICS_MAX)
}

/** As nearly all do, every 30 s: in the same words. */
function saysTheSame(own: readonly SubscriptionInfo[], known: ConsumerGroup['subscriptions']): boolean {
  return (
    own.length === known.size &&
    own.every(({ topic, subString, expressionType }) => {
      const data = known.get(topic)?.data
      return data?.subString === subString && data.expressionType === expressionType
    })
  )
}

/** The same for all ways to say it: clients write the tags in any order, with spaces or without. */
function wishOf(subscription: SubscriptionInfo | undefined): string | undefined {
  if (subscription === undefined) return undefined
  const { expressionType, subString } = subscription
  if (!isTagExpression(expressionType)) return `${expressionType} ${subString}`
  const tags = subString.split('||').map((tag) => tag.trim())
  return tags.sort().join('||')
}
