/**
 * Imports topics.json, subscriptionGroup.json and consumerOffset.json (or their `.bak` copies) from the `config/`
 * directory of a RocketMQ 4.x or 5.x broker, and the users.json of `exportUsers`. Importing is idempotent, and every
 * skipped item is reported with a reason.
 */
import { chunksOf, mapInChunks } from '../../../lib/chunks.ts'
import { isObject } from '../../../lib/guards.ts'
import { parseJson } from '../../../net/json-dialect.ts'
import { allGroupConfigs, allTopicConfigs } from '../base/config-tables.ts'
import {
  groupNameError,
  isSystemGroup,
  isSystemTopic,
  replyTopic,
  topicNameError,
} from '../../../message/topic-name.ts'
import {
  SubscriptionGroupConfig,
  SubscriptionGroupList,
  SubscriptionGroupWrapper,
} from '../../../remoting/bodies/group.ts'
import { ConsumerOffsetSerializeWrapper } from '../../../remoting/bodies/queue.ts'
import { CreateTopicListRequestBody, TopicConfigWrapper, type TopicConfig } from '../../../remoting/bodies/topic.ts'
import { RequestCode } from '../../../remoting/codes.ts'
import { maxOffset, minOffset, type Request } from '../../core/broker-client.ts'
import { clientErrors } from '../../core/errors.ts'
import { compareText, type MessageQueue, queueKey } from '../../core/message-queue.ts'
import type { BrokerGroup } from '../../core/topic-route.ts'
import { leaderAddress, type AdminConnection } from '../base/connection.ts'
import { GroupOffsets } from '../consumer-groups/group-offsets.ts'
import { kindOfTopic } from '../topics/topic-kinds.ts'
import { Perm } from '../../../domain/topic-flags.ts'
import { attempt, attemptInLists, type Change, type ImportFile, type ImportResult } from './import-result.ts'
import { importUsers } from './user-transfer.ts'

const writableQueues = (config: TopicConfig | undefined): number =>
  config === undefined || (config.perm & Perm.write) === 0 ? 0 : config.writeQueueNums

/** The broker stores the offsets that arrive together in one commit. */
const OFFSETS_AT_A_TIME = 256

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
    const changed: string[] = []
    for (const { text } of tables) {
      for (const [name, config] of sorted(TopicConfigWrapper.decode(text).topicConfigTable)) {
        if (
          writableQueues(config) === writableQueues(existing.get(name)) ||
          topicSkipReason(name, group, new Set()) !== undefined
        ) {
          continue
        }
        // An invalid name has no route, and fails by itself in the import.
        if (kindOfTopic(name, [group]) === 'user' && topicNameError(name) === undefined) changed.push(name)
      }
    }
    const routes = await mapInChunks(changed, (name) => this.#connection.route(name))
    return changed.filter((_name, at) => (routes[at]?.writeQueues.length ?? 0) > 0)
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
    const changes = sorted(source).map(([name, config]): Change<TopicConfig> => {
      const reason = topicSkipReason(name, broker, replyTopics)
      const current = existing.get(name)
      const detail = topicText(config)
      if (reason !== undefined) return { row: { kind, name, result: 'skipped', detail: reason } }
      if (current !== undefined && topicText(current) === detail) {
        return { row: { kind, name, result: 'unchanged', detail } }
      }
      // Brokers reject an unchangeable attribute even if its value stays the same.
      const changed = [...config.attributes].filter(([key, value]) => current?.attributes.get(key) !== value)
      const attributes = new Map(changed.map(([key, value]) => [`+${key}`, value]))
      if (current === undefined) this.#newTopics.add(name)
      const result = current === undefined ? 'created' : 'changed'
      return { row: { kind, name, result, detail }, value: { ...config, attributes } }
    })
    yield* attemptInLists(changes, (topicConfigList) => {
      const body = CreateTopicListRequestBody.encode({ topicConfigList })
      return this.#connection.leader(broker, { code: RequestCode.UPDATE_AND_CREATE_TOPIC_LIST, body })
    })
    return undefined
  }

  async *#groups(broker: BrokerGroup, text: Buffer): AsyncGenerator<ImportResult, undefined> {
    const source = SubscriptionGroupWrapper.decode(text).subscriptionGroupTable
    const existing = (await allGroupConfigs(this.#connection, broker)).subscriptionGroupTable
    const kind = 'group'
    const changes = sorted(source).map(([name, config]): Change<SubscriptionGroupConfig> => {
      const skipReason = isSystemGroup(name) ? 'system group' : groupNameError(name)
      const current = existing.get(name)
      const detail = `${config.retryMaxTimes} redeliveries${config.consumeEnable ? '' : ', consumption disabled'}`
      if (skipReason !== undefined) return { row: { kind, name, result: 'skipped', detail: skipReason } }
      if (current !== undefined && groupBytes(current).equals(groupBytes(config))) {
        return { row: { kind, name, result: 'unchanged', detail } }
      }
      return { row: { kind, name, result: current === undefined ? 'created' : 'changed', detail }, value: config }
    })
    yield* attemptInLists(changes, (configs) => this.#connection.leader(broker, groupsRequest(configs)))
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
    const rows = sorted(ConsumerOffsetSerializeWrapper.decode(text).offsetTable).flatMap(([key, queues]) => {
      const [topic = '', group = ''] = key.split('@')
      return [...queues]
        .sort(([a], [b]) => a - b)
        .map(([queueId, queueOffset]): OffsetRow => {
          const current = existing.get(key)?.get(queueId)
          return { topic, group, queueId, queueOffset, current, queues: topics.get(topic)?.readQueueNums ?? 0 }
        })
    })
    for (const chunk of chunksOf(rows, OFFSETS_AT_A_TIME)) {
      // The leader may have changed since the previous chunk.
      const present = await this.#connection.brokerOf(broker.brokerName)
      const bounds = new Map<string, Promise<Bounds>>()
      yield* await Promise.all(chunk.map((row) => this.#consumerOffset(present, row, bounds)))
    }
    return undefined
  }

  /** `known` has the bounds of the queues that other rows have asked for. */
  async #consumerOffset(
    broker: BrokerGroup,
    row: OffsetRow,
    known: Map<string, Promise<Bounds>>,
  ): Promise<ImportResult> {
    const { topic, group, queueId, queueOffset, current } = row
    const item = { kind: 'offset', name: `${group} ${topic}/${queueId}`, detail: `${queueOffset}` } as const
    const reason = offsetSkipReason(row)
    if (reason !== undefined) return { ...item, result: 'skipped', detail: reason }
    if (current === queueOffset) return { ...item, result: 'unchanged' }
    const queue = { topic, brokerName: broker.brokerName, queueId }
    const { low, high } = await known.getOrInsertComputed(queueKey(queue), () => this.#bounds(broker, queue))
    const isCopied = !this.#newTopics.has(topic) && queueOffset >= low && queueOffset <= high
    const targetOffset = isCopied ? queueOffset : low
    const detail =
      targetOffset === queueOffset ? item.detail : `${low}: messages up to offset ${queueOffset} were not migrated`
    return attempt({ ...item, detail, result: 'created' }, () =>
      this.#offsets.commitIn(broker, group, { queue, queueOffset: targetOffset }),
    )
  }

  async #bounds(broker: BrokerGroup, queue: MessageQueue): Promise<Bounds> {
    const address = leaderAddress(broker)
    const { invoke } = this.#connection
    const [low, high] = await Promise.all([minOffset(invoke, address, queue), maxOffset(invoke, address, queue)])
    return { low, high }
  }
}

interface Bounds {
  readonly low: number
  readonly high: number
}

interface OffsetRow {
  readonly topic: string
  readonly group: string
  readonly queueId: number
  readonly queueOffset: number
  /** The group's current offset on the destination. */
  readonly current: number | undefined
  /** The topic's read queues on the destination. */
  readonly queues: number
}

function offsetSkipReason({ topic, group, queueId, queueOffset, current, queues }: OffsetRow): string | undefined {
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

/** Brokers take attributes as changes, with a leading `+`. */
function asChange(config: SubscriptionGroupConfig): SubscriptionGroupConfig {
  const attributes = new Map(sorted(config.attributes).map(([key, value]) => [key.replace(/^\+?/, '+'), value]))
  return { ...config, attributes }
}

const groupBytes = (config: SubscriptionGroupConfig): Buffer => SubscriptionGroupConfig.encode(asChange(config))

/** A single group is not sent as a list, which older RocketMQ brokers do not know. */
function groupsRequest(configs: readonly SubscriptionGroupConfig[]): Request {
  const [first] = configs
  if (first !== undefined && configs.length === 1) {
    return { code: RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP, body: groupBytes(first) }
  }
  const body = SubscriptionGroupList.encode({ groupConfigList: configs.map(asChange) })
  return { code: RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST, body }
}

function sorted<Value>(rows: ReadonlyMap<string, Value>): [string, Value][] {
  return [...rows].sort(([a], [b]) => compareText(a, b))
}
