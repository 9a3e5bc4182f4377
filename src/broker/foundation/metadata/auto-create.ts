/**
 * Creates topics and groups on first use, such as a send to an unknown topic or a group's first heartbeat (RocketMQ
 * createTopicInSendMessageMethod, createTopicInSendMessageBackMethod, findSubscriptionGroupConfig). Existing rows are
 * returned synchronously. Concurrent requests for a missing row share one command. Each method takes the
 * `owner` that is charged for a new row, and rejects with `BROKER_LIMIT_EXCEEDED` if it has no room.
 */
import { Perm } from '../../../domain/topic-flags.ts'
import { isLmq } from '../../../message/logical-queues.ts'
import { groupNameError, retryTopic, SystemTopic } from '../../../message/topic-name.ts'
import { chargedTo, type Command, type Proposals } from '../common/ports.ts'
import { type SubscriptionGroup, type SubscriptionGroups, subscriptionGroup } from './subscription-groups.ts'
import { clampQueueCount, type TopicConfig, type Topics, topicConfig } from './topics.ts'

export interface AutoCreateDeps {
  readonly topics: Topics
  readonly groups: SubscriptionGroups
  readonly proposals: Proposals
  /** See `RowOwners.checkRoom`. */
  readonly checkRoom: (commands: readonly Command[]) => void
  readonly options: { readonly autoCreateTopicEnable: boolean; readonly autoCreateSubscriptionGroup: boolean }
}

type MaybePromise<T> = T | Promise<T>

interface RetryTopicParams {
  readonly sysFlag: number
  /** Follows the group's subscriptions. */
  readonly order?: boolean
}

export function retryTopicConfig(group: SubscriptionGroup, { sysFlag, order = false }: RetryTopicParams): TopicConfig {
  const queueNums = clampQueueCount(group.retryQueueNums)
  const queues = { readQueueNums: queueNums, writeQueueNums: queueNums }
  return topicConfig(retryTopic(group.groupName), { ...queues, topicSysFlag: sysFlag, order })
}

export class AutoCreate {
  readonly #deps: AutoCreateDeps
  /** Commands in flight, by table and name. */
  readonly #creating = new Map<string, Promise<unknown>>()

  /**
   * A variant of this object that creates nothing, and only returns the rows as they would be created. A request is
   * validated against the preview first, so that an invalid request creates no rows.
   */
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

  /**
   * Creates the missing rows. Creates none of them unless `owner` has room for all of them, and for the commands in
   * `follow`, which the caller will propose afterwards. A request that needs several rows uses this method, so that it
   * is not refused after its first row has been created.
   */
  async all(
    rows: { readonly groups: readonly SubscriptionGroup[]; readonly topics: readonly TopicConfig[] },
    owner: string,
    follow: readonly Command[] = [],
  ): Promise<void> {
    if (this.preview === this) return
    const { groups, topics, checkRoom } = this.#deps
    const waits = new Set<Promise<unknown>>()
    const isNew = (table: SubscriptionGroups | Topics, name: string): boolean => {
      const creating = this.#creating.get(`${table.name}/${name}`)
      if (creating !== undefined) waits.add(creating)
      return creating === undefined && !table.has(name)
    }
    const newGroups = rows.groups.filter(({ groupName }) => isNew(groups, groupName))
    const newTopics = rows.topics.filter(({ topicName }) => isNew(topics, topicName))
    const creations = [
      { command: groups.commands.create(...newGroups), names: newGroups.map(({ groupName }) => groupName) },
      { command: topics.commands.create(...newTopics), names: newTopics.map(({ topicName }) => topicName) },
    ].filter(({ names }) => names.length > 0)
    checkRoom([...creations.map(({ command }) => command), ...follow].map((command) => chargedTo(owner, command)))
    for (const { command, names } of creations) {
      const keys = names.map((name) => `${command.table}/${name}`)
      const creating = this.#deps.proposals.command(chargedTo(owner, command)).finally(() => {
        for (const key of keys) this.#creating.delete(key)
      })
      for (const key of keys) this.#creating.set(key, creating)
      waits.add(creating)
    }
    await Promise.all(waits)
  }

  /** Gets or creates the group. Undefined like `groupOrDefault`. */
  group(name: string, owner: string): MaybePromise<SubscriptionGroup | undefined> {
    const { groups } = this.#deps
    const row = this.groupOrDefault(name)
    if (row === undefined || groups.has(name) || this.preview === this) return row
    return this.all({ groups: [row], topics: [] }, owner).then(() => groups.get(name))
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
    const template = isLmq(topic) ? undefined : topics.get(defaultTopic)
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

  /** Gets or creates the group's retry topic. */
  retryTopic(group: SubscriptionGroup, params: RetryTopicParams, owner: string): MaybePromise<TopicConfig> {
    return this.topic(retryTopicConfig(group, params), owner)
  }

  /** Gets the topic, or creates it from `row`. */
  topic(row: TopicConfig, owner: string): MaybePromise<TopicConfig> {
    const { topics } = this.#deps
    const existing = topics.get(row.topicName)
    if (existing !== undefined) return existing
    if (this.preview === this) return row
    return this.all({ groups: [], topics: [row] }, owner).then(() => topics.get(row.topicName) ?? row)
  }

  /** Gets the topic with at least `queueNums` queues, creating or extending it. */
  async topicWithQueues(name: string, queueNums: number, owner: string): Promise<TopicConfig> {
    const { topics } = this.#deps
    const queues = { readQueueNums: queueNums, writeQueueNums: queueNums }
    const topic = await this.topic(topicConfig(name, queues), owner)
    if (topic.readQueueNums >= queueNums) return topic
    const extended = { ...topic, ...queues }
    if (this.preview !== this) {
      await this.#deps.proposals.command(chargedTo(owner, topics.commands.update({ rows: [extended], changes: [{}] })))
    }
    return extended
  }
}
