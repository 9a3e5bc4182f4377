import { Option, InvalidArgumentError, type Command } from 'commander'
import { Admin } from '../../../client/admin/admin.ts'
import type { AdminConnection } from '../../../client/admin/base/connection.ts'
import { OrderedTopics } from '../../../client/admin/topics/ordered-topics.ts'
import { leaderOf, type TopicRoute } from '../../../client/core/topic-route.ts'
import { settingsByGroup, topicSettings, type TopicSettings } from '../../../client/admin/topics/topic-configs.ts'
import {
  CLEANUP_POLICIES,
  type CleanupPolicy,
  DEDUPLICATION_WINDOW_MAX_MS,
  QUEUE_TYPES,
  type QueueType,
} from '../../../lib/topic-flags.ts'
import { integerArgument, usageError } from '../../support/arguments.ts'
import { warnOfMissingGroups } from '../../support/missing-groups.ts'
import { kindOfTopic } from '../../../client/admin/topics/topic-kinds.ts'
import { allocateQueuesBy, allocateStrategies } from '../../../client/consumer/allocate-queues.ts'
import {
  clientCommand,
  type ClientFlags,
  type ClientIo,
  formatTable,
  pluralize,
  print,
  printJson,
  printStatus,
  processIo,
  reportChange,
  withAdmin,
  withConnection,
} from '../../support/client-io.ts'
import { addMoveCommand } from '../cluster/queue-moves.ts'
import { addQueueCommand } from './topic-queue.ts'
import { addStatsCommand } from './topic-stats.ts'
import { withLeaders } from '../../../client/admin/base/change-clusters.ts'
import { topicStorage } from '../../../client/admin/topics/topic-limits.ts'
import { compareText } from '../../../client/core/message-queue.ts'
import {
  addPurgeCommand,
  type LimitFlags,
  limitsOfFlags,
  storageLines,
  storageTable,
  withLimitOptions,
} from './topic-limits.ts'
import { allowStaleReads } from '../../support/stale-reads.ts'

interface TopicFlags extends ClientFlags {
  readonly all?: boolean
  readonly long?: boolean
}

interface CreateFlags extends TopicFlags, LimitFlags {
  readonly queues?: number
  readonly static?: boolean
  readonly broker?: string
  readonly readQueues?: number
  readonly writeQueues?: number
  readonly permission?: 'r' | 'w' | 'rw'
  readonly ordered?: boolean
  readonly type?: string
  readonly queueType?: QueueType
  readonly cleanupPolicy?: CleanupPolicy
  readonly deleteRetentionMs?: number
  readonly deduplicationWindowMs?: number
  readonly liteExpirationMinutes?: number
}

const STATIC_REMEDY = 'a static topic (--static) keeps the order while its queues move between groups'
const LITE_REMEDY = 'to keep their order, stop the producers until the consumers have caught up'
const messageTypes = ['NORMAL', 'FIFO', 'DELAY', 'TRANSACTION', 'PRIORITY', 'LITE', 'MIXED', 'UNSPECIFIED']
const queueCountArgument = integerArgument(1, 1_024)
const DEFAULTS = { queues: 4, permission: 'rw' } as const

export function register(program: Command, io: ClientIo = processIo()): void {
  const topic = program.command('topic').description('Manage topics.')
  const creation = clientCommand(
    topic,
    'create <topic>',
    'create a topic, or update the specified settings of an existing topic',
  )
    .option(
      '--queues <n>',
      `queues per broker group (default for a new topic: ${DEFAULTS.queues})`,
      integerArgument(1, 4_096),
    )
    .option(
      '--static',
      'a fixed number of queues (--queues, in total) that can move between broker groups; converts a topic of one group',
    )
    .option('--read-queues <n>', 'number of read queues; overrides --queues', queueCountArgument)
    .option('--write-queues <n>', 'number of write queues; overrides --queues', queueCountArgument)
    .option('--broker <name>', 'limit to this broker group')
    .addOption(
      new Option(
        '--permission <permission>',
        `client permission (default for a new topic: ${DEFAULTS.permission})`,
      ).choices(['r', 'w', 'rw']),
    )
    .option(
      '--ordered',
      'mark the topic as ordered; name servers with orderMessageEnable keep its queue layout fixed while a broker group is down',
    )
    .option('--no-ordered', 'remove the ordered flag')
    .addOption(
      new Option(
        '--type <type>',
        'the message.type attribute; enforced by a proxy, or with enableTopicMessageTypeCheck=true',
      ).choices(messageTypes),
    )
    .addOption(
      new Option(
        '--queue-type <type>',
        'BatchCQ stores each batch as one record; cannot be changed later (default for a new topic: SimpleCQ)',
      ).choices(QUEUE_TYPES),
    )
    .addOption(
      new Option(
        '--cleanup-policy <policy>',
        'COMPACTION keeps the latest message of each key forever; cannot be changed later (default for a new topic: DELETE)',
      ).choices(CLEANUP_POLICIES),
    )
    .option(
      '--delete-retention-ms <ms>',
      'grace period of the deletion markers of a compacted topic (default for a new topic: one day)',
      integerArgument(0),
    )
    .option(
      '--deduplication-window-ms <ms>',
      'store a message only once if it is sent again within this time; 0 turns it off (default for a new topic: 0)',
      integerArgument(0, DEDUPLICATION_WINDOW_MAX_MS),
    )
    .option(
      '--lite-expiration-minutes <n>',
      'for a LITE topic, remove a lite topic that has been idle for this long; -1 never does (default for a new topic: -1)',
      integerArgument(-1, 43_200),
    )
  withLimitOptions(creation).action((name: string, flags: CreateFlags) =>
    withConnection(flags, io, (connection) => create(connection, name, flags, io)),
  )
  clientCommand(topic, 'list', 'list topics')
    .option('--all', 'include system topics')
    .option('-l, --long', 'show the size, oldest message and retention of each topic in each broker group')
    .action((flags: TopicFlags) => withConnection(flags, io, (connection) => list(connection, flags, io)))
  clientCommand(topic, 'show <topic>', 'show the broker groups, size, retention and queue offsets of a topic').action(
    (name: string, flags: TopicFlags) => withConnection(flags, io, (connection) => show(connection, name, flags, io)),
  )
  clientCommand(topic, 'delete <topic>', 'delete a topic and its messages').action((name: string, flags: TopicFlags) =>
    withAdmin(flags, io, (admin) => remove(admin, name, flags, io)),
  )
  clientCommand(topic, 'compact <topic>', 'compact a topic now, and wait until that is done').action(
    (name: string, flags: TopicFlags) => withAdmin(flags, io, (admin) => compact(admin, name, flags, io)),
  )
  addPurgeCommand(topic, io)
  addMoveCommand(topic, io)
  addQueueLayoutCommands(topic, io)
  addStatsCommand(topic, io)
  addQueueCommand(topic, io)
}

const compactionOf = ({ cleanupPolicy, deleteRetentionMs }: CreateFlags) => ({ cleanupPolicy, deleteRetentionMs })

function queuesText(read: number, write: number): string {
  return read === write ? pluralize(read, 'queue') : `${read} read queues, ${write} write queues`
}

async function create(connection: AdminConnection, topic: string, flags: CreateFlags, io: ClientIo): Promise<void> {
  const route = await connection.route(topic)
  if (flags.static === true || route?.isStatic) return createStatic(connection, topic, flags, io, route)
  const { queues, readQueues = queues, writeQueues = queues, broker, type: messageType, deduplicationWindowMs } = flags
  const where = broker === undefined ? {} : { broker }
  const byGroup = await settingsByGroup(connection, topic, where)
  const existing = [...byGroup.values()]
  const config = {
    readQueues: readQueues ?? currentSetting(existing, 'readQueues') ?? DEFAULTS.queues,
    writeQueues: writeQueues ?? currentSetting(existing, 'writeQueues') ?? DEFAULTS.queues,
    permission: flags.permission ?? currentSetting(existing, 'permission') ?? DEFAULTS.permission,
    ordered: flags.ordered ?? currentSetting(existing, 'ordered') ?? false,
  }
  const brokers = await new Admin(connection).createTopic({
    topic,
    ...config,
    messageType,
    queueType: flags.queueType,
    ...compactionOf(flags),
    deduplicationWindowMs,
    liteExpirationMinutes: flags.liteExpirationMinutes,
    limits: limitsOfFlags(flags),
    ...where,
  })
  if (flags.ordered === false && broker === undefined) await new OrderedTopics(connection).delete(topic)
  const line = `${topic}: ${queuesText(config.readQueues, config.writeQueues)} on ${brokers.join(', ')}`
  // A lite topic cannot be static, and its keys keep their order among the queues of one group.
  const isLite = existing.some((old) => old.messageType === 'LITE')
  const remedy = isLite ? LITE_REMEDY : 'a static topic keeps their order'
  const added = brokers.filter((name) => !byGroup.has(name))
  if (existing.length > 0 && added.length > 0)
    printStatus(io, `warning: ${topic} is now also on ${added.join(', ')}, so keys map to other queues; ${remedy}`)
  const previousReadQueues = Math.max(0, ...existing.map((old) => old.readQueues))
  if (config.readQueues < previousReadQueues) {
    const warning = `warning: queues ${config.readQueues} and above are no longer consumed, even if they contain messages`
    printStatus(io, `${warning}; use --read-queues ${previousReadQueues} to consume them again`)
  }
  const kept = route?.writeQueues.filter(({ brokerName }) => !brokers.includes(brokerName)).length ?? 0
  const total = kept + (config.permission === 'r' ? 0 : brokers.length * config.writeQueues)
  if (!isLite) warnOfNewQueueCount(io, route, total, STATIC_REMEDY)
  else if (new Set([...brokers, ...(route?.brokers.keys() ?? [])]).size > 1)
    warnOfNewQueueCount(io, route, total, remedy)
  await reportChange(io, flags, line, {
    command: 'topic create',
    topic,
    ...config,
    type: messageType ?? null,
    queueType: flags.queueType,
    ...compactionOf(flags),
    deduplicationWindowMs,
    limits: limitsOfFlags(flags),
    brokers,
  })
}

async function createStatic(
  connection: AdminConnection,
  topic: string,
  flags: CreateFlags,
  io: ClientIo,
  route: TopicRoute | undefined,
): Promise<void> {
  const { queues: queueCount, broker, permission, ordered, type: messageType, queueType, deduplicationWindowMs } = flags
  if (flags.readQueues !== undefined || flags.writeQueues !== undefined)
    throw new Error('a static topic has one number of queues; use --queues')
  if (flags.liteExpirationMinutes !== undefined) throw new Error('a static topic cannot have lite topics')
  const settings = { queueCount, permission, ordered, messageType, queueType, deduplicationWindowMs }
  const brokerNames = broker === undefined ? undefined : [broker]
  const { queues } = await new Admin(connection).createStaticTopic(topic, {
    ...settings,
    ...compactionOf(flags),
    brokerNames,
    limits: limitsOfFlags(flags),
  })
  const brokers = [...new Set(queues.map(({ brokerName }) => brokerName))].sort()
  warnOfNewQueueCount(io, route, queues.length)
  const line = `${topic}: ${pluralize(queues.length, 'static queue')} on ${brokers.join(', ')}`
  await reportChange(io, flags, line, { command: 'topic create', topic, isStatic: true, queues, brokers })
}

/** Producers may send with keys whether or not the topic is marked as ordered, so every topic gets the warning. */
function warnOfNewQueueCount(io: ClientIo, route: TopicRoute | undefined, writeQueues: number, remedy?: string): void {
  const before = route?.writeQueues.length ?? 0
  if (route === undefined || before === 0 || writeQueues === 0 || before === writeQueues) return
  const warning = `warning: ${route.topic} now has ${writeQueues} write queues instead of ${before}, so most keys change their queue, and their new messages can overtake unread ones`
  printStatus(io, remedy === undefined ? warning : `${warning}; ${remedy}`)
}

/**
 * The current value of a setting that was not specified. Resetting it to the default could, for example, hide queues
 * that still contain messages.
 */
function currentSetting<Key extends keyof TopicSettings>(
  configs: readonly TopicSettings[],
  key: Key,
): TopicSettings[Key] | undefined {
  const [value, ...others] = new Set(configs.map((config) => config[key]))
  if (others.length === 0) return value
  throw new Error(
    'the topic is configured differently across broker groups; specify --queues, --permission and --ordered, or select one with --broker',
  )
}

async function list(
  connection: AdminConnection,
  { json = false, all = false, long = false }: TopicFlags,
  io: ClientIo,
): Promise<void> {
  const admin = new Admin(connection)
  await warnOfMissingGroups(connection, io)
  const brokers = all ? [] : await admin.brokers()
  const topics = (await admin.topics()).filter((topic) => all || kindOfTopic(topic, brokers) === 'user')
  if (long) {
    const rows = await topicStorage(connection, withLeaders(await admin.brokers()), topics)
    rows.sort((a, b) => compareText(a.topic, b.topic))
    return json ? printJson(io, rows) : print(io, storageTable(rows))
  }
  await print(io, json ? `${JSON.stringify(topics)}\n` : topics.map((topic) => `${topic}\n`).join(''))
}

async function show(
  connection: AdminConnection,
  topic: string,
  { json = false }: TopicFlags,
  io: ClientIo,
): Promise<void> {
  const stale = allowStaleReads(connection, io)
  const admin = new Admin(connection)
  await warnOfMissingGroups(connection, io, topic)
  const stats = await admin.topicStats(topic)
  const route = await admin.route(topic)
  const leaders = [...(route?.brokers.values() ?? [])].map((group) => ({
    broker: group.brokerName,
    cluster: group.cluster,
    leader: leaderOf(group) ?? null,
  }))
  // The configuration is optional here, because reading it needs more permissions than the other requests.
  const settings = await topicSettings(connection, topic, {}).catch(() => [])
  const deduplicationWindowMs = Math.max(0, ...settings.map((one) => one.deduplicationWindowMs)) || undefined
  const queueType = settings.find((one) => one.queueType !== 'SimpleCQ')?.queueType
  const cleanupPolicy = settings.find((one) => one.cleanupPolicy !== 'DELETE')?.cleanupPolicy
  const storage = await admin.topicStorage(topic)
  const moving =
    route?.isStatic && (await admin.staticTopics({ topic, cluster: leaders[0]?.cluster }).catch(() => []))[0]?.queues
  if (json) {
    const queues = stats.map(({ queue, minOffset, maxOffset, lastUpdateMs }) => ({
      broker: queue.brokerName,
      queueId: queue.queueId,
      movingTo: moving?.[queue.queueId]?.movingTo,
      minOffset,
      maxOffset,
      lastUpdateMs,
    }))
    return printJson(io, {
      topic,
      brokers: leaders,
      queues,
      isStatic: route?.isStatic,
      queueType,
      cleanupPolicy,
      deduplicationWindowMs,
      storage,
      stale: stale.size === 0 ? undefined : [...stale],
    })
  }
  const messages = stats.reduce((sum, row) => sum + row.maxOffset - row.minOffset, 0)
  const where = leaders.map(({ broker, leader }) => `${broker} (${leader ?? 'no leader'})`).join(', ')
  const rows = stats.map(({ queue, minOffset, maxOffset, lastUpdateMs }) => [
    queue.brokerName,
    queue.queueId,
    minOffset,
    maxOffset,
    maxOffset - minOffset,
    lastUpdateMs > 0 ? new Date(lastUpdateMs).toISOString() : '–',
  ])
  await print(io, `${topic}: ${pluralize(messages, 'message')} in ${pluralize(stats.length, 'queue')} on ${where}\n`)
  if (route?.isStatic) await print(io, 'static: yes\n')
  for (const { queueId, movingTo } of moving ?? [])
    if (movingTo !== undefined) await print(io, `queue ${queueId} is moving to ${movingTo}\n`)
  if (queueType !== undefined) await print(io, `queue type: ${queueType}\n`)
  if (cleanupPolicy !== undefined)
    await print(io, `cleanup policy: ${cleanupPolicy}; the counts include messages that compaction has removed\n`)
  if (deduplicationWindowMs !== undefined) await print(io, `deduplication window: ${deduplicationWindowMs} ms\n`)
  await print(io, storage.map(storageLines).join(''))
  await print(io, formatTable(['broker', 'queue', 'min offset', 'max offset', 'messages', 'last stored'], rows))
}

async function compact(admin: Admin, topic: string, flags: TopicFlags, io: ClientIo): Promise<void> {
  const brokers = await admin.compactTopic(topic)
  const held = brokers.map(
    ({ broker, messages, bytes }) => `${pluralize(messages, 'message')} of ${bytes} bytes on ${broker}`,
  )
  await reportChange(io, flags, `${topic}: compacted to ${held.join(', ')}`, {
    command: 'topic compact',
    topic,
    brokers,
  })
}

async function remove(admin: Admin, topic: string, flags: TopicFlags, io: ClientIo): Promise<void> {
  await admin.deleteTopic(topic)
  await reportChange(io, flags, `${topic}: deleted`, { command: 'topic delete', topic })
}

interface AllocateFlags extends ClientFlags {
  readonly clients: readonly string[]
  readonly strategy: string
}

interface OrderFlags extends ClientFlags {
  readonly set?: string
  readonly delete?: boolean
}

function addQueueLayoutCommands(topic: Command, io: ClientIo): void {
  clientCommand(topic, 'allocate <topic>', 'preview how the queues would be allocated to a set of consumers')
    .requiredOption('--clients <ids>', 'comma-separated client IDs', clientIdsArgument)
    .addOption(new Option('--strategy <name>', 'allocation strategy').choices(allocateStrategies).default('averagely'))
    .action((name: string, flags: AllocateFlags) => showAllocation(name, flags, io))
  clientCommand(
    topic,
    'order <topic>',
    'show or change the fixed queue layout of an ordered topic, which is kept while a broker group is down',
  )
    .option('--set <queues>', 'queues per broker group, e.g. "broker-a:4;broker-b:4"')
    .option('--delete', 'delete the layout and route to the available broker groups')
    .action((name: string, flags: OrderFlags, command: Command) => {
      if (flags.set !== undefined && flags.delete === true)
        usageError(command, '--set and --delete cannot be used together')
      return order(name, flags, io)
    })
}

function clientIdsArgument(text: string): readonly string[] {
  const found = text.split(',').map((name) => name.trim())
  if (found.every((name) => name !== '')) return found
  throw new InvalidArgumentError('It must be a comma-separated list such as a,b,c.')
}

function showAllocation(
  topic: string,
  { clients, strategy, json = false, ...flags }: AllocateFlags,
  io: ClientIo,
): Promise<void> {
  return withConnection(flags, io, async (connection) => {
    const { readQueues } = await connection.requireRoute(topic)
    const allocate = allocateQueuesBy(strategy)
    const allocations = clients.map((clientId) => ({
      clientId,
      queues: allocate({ clientId, queues: readQueues, clientIds: clients }).map(({ brokerName, queueId }) => ({
        brokerName,
        queueId,
      })),
    }))
    if (json) return printJson(io, allocations)
    const rows = allocations.flatMap(({ clientId, queues }) =>
      queues.length === 0 ? [[clientId, '–', '–']] : queues.map((row) => [clientId, row.brokerName, row.queueId]),
    )
    await print(io, formatTable(['client', 'broker', 'queue'], rows))
  })
}

function order(topic: string, { set, delete: isDeleted, json = false, ...flags }: OrderFlags, io: ClientIo) {
  const noLayout = `${topic} has no fixed queue layout`
  return withConnection(flags, io, async (connection) => {
    const ordered = new OrderedTopics(connection)
    if (set !== undefined) {
      await ordered.set(topic, set)
      return reportChange(io, { json }, `set the queue layout of ${topic} to ${set}`, {
        command: 'topic order',
        topic,
        queues: set,
      })
    }
    if (isDeleted === true) {
      await ordered.delete(topic)
      return reportChange(io, { json }, noLayout, { command: 'topic order', topic, queues: null })
    }
    const queues = await ordered.get(topic)
    if (json) return printJson(io, { topic, queues: queues ?? null })
    if (queues === undefined) return printStatus(io, noLayout)
    await print(io, `${queues}\n`)
  })
}
