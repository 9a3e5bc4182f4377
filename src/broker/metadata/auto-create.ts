/**
 * Creates topics and groups on first use, such as a send to an unknown topic or a group's first heartbeat (RocketMQ
 * createTopicInSendMessageMethod, createTopicInSendMessageBackMethod, findSubscriptionGroupConfig). Existing rows are
 * returned synchronously. Concurrent requests for a missing row share one command. Each method takes the
 * `owner` that is charged for a new row, and rejects with `BROKER_LIMIT_EXCEEDED` if it has no room.
 */
import { Perm } from '../../lib/topic-flags.ts'
import { dlqTopic, groupNameError, retryTopic, SystemTopic } from '../../message/topic-name.ts'
import { chargedTo, type Command, type Proposals } from '../common/ports.ts'
import { type SubscriptionGroup, type SubscriptionGroups, subscriptionGroup } from './subscription-groups.ts'
import { clampQueueCount, type TopicConfig, type Topics, topicConfig } from './topics.ts'

export interface AutoCreateDeps {
  readonly topics: Topics
  readonly groups: SubscriptionGroups
  readonly proposals: Pick<Proposals, 'command'>
  readonly options: { readonly autoCreateTopicEnable: boolean; readonly autoCreateSubscriptionGroup: boolean }
}

type MaybePromise<T> = T | Promise<T>

export class AutoCreate {
  readonly #deps: AutoCreateDeps
  /** Commands in flight, by table and name. */
  readonly #creating = new Map<string, Promise<unknown>>()

  /** Returns the rows that this one would return, and creates nothing. Requests are validated against it first. */
  readonly preview: AutoCreate

  constructor(deps: AutoCreateDeps, isPreview = false) {
    this.#deps = deps
    this.preview = isPreview ? this : new AutoCreate(deps, true)
  }

  /** The group as it is or would be created. Undefined if automatic creation is disabled or the name is invalid. */
  groupOrDefault(name: string): SubscriptionGroup | undefined {
    const { groups, options } = this.#deps
    const existing = groups.get(name)
    if (existing !== undefined) return existing
    return options.autoCreateSubscriptionGroup && groupNameError(name) === undefined
      ? subscriptionGroup(name)
      : undefined
  }

  /** Gets or creates the group. Undefined like `groupOrDefault`. */
  group(name: string, owner: string): MaybePromise<SubscriptionGroup | undefined> {
    const { groups } = this.#deps
    const row = this.groupOrDefault(name)
    if (row === undefined || groups.has(name) || this.preview === this) return row
    return this.#create(name, chargedTo(owner, groups.commands.create(row)), () => groups.get(name))
  }

  /** Gets the topic of a send, or creates it from `defaultTopic` if that allows inheritance. Otherwise undefined. */
  topicOfSend(
    params: {
      readonly topic: string
      readonly defaultTopic: string | undefined
      readonly queueNums: number | undefined
      readonly sysFlag: number
    },
    owner: string,
  ): MaybePromise<TopicConfig | undefined> {
    const { topics, options } = this.#deps
    const { topic, defaultTopic } = params
    const existing = topics.get(topic)
    if (existing !== undefined || defaultTopic === undefined || params.queueNums === undefined) return existing
    const template = topics.get(defaultTopic)
    const mayInherit = defaultTopic !== SystemTopic.autoCreate || options.autoCreateTopicEnable
    if (template === undefined || !mayInherit || (template.perm & Perm.inherit) === 0) return undefined
    const queueNums = clampQueueCount(Math.min(params.queueNums, template.writeQueueNums))
    return this.topic(
      topicConfig(topic, {
        readQueueNums: queueNums,
        writeQueueNums: queueNums,
        perm: template.perm & ~Perm.inherit,
        topicSysFlag: params.sysFlag,
        topicFilterType: template.topicFilterType,
      }),
      owner,
    )
  }

  /** Gets or creates the group's retry topic. Its order flag follows the group's subscriptions. */
  retryTopic(
    group: SubscriptionGroup,
    params: { readonly sysFlag: number; readonly order?: boolean },
    owner: string,
  ): MaybePromise<TopicConfig> {
    const queueNums = clampQueueCount(group.retryQueueNums)
    return this.topic(
      topicConfig(retryTopic(group.groupName), {
        readQueueNums: queueNums,
        writeQueueNums: queueNums,
        topicSysFlag: params.sysFlag,
        order: params.order ?? false,
      }),
      owner,
    )
  }

  /** Gets or creates the group's dead-letter topic. */
  dlqTopic(group: string, owner: string): MaybePromise<TopicConfig> {
    return this.topic(topicConfig(dlqTopic(group), { readQueueNums: 1, writeQueueNums: 1 }), owner)
  }

  /** Gets the topic, or creates it from `row`. */
  topic(row: TopicConfig, owner: string): MaybePromise<TopicConfig> {
    const { topics } = this.#deps
    const existing = topics.get(row.topicName)
    if (existing !== undefined) return existing
    if (this.preview === this) return row
    return this.#create(
      row.topicName,
      chargedTo(owner, topics.commands.create(row)),
      () => topics.get(row.topicName) ?? row,
    )
  }

  /** Gets the topic with at least `queueNums` queues, creating or extending it. */
  async topicWithQueues(name: string, queueNums: number, owner: string): Promise<TopicConfig> {
    const { topics } = this.#deps
    const queues = { readQueueNums: queueNums, writeQueueNums: queueNums }
    const topic = await this.topic(topicConfig(name, queues), owner)
    if (topic.readQueueNums >= queueNums) return topic
    const extended = { ...topic, ...queues }
    if (this.preview !== this)
      await this.#deps.proposals.command(chargedTo(owner, topics.commands.update([extended], [{}])))
    return extended
  }

  async #create<T>(name: string, command: Command, read: () => T): Promise<T> {
    const key = `${command.table}/${name}`
    let creating = this.#creating.get(key)
    if (creating === undefined) {
      creating = this.#deps.proposals.command(command).finally(() => this.#creating.delete(key))
      this.#creating.set(key, creating)
    }
    await creating
    return read()
  }
}
