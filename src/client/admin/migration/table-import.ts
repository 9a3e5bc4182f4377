/**
 * Imports topics.json, subscriptionGroup.json and consumerOffset.json (or their `.bak` copies) from the `config/`
 * directory of a RocketMQ 4.x or 5.x broker, and the users.json of `exportUsers`. Importing is idempotent, and every
 * skipped item is reported with a reason.
 */
import { isObject } from '../../../lib/guards.ts'
import { parseJson } from '../../../net/json-dialect.ts'
import { allGroupConfigs, allTopicConfigs } from '../base/config-tables.ts'
import { groupNameError, isSystemGroup, isSystemTopic, replyTopic } from '../../../message/topic-name.ts'
import { SubscriptionGroupConfig, SubscriptionGroupWrapper } from '../../../remoting/bodies/group.ts'
import { ConsumerOffsetSerializeWrapper } from '../../../remoting/bodies/queue.ts'
import { CreateTopicListRequestBody, TopicConfigWrapper, type TopicConfig } from '../../../remoting/bodies/topic.ts'
import { RequestCode } from '../../../remoting/codes.ts'
import { maxOffset, minOffset } from '../../core/broker-client.ts'
import { clientErrors } from '../../core/errors.ts'
import { compareText } from '../../core/message-queue.ts'
import type { BrokerGroup } from '../../core/topic-route.ts'
import { leaderAddress, type AdminConnection } from '../base/connection.ts'
import { GroupOffsets } from '../consumer-groups/group-offsets.ts'
import { kindOfTopic } from '../topics/topic-kinds.ts'
import { Perm } from '../../../domain/topic-flags.ts'
import { attempt, type ImportFile, type ImportResult } from './import-result.ts'
import { importUsers } from './user-transfer.ts'

const writableQueues = (config: TopicConfig | undefined): number =>
  config === undefined || (config.perm & Perm.write) === 0 ? 0 : config.writeQueueNums

type Importer = (broker: BrokerGroup, text: Buffer) => AsyncGenerator<ImportResult, undefined>

/** Imports a RocketMQ broker's topics, consumer groups, offsets and users. Importing is idempotent. */
export class TableImport {
  readonly #connection: AdminConnection
  readonly #offsets: GroupOffsets
  /** Topics created by this import. Their queues cannot contain migrated messages. */
  readonly #newTopics = new Set<string>()

  /** Uses the given connection, which the caller remains responsible for closing. */
  constructor(connection: AdminConnection) {
    this.#connection = connection
    this.#offsets = new GroupOffsets(connection)
  }

  /**
   * Imports files into a broker group and yields one result per item. Topics and groups are imported before offsets.
   * @throws `CLIENT_OPTION`, before changing anything, if a file is malformed or of an unknown kind.
   */
  async *into(broker: string, files: readonly ImportFile[]): AsyncGenerator<ImportResult, undefined> {
    const group = await this.#connection.brokerOf(broker)
    const steps = files.map((file) => ({ ...kindOf(file), text: file.text }))
    for (const { name, text } of [...steps].sort((a, b) => a.order - b.order)) {
      yield* this.#importers[name](group, text)
    }
    return undefined
  }

  /**
   * Returns the topics whose keys would map to other queues after {@link into}, and changes nothing.
   * @internal
   */
  async remappedTopics(broker: string, files: readonly ImportFile[]): Promise<string[]> {
    const group = await this.#connection.brokerOf(broker)
    const tables = files.filter((file) => kindOf(file).name === 'topics')
    if (tables.length === 0) return []
    const existing = (await allTopicConfigs(this.#connection, group)).topicConfigTable
    const remapped: string[] = []
    for (const { text } of tables) {
      for (const [name, config] of sorted(TopicConfigWrapper.decode(text).topicConfigTable)) {
        if (
          writableQueues(config) === writableQueues(existing.get(name)) ||
          topicSkipReason(name, group, new Set()) !== undefined
        ) {
          continue
        }
        if (kindOfTopic(name, [group]) !== 'user') continue
        if (((await this.#connection.route(name))?.writeQueues.length ?? 0) > 0) remapped.push(name)
      }
    }
    return remapped
  }

  readonly #importers: Readonly<Record<FileKind, Importer>> = {
    users: (broker, text) => importUsers(this.#connection, broker, text),
    topics: (broker, text) => this.#topics(broker, text),
    groups: (broker, text) => this.#groups(broker, text),
    offsets: (broker, text) => this.#consumerOffsets(broker, text),
  }

  async *#topics(broker: BrokerGroup, text: Buffer): AsyncGenerator<ImportResult, undefined> {
    const source = plainAttributes(TopicConfigWrapper.decode(text).topicConfigTable)
    const existing = (await allTopicConfigs(this.#connection, broker)).topicConfigTable
    // Recognize the source's reply topic, whose name contains that of the source's cluster. That name may differ from
    // ours, but it is also the name of a topic with the `inherit` permission.
    const templates = [...source].filter(([, { perm }]) => (perm & Perm.inherit) !== 0)
    const replyTopics = new Set(templates.map(([name]) => replyTopic(name)))
    const kind = 'topic'
    for (const [name, config] of sorted(source)) {
      const reason = topicSkipReason(name, broker, replyTopics)
      const current = existing.get(name)
      if (reason !== undefined) yield { kind, name, result: 'skipped', detail: reason }
      else if (current !== undefined && topicText(current) === topicText(config)) {
        yield { kind, name, result: 'unchanged', detail: topicText(config) }
      } else {
        // Brokers reject an unchangeable attribute even if its value stays the same.
        const changed = [...config.attributes].filter(([key, value]) => current?.attributes.get(key) !== value)
        const attributes = new Map(changed.map(([key, value]) => [`+${key}`, value]))
        const body = CreateTopicListRequestBody.encode({ topicConfigList: [{ ...config, attributes }] })
        const request = { code: RequestCode.UPDATE_AND_CREATE_TOPIC_LIST, body }
        const result = current === undefined ? 'created' : 'changed'
        if (current === undefined) this.#newTopics.add(name)
        yield await attempt({ kind, name, result, detail: topicText(config) }, () =>
          this.#connection.leader(broker, request),
        )
      }
    }
    return undefined
  }

  async *#groups(broker: BrokerGroup, text: Buffer): AsyncGenerator<ImportResult, undefined> {
    const source = SubscriptionGroupWrapper.decode(text).subscriptionGroupTable
    const existing = (await allGroupConfigs(this.#connection, broker)).subscriptionGroupTable
    const kind = 'group'
    for (const [name, config] of sorted(source)) {
      const skipReason = isSystemGroup(name) ? 'system group' : groupNameError(name)
      const current = existing.get(name)
      const detail = `${config.retryMaxTimes} redeliveries${config.consumeEnable ? '' : ', consumption disabled'}`
      if (skipReason !== undefined) yield { kind, name, result: 'skipped', detail: skipReason }
      else if (current !== undefined && groupBytes(current).equals(groupBytes(config))) {
        yield { kind, name, result: 'unchanged', detail }
      } else {
        const request = { code: RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP, body: groupBytes(config) }
        const result = current === undefined ? 'created' : 'changed'
        yield await attempt({ kind, name, result, detail }, () => this.#connection.leader(broker, request))
      }
    }
    return undefined
  }

  /**
   * An existing offset is kept, because overwriting it could skip messages sent since. Otherwise the source offset is
   * used if the messages were copied, and the start of the queue if not; without an offset the group would start at the
   * end.
   */
  async *#consumerOffsets(broker: BrokerGroup, text: Buffer): AsyncGenerator<ImportResult, undefined> {
    const existing = await this.#offsets.table(broker.brokerName)
    const topics = (await allTopicConfigs(this.#connection, broker)).topicConfigTable
    for (const [key, queues] of sorted(ConsumerOffsetSerializeWrapper.decode(text).offsetTable)) {
      const [topic = '', group = ''] = key.split('@')
      for (const [queueId, queueOffset] of [...queues].sort(([a], [b]) => a - b)) {
        const row = { topic, group, queueId, queueOffset, current: existing.get(key)?.get(queueId) }
        yield await this.#consumerOffset(broker, row, topics.get(topic)?.readQueueNums)
      }
    }
    return undefined
  }

  async #consumerOffset(broker: BrokerGroup, row: OffsetRow, queues: number | undefined): Promise<ImportResult> {
    const { topic, group, queueId, queueOffset, current } = row
    const item = { kind: 'offset', name: `${group} ${topic}/${queueId}`, detail: `${queueOffset}` } as const
    const reason = offsetSkipReason(row, queues)
    if (reason !== undefined) return { ...item, result: 'skipped', detail: reason }
    if (current === queueOffset) return { ...item, result: 'unchanged' }
    const queue = { topic, brokerName: broker.brokerName, queueId }
    const { low, high } = await this.#bounds(broker, queue)
    const isCopied = !this.#newTopics.has(topic) && queueOffset >= low && queueOffset <= high
    const targetOffset = isCopied ? queueOffset : low
    const detail =
      targetOffset === queueOffset ? item.detail : `${low}: messages up to offset ${queueOffset} were not migrated`
    return attempt({ ...item, detail, result: 'created' }, () =>
      this.#offsets.commit(group, { queue, queueOffset: targetOffset }),
    )
  }

  async #bounds(
    broker: BrokerGroup,
    queue: { readonly topic: string; readonly brokerName: string; readonly queueId: number },
  ): Promise<{ readonly low: number; readonly high: number }> {
    const address = leaderAddress(broker)
    const { invoke } = this.#connection
    const [low, high] = await Promise.all([minOffset(invoke, address, queue), maxOffset(invoke, address, queue)])
    return { low, high }
  }
}

interface OffsetRow {
  readonly topic: string
  readonly group: string
  readonly queueId: number
  readonly queueOffset: number
  /** The group's current offset on the destination. */
  readonly current: number | undefined
}

function offsetSkipReason({ topic, group, queueId, queueOffset, current }: OffsetRow, queues = 0): string | undefined {
  if (group === '' || groupNameError(group) !== undefined) return 'invalid topic@group key'
  if (isSystemGroup(group) || isSystemTopic(topic)) return 'system topic or group'
  if (queues === 0) return 'topic does not exist'
  if (queueId >= queues) return `topic has only ${queues} queues`
  if (current !== undefined && current !== queueOffset) return `group already has offset ${current}`
  return undefined
}

/** Identifies a file by the table that it contains. */
function kindOf({ name, text }: ImportFile): { readonly order: number; readonly name: FileKind } {
  let content: unknown
  try {
    content = parseJson(text.toString())
  } catch (error) {
    throw clientErrors.create('CLIENT_OPTION', `${name} is not valid JSON`, error)
  }
  for (const [order, [table, kind]] of tables.entries()) {
    if (isObject(content) && table in content) return { order, name: kind }
  }
  const expected = tables.map(([table]) => table).join(', ')
  throw clientErrors.create('CLIENT_OPTION', `${name} is not a RocketMQ metadata file: expected one of ${expected}`)
}

const tables = [
  ['users', 'users'],
  ['topicConfigTable', 'topics'],
  ['subscriptionGroupTable', 'groups'],
  ['offsetTable', 'offsets'],
] as const
type FileKind = (typeof tables)[number][1]

function topicSkipReason(name: string, broker: BrokerGroup, replyTopics: ReadonlySet<string>): string | undefined {
  const kind = kindOfTopic(name, [broker])
  if (kind === 'retry' || kind === 'deadLetter') return 'created on demand for its group'
  return kind === 'system' || replyTopics.has(name) ? 'system topic' : undefined
}

/** Strips the leading `+` that some RocketMQ versions persist in attribute names. */
function plainAttributes(topics: ReadonlyMap<string, TopicConfig>): ReadonlyMap<string, TopicConfig> {
  const plain = [...topics].map(([name, config]): [string, TopicConfig] => {
    const attributes = [...config.attributes].map(([key, value]): [string, string] => [key.replace(/^\+/, ''), value])
    return [name, { ...config, attributes: new Map(attributes) }]
  })
  return new Map(plain)
}

function topicText({ readQueueNums, writeQueueNums, perm, order, attributes }: TopicConfig): string {
  const queues =
    readQueueNums === writeQueueNums ? `${readQueueNums}` : `${readQueueNums} read, ${writeQueueNums} write`
  const more = sorted(attributes).map(([key, value]) => `, ${key}=${value}`)
  return `${queues} queues, perm ${perm}${order ? ', ordered' : ''}${more.join('')}`
}

/** The request that sets `config`. Brokers take attributes as changes, with a leading `+`. */
function groupBytes(config: SubscriptionGroupConfig): Buffer {
  const attributes = new Map(sorted(config.attributes).map(([key, value]) => [key.replace(/^\+?/, '+'), value]))
  return SubscriptionGroupConfig.encode({ ...config, attributes })
}

function sorted<Value>(rows: ReadonlyMap<string, Value>): [string, Value][] {
  return [...rows].sort(([a], [b]) => compareText(a, b))
}
