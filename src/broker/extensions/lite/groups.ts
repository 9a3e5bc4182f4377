/** The settings of lite topics and of the consumer groups that are bound to them. */
import { LiteAttribute, MESSAGE_TYPE } from '../../../domain/topic-flags.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import type { SubscriptionGroup, SubscriptionGroups } from '../../foundation/metadata/subscription-groups.ts'
import { isLiteTopic, type TopicConfig, type Topics } from '../../foundation/metadata/topics.ts'

/** A consumer group, and the parent topic that it is bound to. */
export interface Binding {
  readonly topic: string
  readonly group: string
}

/** RocketMQ's default for `lite.sub.client.quota`. */
const CLIENT_QUOTA = 2_000

export const boundTopicOf = (group: SubscriptionGroup | undefined): string | undefined =>
  group?.attributes[LiteAttribute.bindTopic]

export const isWildcard = (group: SubscriptionGroup | undefined): boolean =>
  group?.attributes[LiteAttribute.wildcard] !== undefined

/** -1 if the lite topics of this parent do not expire. */
export const expirationMinutesOf = ({ attributes }: TopicConfig): number =>
  Number(attributes[LiteAttribute.expirationMinutes] ?? -1)

export function subscriptionRulesOf({ attributes }: SubscriptionGroup) {
  const quota = Number(attributes[LiteAttribute.clientQuota] ?? CLIENT_QUOTA)
  return {
    isExclusive: attributes[LiteAttribute.model] === 'Exclusive',
    resetsWhenDisplaced: attributes[LiteAttribute.resetsWhenDisplaced]?.toLowerCase() === 'true',
    resetsWhenUnsubscribed: attributes[LiteAttribute.resetsWhenUnsubscribed]?.toLowerCase() === 'true',
    quota: quota < 0 ? 2 ** 31 : Math.min(quota, 2 ** 31),
  }
}

/** Throws unless `name` is the parent of lite topics. The texts begin like RocketMQ's. */
export function checkedParent(topics: Topics, name: string): TopicConfig {
  const topic = topics.get(name)
  if (topic === undefined) throw brokerError('BROKER_TOPIC_NOT_EXIST', `Topic [${name}] not exist.`)
  if (isLiteTopic(topic)) return topic
  throw brokerError(
    'BROKER_INVALID_PARAMETER',
    `the topic [${name}] message type not match; it needs the attribute ${MESSAGE_TYPE}=LITE`,
  )
}

/** Throws unless the group is bound to `topic`, or without one to any topic. */
export function checkedGroup(groups: SubscriptionGroups, name: string, topic?: string) {
  const group = groups.get(name)
  const bound = boundTopicOf(group)
  if (group !== undefined && bound !== undefined && bound === (topic ?? bound)) return { config: group, topic: bound }
  const remedy = `the attribute ${LiteAttribute.bindTopic}=${topic ?? '<parent topic>'}`
  if (group === undefined) {
    throw brokerError('BROKER_GROUP_NOT_EXIST', `subscription group [${name}] not exist; create it with ${remedy}`)
  }
  throw brokerError('BROKER_INVALID_PARAMETER', `subscription bind topic not match, ${name}; it needs ${remedy}`)
}
