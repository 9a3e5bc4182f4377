/**
 * Creating a topic, changing its settings and adding it to broker groups, as three separate steps. Each is planned
 * first, so that its consequences can be shown before it acts. RaftMQ brokers refuse a plan that the topic no longer
 * matches; RocketMQ brokers cannot.
 */
import { definitionContracts } from '../../../domain/contracts/definitions.ts'
import { present } from '../../../lib/assert.ts'
import { formatDuration } from '../../../lib/durations.ts'
import { MESSAGE_TYPE, Perm } from '../../../domain/topic-flags.ts'
import { ResponseCode } from '../../../remoting/codes.ts'
import { clientErrors, noRoute, responseCodeOf } from '../../core/errors.ts'
import { compareText } from '../../core/message-queue.ts'
import { type BrokerGroup, leaderOf, type TopicRoute } from '../../core/topic-route.ts'
import { applyToEach } from '../base/apply-to-each.ts'
import { isUnsupported } from '../base/change-clusters.ts'
import { describeClusters } from '../base/cluster.ts'
import type { AdminConnection } from '../base/connection.ts'
import {
  changedConfig,
  type CreateTopicOptions,
  defineTopic,
  groupsToDefineOn,
  NEW_TOPIC,
  neededChanges,
  staticChanges,
} from './define-topic.ts'
import { keyMappingWarning } from './key-mapping.ts'
import { OrderedTopics } from './ordered-topics.ts'
import { checkStaticTopic, updateStaticTopic } from './static-topics.ts'
import { configsByGroup, type GroupTopicConfig, settingsOf, type TopicSettings } from './topic-configs.ts'
import { topicStorage } from './topic-limits.ts'

export interface TopicChanges extends Omit<CreateTopicOptions, 'topic'> {
  /**
   * Creates a static topic, or converts a topic of one group. `queues` is then the total, and `broker` takes the new
   * ones.
   */
  readonly isStatic?: boolean | undefined
}

export interface TopicPlan {
  /** The broker groups that it changes. Empty for a new topic, whose groups the cluster chooses. */
  readonly brokers: readonly string[]
  /** The resulting settings in the first of them. */
  readonly settings: TopicSettings
  readonly isStatic: boolean
  readonly isUnchanged: boolean
  /** Whether keys will map to other queues. */
  readonly remapsKeys: boolean
  /**
   * What an operator must agree to first: keys that change their queues, and messages that are deleted or no longer
   * consumed.
   */
  readonly warnings: readonly string[]
  /** Makes the brokers' checks, and changes nothing. */
  check(): Promise<void>
  /** Returns the broker groups that have the change. */
  apply(): Promise<string[]>
}

type Configs = ReadonlyMap<string, GroupTopicConfig>

interface Topic {
  readonly connection: AdminConnection
  readonly topic: string
  readonly route: TopicRoute | undefined
  /** By broker group. Empty if the topic does not exist. */
  readonly configs: Configs
}

/** @throws `CLIENT_EXISTS` if a broker group has the topic. */
export async function planTopicCreation(
  connection: AdminConnection,
  topic: string,
  changes: TopicChanges,
): Promise<TopicPlan> {
  const found = await read(connection, topic, changes)
  if (found.configs.size > 0) {
    throw clientErrors.create(
      'CLIENT_EXISTS',
      `topic ${topic} already exists on ${[...found.configs.keys()].join(', ')}`,
    )
  }
  if (changes.isStatic === true) return planStatic(found, changes)
  const { broker } = changes
  const config = changedConfig(NEW_TOPIC, changes)
  const groups = await groupsToDefineOn(connection, changes)
  return {
    brokers: [],
    settings: settingsOf(applied(NEW_TOPIC, config)),
    isStatic: false,
    isUnchanged: false,
    remapsKeys: false,
    warnings: unreadableWarnings(topic, undefined, config),
    check: () => checkIn(found, new Map(groups.map(({ brokerName }) => [brokerName, config]))),
    async apply() {
      const fields = { isNew: true, brokers: broker === undefined ? undefined : [broker] }
      const change = await defineTopic(connection, { topic, config, groups, fields })
      const created = { brokers: [...change.applied, ...change.pending], queues: config.writeQueueNums }
      if (config.order) await new OrderedTopics(connection).recordCreated(topic, { ...created, isSingleBroker: false })
      return [...change.applied]
    },
  }
}

/**
 * Changes the given settings in the groups that have the topic, or only in `changes.broker`. Each keeps its other
 * settings.
 * @throws `CLIENT_NO_ROUTE` if none of them has it.
 */
export async function planTopicUpdate(
  connection: AdminConnection,
  topic: string,
  changes: TopicChanges,
): Promise<TopicPlan> {
  const found = await read(connection, topic, changes)
  if (found.configs.size === 0) throw noRoute(topic)
  if (changes.isStatic === true || found.route?.isStatic === true) return planStatic(found, changes)
  const { broker } = changes
  const selected = [...found.configs].filter(([name]) => name === (broker ?? name))
  if (selected.length === 0) throw clientErrors.create('CLIENT_NO_ROUTE', `${broker} does not have topic ${topic}`)
  return planOrdinary(found, changes, new Map(selected.map(([name, old]) => [name, changedConfig(old, changes)])))
}

/**
 * Adds the topic to `changes.broker`, or to the active groups of its clusters that lack it. It has its present settings
 * there, apart from `changes`.
 * @throws `CLIENT_NO_ROUTE` if it does not exist.
 */
export async function planTopicSpread(
  connection: AdminConnection,
  topic: string,
  changes: TopicChanges,
): Promise<TopicPlan> {
  const found = await read(connection, topic, changes)
  const { configs, route } = found
  // Copy the settings of a writable group if there is one. A group in which the topic is read-only is being retired.
  const writable = [...configs.values()].filter(({ perm }) => (perm & Perm.write) !== 0)
  const [base, ...others] = writable.length > 0 ? writable : configs.values()
  if (base === undefined) throw noRoute(topic)
  if (route?.isStatic === true) {
    throw clientErrors.create(
      'CLIENT_OPTION',
      `${topic} is a static topic; move its queues with raftmq cluster rebalance`,
    )
  }
  const copyOf = (old: GroupTopicConfig): GroupTopicConfig => {
    const config = changedConfig(old, changes)
    const kept = Object.entries(old.attributes).map(([name, value]) => [`+${name}`, value])
    return { ...config, attributes: { ...Object.fromEntries(kept), ...config.attributes } }
  }
  const config = copyOf(base)
  const candidates = changes.broker === undefined ? await activeGroups(found) : [changes.broker]
  const added = candidates.filter((name) => !configs.has(name))
  if (added.length > 0 && others.some((other) => copyOf(other).writeQueueNums !== config.writeQueueNums)) {
    throw clientErrors.create('CLIENT_OPTION', `the groups of ${topic} have different numbers of queues; specify one`)
  }
  for (const broker of added) await groupsToDefineOn(connection, { broker })
  return planOrdinary(found, changes, new Map(added.map((name) => [name, config])))
}

/** Makes the brokers' checks of a deletion, and changes nothing. */
export async function checkTopicDeletion(connection: AdminConnection, topic: string): Promise<string[]> {
  const brokers = [...(await configsByGroup(connection, topic, {})).keys()]
  const routed = [...((await connection.route(topic))?.brokers.keys() ?? [])]
  const holders = [...new Set([...brokers, ...routed])].sort(compareText)
  if (holders.length === 0) throw noRoute(topic)
  for (const group of await reachable(connection, holders)) {
    await connection.call(group, definitionContracts.checkTopicDeletion, { topic }).catch(unlessUnsupported)
  }
  return holders
}

async function read(connection: AdminConnection, topic: string, { cluster }: TopicChanges): Promise<Topic> {
  const route = await connection.route(topic)
  return { connection, topic, route, configs: await configsByGroup(connection, topic, { cluster }) }
}

/**
 * In the clusters that have the topic. A tenant may not describe a cluster, and then gets the groups that are
 * registered.
 */
async function activeGroups({ connection, configs }: Topic): Promise<string[]> {
  const registered = await connection.brokers()
  const described = await describeClusters(connection).catch((error: unknown) => {
    if (responseCodeOf(error) !== ResponseCode.NO_PERMISSION) throw error
    return []
  })
  const groups = new Map([
    ...registered.map(({ brokerName, cluster }) => [brokerName, { cluster, state: 'active' }] as const),
    ...described.flatMap(({ clusterName: cluster, groups: members }) =>
      members.map(({ name, state }) => [name, { cluster, state }] as const),
    ),
  ] satisfies (readonly [string, { cluster: string; state: string }])[])
  const clusters = new Set(configs.keys().map((name) => groups.get(name)?.cluster))
  return [...groups]
    .flatMap(([name, { cluster, state }]) => (state === 'active' && clusters.has(cluster) ? name : []))
    .sort(compareText)
}

const reachable = async (connection: AdminConnection, names: readonly string[]): Promise<BrokerGroup[]> =>
  (await connection.brokers()).filter((group) => names.includes(group.brokerName) && leaderOf(group) !== undefined)

/** RocketMQ brokers have no checks that change nothing. */
function unlessUnsupported(error: unknown): void {
  if (!isUnsupported(error)) throw error
}

async function checkIn({ connection, topic, configs }: Topic, updates: Configs): Promise<void> {
  for (const group of await reachable(connection, [...updates.keys()])) {
    const update = present(updates.get(group.brokerName), 'the update of a group')
    const attributes = neededChanges(configs.get(group.brokerName), update.attributes)
    const request = { topic: { topicName: topic, ...update, attributes } }
    await connection.call(group, definitionContracts.checkTopicUpdate, request).catch(unlessUnsupported)
  }
}

/** `update` with the attributes that result from its changes. */
function applied(old: GroupTopicConfig | undefined, update: GroupTopicConfig): GroupTopicConfig {
  const added = Object.entries(update.attributes).map(([key, value]) => [key.slice(1), value])
  return { ...update, attributes: { ...old?.attributes, ...Object.fromEntries(added) } }
}

const layoutOf = ({ readQueueNums, writeQueueNums, perm, order }: GroupTopicConfig) => ({
  readQueueNums,
  writeQueueNums,
  perm,
  order,
})
type Layout = ReturnType<typeof layoutOf>

const isInEffect = (old: GroupTopicConfig | undefined, update: GroupTopicConfig): boolean =>
  old !== undefined &&
  JSON.stringify(layoutOf(old)) === JSON.stringify(layoutOf(update)) &&
  Object.keys(neededChanges(old, update.attributes)).length === 0

/** In the form of an ordered topic's list: `broker-a:4;broker-b:4`. */
export const writeQueuesOf = (configs: Configs): string =>
  [...configs]
    .filter(([, { perm, writeQueueNums }]) => (perm & Perm.write) !== 0 && writeQueueNums > 0)
    .map(([name, { writeQueueNums }]) => `${name}:${writeQueueNums}`)
    .sort(compareText)
    .join(';')

/**
 * An ordered topic's list after the change. The entries of groups whose write queues stay as they are remain untouched.
 */
function changedList(
  list: string | undefined,
  before: Configs,
  after: Configs,
  changes: TopicChanges,
): string | undefined {
  if (changes.ordered === false && changes.broker === undefined) return undefined
  if (list === undefined) return (changes.ordered === true && writeQueuesOf(after)) || undefined
  const entries = new Map(list.split(';').map((entry) => [entry.split(':')[0], entry]))
  for (const [name, { writeQueueNums }] of after) {
    const old = before.get(name)
    if (old === undefined || (entries.has(name) && old.writeQueueNums !== writeQueueNums)) {
      entries.set(name, `${name}:${writeQueueNums}`)
    }
  }
  return [...entries.values()].join(';')
}

/** Unless the change leaves the queues that take unreadable messages as they are, or only reduces them. */
function unreadableWarnings(what: string, old: GroupTopicConfig | undefined, update: GroupTopicConfig): string[] {
  const { readQueueNums: read, writeQueueNums: write } = update
  const isNew = old === undefined || write > old.writeQueueNums || read < old.readQueueNums
  if (write <= read || !isNew) return []
  return [
    `${what} will have ${write} write queues and ${read} read queues, so no consumer will get the messages that are sent to queues ${read} and above; ${write} read queues make them readable`,
  ]
}

/** `updates` are by broker group, and their attributes are changes. */
async function planOrdinary(found: Topic, changes: TopicChanges, updates: Configs): Promise<TopicPlan> {
  const { connection, topic, configs } = found
  const after = new Map(configs)
  for (const [name, update] of updates) after.set(name, applied(configs.get(name), update))
  const lists = new OrderedTopics(connection)
  const isOrdered = changes.ordered !== undefined || after.values().some(({ order }) => order)
  const list = isOrdered ? await lists.get(topic) : undefined
  const newList = isOrdered ? changedList(list, configs, after, changes) : undefined
  // Only name servers with `orderMessageEnable` apply an ordered topic's list. Keys therefore keep their queues only if
  // both the brokers' write queues and the list stay the same.
  const [from, to] =
    writeQueuesOf(configs) === writeQueuesOf(after)
      ? [list ?? writeQueuesOf(configs), newList ?? writeQueuesOf(after)]
      : [writeQueuesOf(configs), writeQueuesOf(after)]
  // A lite topic keeps its order even if it maps to another queue, as long as that queue is in the same broker group.
  const isLiteInOneGroup = after.size === 1 && [...configs.values()][0]?.attributes[MESSAGE_TYPE] === 'LITE'
  const remapsKeys = from !== to && from !== '' && to !== '' && !isLiteInOneGroup
  const warnings = remapsKeys ? [keyMappingWarning(`the write queues of ${topic} change from ${from} to ${to}`)] : []
  for (const [name, update] of updates) {
    const { readQueueNums } = update
    warnings.push(...unreadableWarnings(name, configs.get(name), update))
    const old = configs.get(name)?.readQueueNums ?? 0
    if (readQueueNums < old) {
      warnings.push(
        `queues ${readQueueNums} and above of ${name} will no longer be consumed, even if they contain messages; ${old} read queues keep them readable`,
      )
    }
  }
  const brokers = [...updates.keys()]
  return {
    brokers,
    settings: settingsOf(after.get(brokers[0] ?? '') ?? [...configs.values()][0] ?? NEW_TOPIC),
    isStatic: false,
    isUnchanged: list === newList && [...updates].every(([name, update]) => isInEffect(configs.get(name), update)),
    remapsKeys,
    warnings: [...warnings, ...(await deletionWarnings(found, brokers, changes))],
    check: () => checkIn(found, updates),
    async apply() {
      const changed = await applyUpdates(found, updates)
      if (newList !== list) await (newList === undefined ? lists.delete(topic) : lists.set(topic, newList))
      return changed
    },
  }
}

/** The groups that have the same configuration share a request. */
async function applyUpdates({ connection, topic, configs }: Topic, updates: Configs): Promise<string[]> {
  const requests = new Map<string, { config: GroupTopicConfig; old: Layout | undefined; brokers: string[] }>()
  for (const [name, config] of updates) {
    const current = configs.get(name)
    const old = current && layoutOf(current)
    const id = JSON.stringify([config, old ?? name])
    requests.set(id, { config, old, brokers: [...(requests.get(id)?.brokers ?? []), name] })
  }
  const changed = await applyToEach(
    Array.from(requests.values(), ({ config, old, brokers }) => {
      const send = async () => {
        const reached = await Promise.all(brokers.map((broker) => groupsToDefineOn(connection, { broker })))
        const groups = [...new Map(reached.flat().map((group) => [group.brokerName, group])).values()]
        const fields = old === undefined ? { brokers } : { existing: { brokers, ...old } }
        return (await defineTopic(connection, { topic, config, groups, fields })).applied
      }
      return [brokers.join(', '), send] as const
    }),
  )
  return changed.flat().sort(compareText)
}

/** A new limit that the topic already exceeds deletes messages at once. */
async function deletionWarnings(
  { connection, topic, configs }: Topic,
  brokers: readonly string[],
  { limits }: TopicChanges,
) {
  if (limits === undefined || configs.size === 0) return []
  const rows = await topicStorage(connection, await reachable(connection, brokers), [topic]).catch((error: unknown) => {
    if (responseCodeOf(error) !== ResponseCode.NO_PERMISSION) throw error
    return []
  })
  const nowMs = connection.options.clock.nowMs()
  return rows.flatMap(({ broker, oldestMs = nowMs, bytes, ...old }) => {
    const ageMs = (limits.maxAgeMs ?? (limits.agePolicy && old.maxAgeMs)) || Infinity
    const maxBytes = (limits.maxBytes ?? (limits.bytesPolicy && old.maxBytes)) || Infinity
    const consequence = 'will be deleted, whether or not they were consumed'
    if ((limits.agePolicy ?? old.agePolicy) !== 'reject' && nowMs - oldestMs > ageMs) {
      return `the messages of ${topic} on ${broker} that are older than ${formatDuration(ageMs)} ${consequence}`
    }
    if ((limits.bytesPolicy ?? old.bytesPolicy) !== 'reject' && bytes > maxBytes) {
      return `${topic} has ${bytes} bytes on ${broker}, so its oldest messages ${consequence}`
    }
    return []
  })
}

async function planStatic(found: Topic, changes: TopicChanges): Promise<TopicPlan> {
  const { connection, topic, route, configs } = found
  const { queues: queueCount, broker, cluster } = changes
  if (changes.readQueues !== undefined || changes.writeQueues !== undefined) {
    throw clientErrors.create('CLIENT_OPTION', 'a static topic has one number of queues, for reading and writing')
  }
  if (changes.liteExpirationMinutes !== undefined) {
    throw clientErrors.create('CLIENT_OPTION', 'a static topic cannot have lite topics')
  }
  const [old] = configs.values()
  const update = changedConfig(old ?? NEW_TOPIC, changes)
  const from = old?.writeQueueNums ?? 0
  const to = update.writeQueueNums
  const remapsKeys = from !== 0 && from !== to
  const request = {
    topic,
    queueCount,
    brokerNames: broker === undefined ? undefined : [broker],
    expectedQueueCount: old?.readQueueNums ?? 0,
    ...staticChanges(changes),
  }
  const brokers = [...(route?.brokers.keys() ?? [])]
  const warnings = remapsKeys
    ? [keyMappingWarning(`the number of queues of ${topic} changes from ${from} to ${to}`)]
    : []
  return {
    brokers,
    settings: settingsOf(applied(old, update)),
    isStatic: true,
    isUnchanged: route?.isStatic === true && isInEffect(old, update),
    remapsKeys,
    warnings: [...warnings, ...(await deletionWarnings(found, brokers, changes))],
    check: () => checkStaticTopic(connection, request, cluster),
    async apply() {
      const { queues } = await updateStaticTopic(connection, request, cluster)
      return [...new Set(queues.map(({ brokerName }) => brokerName))].sort(compareText)
    },
  }
}
