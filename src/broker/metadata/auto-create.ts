/**
 * Creates topics and groups on first use, such as a send to an unknown topic or a group's first heartbeat (RocketMQ
 * createTopicInSendMessageMethod, createTopicInSendMessageBackMethod, findSubscriptionGroupConfig). Existing rows are
 * returned synchronously. Concurrent requests for a missing row share one command.
 */
import { Perm } from '../../lib/topic-flags.ts'
import { dlqTopic, groupFault, retryTopic, SystemTopic } from '../../message/topic-name.ts'
import type { Command, Proposals } from '../common/ports.ts'
import { type SubscriptionGroup, type SubscriptionGroups, subscriptionGroup } from './subscription-groups.ts'
import { TOPIC_QUEUES_MAX, type TopicConfig, type Topics, topicConfig } from './topics.ts'

export interface AutoCreateDeps {
  readonly topics: Topics
  readonly groups: SubscriptionGroups
  readonly proposals: Pick<Proposals, 'command'>
  readonly options: { readonly autoCreateTopicEnable: boolean; readonly autoCreateSubscriptionGroup: boolean }
}

type Now<T> = T | Promise<T>

export class AutoCreate {
  readonly #deps: AutoCreateDeps
  /** Commands in flight, by table and name. */
  readonly #making = new Map<string, Promise<unknown>>()

  constructor(deps: AutoCreateDeps) {
    this.#deps = deps
  }

  /** Gets or creates the group. Undefined if automatic creation is disabled or the name is invalid. */
  group(name: string): Now<SubscriptionGroup | undefined> {
    const { groups, options } = this.#deps
    const known = groups.get(name)
    if (known !== undefined) return known
    if (!options.autoCreateSubscriptionGroup || groupFault(name) !== undefined) return undefined
    const command = groups.commands.create(subscriptionGroup(name))
    return this.#make(name, command, () => groups.get(name))
  }

  /** Gets the topic of a send, or creates it from `defaultTopic` if that allows inheritance. Otherwise undefined. */
  topicOfSend(given: {
    readonly topic: string
    readonly defaultTopic: string | undefined
    readonly queueNums: number | undefined
    readonly sysFlag: number
  }): Now<TopicConfig | undefined> {
    const { topics, options } = this.#deps
    const { topic, defaultTopic } = given
    const known = topics.get(topic)
    if (known !== undefined || defaultTopic === undefined || given.queueNums === undefined) return known
    const like = topics.get(defaultTopic)
    const mayInherit = defaultTopic !== SystemTopic.autoCreate || options.autoCreateTopicEnable
    if (like === undefined || !mayInherit || (like.perm & Perm.inherit) === 0) return undefined
    const queueNums = Math.max(0, Math.min(given.queueNums, like.writeQueueNums, TOPIC_QUEUES_MAX))
    return this.topic(
      topicConfig(topic, {
        readQueueNums: queueNums,
        writeQueueNums: queueNums,
        perm: like.perm & ~Perm.inherit,
        topicSysFlag: given.sysFlag,
        topicFilterType: like.topicFilterType,
      }),
    )
  }

  /** Gets or creates the group's retry topic. Its order flag follows the group's subscriptions. */
  retryTopic(
    group: SubscriptionGroup,
    given: { readonly sysFlag: number; readonly order?: boolean },
  ): Now<TopicConfig> {
    const queueNums = group.retryQueueNums
    return this.topic(
      topicConfig(retryTopic(group.groupName), {
        readQueueNums: queueNums,
        writeQueueNums: queueNums,
        topicSysFlag: given.sysFlag,
        order: given.order ?? false,
      }),
    )
  }

  /** Gets or creates the group's dead-letter topic. */
  dlqTopic(group: string): Now<TopicConfig> {
    return this.topic(topicConfig(dlqTopic(group), { readQueueNums: 1, writeQueueNums: 1 }))
  }

  /** Gets the topic, or creates it from `row`. */
  topic(row: TopicConfig): Now<TopicConfig> {
    const { topics } = this.#deps
    const known = topics.get(row.topicName)
    if (known !== undefined) return known
    return this.#make(row.topicName, topics.commands.create(row), () => topics.get(row.topicName) ?? row)
  }

  async #make<T>(name: string, command: Command, read: () => T): Promise<T> {
    const key = `${command.table}/${name}`
    let making = this.#making.get(key)
    if (making === undefined) {
      making = this.#deps.proposals.command(command).finally(() => this.#making.delete(key))
      this.#making.set(key, making)
    }
    await making
    return read()
  }
}
