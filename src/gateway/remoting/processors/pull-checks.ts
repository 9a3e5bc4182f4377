/** Whether a pull is answered at all, and which messages of its topic the consumer wants (RocketMQ PullMessageProcessor). */
import { refusal } from '../../../broker/common/errors.ts'
import type { BrokerIdentity } from '../../../broker/common/identity.ts'
import { FilterCache } from '../../../broker/consume/filter-cache.ts'
import type { MissingTopics } from '../../../broker/consume/missing-topics.ts'
import type { AutoCreate } from '../../../broker/metadata/auto-create.ts'
import type { GroupForbidden } from '../../../broker/metadata/group-forbidden.ts'
import {
  type SubscriptionGroup,
  type SubscriptionGroups,
  subscriptionGroup,
} from '../../../broker/metadata/subscription-groups.ts'
import { isReadable, type TopicConfig, type Topics } from '../../../broker/metadata/topics.ts'
import { ownRetries } from '../../../broker/pop/retry-topics.ts'
import type { Leadership } from '../../../broker/replication/leadership.ts'
import type { Clients } from '../../../broker/sessions/clients.ts'
import {
  checkExpressionType,
  isTagExpression,
  looksAtTags,
  parseSubscription,
  type Subscription,
} from '../../../broker/sessions/subscription.ts'
import { Perm } from '../../../message/topic-flags.ts'
import { PullFlag } from '../../../remoting/codes.ts'
import type { PullMessageRequestHeader } from '../../../remoting/headers/pull.ts'
import type { Call } from '../../../remoting/route.ts'

export interface PullChecksDeps {
  readonly topics: Topics
  readonly groups: SubscriptionGroups
  readonly autoCreate: AutoCreate
  readonly clients: Pick<Clients, 'consumerGroup'>
  readonly forbidden: Pick<GroupForbidden, 'isReadForbidden'>
  readonly goneTopics: Pick<MissingTopics, 'asked'>
  readonly leadership: Pick<Leadership, 'isReady'>
  readonly identity: BrokerIdentity
  readonly options: {
    /** RocketMQ PermName: 4 read, 2 write. */
    readonly brokerPermission: number
    readonly enablePropertyFilter: boolean
  }
}

/** What a pull is about. */
export interface CheckedPull {
  readonly topic: TopicConfig
  readonly group: SubscriptionGroup
  /** Undefined: messages with any tag. */
  readonly tagsCodes: ReadonlySet<number> | undefined
  /** Looks at the record: an SQL92 filter, or the owner of a retry. */
  readonly accept: ((record: Buffer) => boolean) | undefined
}

/** What it returns throws the refusal (`BROKER_*`) of a pull that may not be answered. */
export function pullChecks(deps: PullChecksDeps): (header: PullMessageRequestHeader, call: Call) => CheckedPull {
  const { topics, groups, clients, leadership, identity, options } = deps
  const filters = new FilterCache()

  return (header, call) => {
    if ((options.brokerPermission & Perm.read) === 0) {
      throw refusal('BROKER_NO_PERMISSION', `the broker[${identity.ip}] pulling message is forbidden`)
    }
    const group = groupOf(header.consumerGroup)
    if (!group.consumeEnable) {
      throw refusal('BROKER_NO_PERMISSION', `subscription group no permission, ${header.consumerGroup}`)
    }
    const topic = topics.get(header.topic)
    if (topic === undefined) {
      if (leadership.isReady) deps.goneTopics.asked(header, call.connection)
      throw refusal('BROKER_TOPIC_NOT_EXIST', `topic[${header.topic}] not exist, apply first please! `)
    }
    if (!isReadable(topic)) {
      throw refusal('BROKER_NO_PERMISSION', `the topic[${header.topic}] pulling message is forbidden`)
    }
    if (header.queueId < 0 || header.queueId >= topic.readQueueNums) {
      throw refusal(
        'BROKER_INVALID_PARAMETER',
        `queueId[${header.queueId}] is illegal, topic:[${header.topic}] topicConfig.readQueueNums:` +
          `[${topic.readQueueNums}] consumer:[${call.connection.remoteAddress}]`,
      )
    }
    const { tagsCodes, filter } = subscriptionOf(header, group, call.language)
    const accept = ownRetries(groups, { topic: header.topic, group: header.consumerGroup }, filter?.accepts)
    return { topic, group, tagsCodes, accept }
  }

  /** A pull does not wait for its group to be made: until it is, it has the settings it will be made with. */
  function groupOf(name: string): SubscriptionGroup {
    const known = groups.get(name)
    if (known !== undefined) return known
    const made = deps.autoCreate.group(name)
    if (made === undefined) {
      throw refusal('BROKER_GROUP_NOT_EXIST', `subscription group [${name}] does not exist, `)
    }
    if (!(made instanceof Promise)) return made
    // On a follower this fails; the consumer's heartbeat makes the group on the leader.
    made.catch(() => undefined)
    return subscriptionGroup(name)
  }

  function subscriptionOf(header: PullMessageRequestHeader, group: SubscriptionGroup, language: number): Subscription {
    if ((header.sysFlag & PullFlag.subscription) !== 0) {
      const { topic, subscription, expressionType, subVersion } = header
      checkExpressionType(expressionType, options)
      return parseSubscription(
        { topic, expression: subscription, type: expressionType, version: subVersion },
        filters.compile,
      )
    }
    const members = clients.consumerGroup(header.consumerGroup)
    if (members === undefined) {
      throw refusal('BROKER_SUBSCRIPTION_NOT_EXIST', "the consumer's group info not exist")
    }
    if (!group.consumeBroadcastEnable && members.messageModel === 'BROADCASTING') {
      throw refusal(
        'BROKER_NO_PERMISSION',
        `the consumer group[${header.consumerGroup}] can not consume by broadcast way`,
      )
    }
    if (deps.forbidden.isReadForbidden(header.consumerGroup, header.topic)) {
      throw refusal(
        'BROKER_NO_PERMISSION',
        `the consumer group[${header.consumerGroup}] is forbidden for topic[${header.topic}]`,
      )
    }
    const known = members.subscriptions.get(header.topic)
    if (known === undefined) throw refusal('BROKER_SUBSCRIPTION_NOT_EXIST', "the consumer's subscription not exist")
    if (known.data.subVersion < header.subVersion) {
      if (looksAtTags(header.expressionType, language))
        return { data: known.data, tagsCodes: undefined, filter: undefined }
      throw refusal('BROKER_SUBSCRIPTION_NOT_LATEST', "the consumer's subscription not latest")
    }
    checkExpressionType(known.data.expressionType, options)
    if (known.filter === undefined && !isTagExpression(known.data.expressionType)) {
      throw refusal(
        'BROKER_FILTER_NOT_EXIST',
        "The broker's consumer filter data is not exist!Your expression may be wrong!",
      )
    }
    return known
  }
}
