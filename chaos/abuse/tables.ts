/** Fills each replicated table as a hostile user would. The type requires an entry for every budget of a table. */
import { setTimeout } from 'node:timers/promises'
import { CLIENT_ID_LENGTH_MAX } from '../../src/broker/foundation/api/fields.ts'
import type { TableBudgetName } from '../../src/broker/features.ts'
import type { MqttAction } from '../../src/broker/extensions/mqtt/shapes.ts'
import type { RequestOf } from '../../testkit/operations.ts'
import type { Exemption } from '../../src/broker/foundation/common/budgets.ts'
import { brokerError } from '../../src/broker/foundation/common/errors.ts'
import { subscriptionGroup } from '../../src/broker/foundation/metadata/subscription-groups.ts'
import { topicConfig } from '../../src/broker/foundation/metadata/topics.ts'
import { DEDUPLICATION_WINDOW, LiteAttribute } from '../../src/domain/topic-flags.ts'
import { encodeBatch } from '../../src/message/batch.ts'
import { PropertyName } from '../../src/message/properties.ts'
import { TEMPORARY_PREFIX } from '../../src/message/topic-name.ts'
import type { Caller as Connection } from './caller.ts'
import { recordQueueOffset } from '../../src/message/record.ts'

type Caller = Pick<Connection, 'call' | 'second'>

/**
 * Adds rows whose keys contain `key`. Rejects with `BROKER_LIMIT_EXCEEDED` once there is no room, except in a cache.
 */
type Step = (key: string) => Promise<unknown>
/** `name` is new in each call, and is a topic or group name that the caller may use. */
type Filler = (caller: Caller, name: string) => Promise<Step>

const HOUR_MS = 3_600_000
const QUEUES = 256
/** The leader records a broadcasting member, or a filter, within a second. */
const RECORDING_MS = 2_500

/** The broker adds their rows in the background, so they stop growing without a refusal. */
export const UNREPORTED_BUDGETS: ReadonlySet<string> = new Set<TableBudgetName>(['broadcastMembers', 'groupFilters'])

const times = <T>(count: number, item: (at: number) => T): T[] => Array.from({ length: count }, (_, at) => item(at))
const padded = (text: string, length: number): string => `${text}-`.padEnd(length, 'x')
const secret = (text: string): string => padded(text, 64)

async function createTopic(caller: Caller, topic: string, queues: number, attributes = {}): Promise<void> {
  await caller.call('updateTopics', {
    topics: [topicConfig(topic, { readQueueNums: queues, writeQueueNums: queues, attributes })],
  })
}

async function createGroup(caller: Caller, group: string): Promise<string> {
  await caller.call('updateGroups', { groups: [subscriptionGroup(group)] })
  return group
}

async function createBacklog(caller: Caller, topic: string, queues: number, messages: number): Promise<void> {
  await createTopic(caller, topic, queues)
  const body = encodeBatch(times(messages, () => ({ flag: 0, body: Buffer.from('x'), properties: '' })))
  await Promise.all(times(queues, (queueId) => caller.call('send', { topic, queueId, body, isBatch: true, bornMs: 0 })))
}

const liteTopicAt = (at: number): string => `${PropertyName.LITE_TOPIC}\u0001${padded(String(at), 64)}\u0002`

/** Returns a function that creates a group that is bound to the topic. */
async function createLiteBacklog(caller: Caller, topic: string, keys: number) {
  await createTopic(caller, topic, 16, { '+message.type': 'LITE' })
  const body = encodeBatch(times(keys, (at) => ({ flag: 0, body: Buffer.from('x'), properties: liteTopicAt(at) })))
  if (keys > 0) await caller.call('send', { topic, queueId: 0, body, isBatch: true, bornMs: 0 })
  return async (key: string, isWildcard: boolean) => {
    const group = `${topic}-${key}`
    const attributes = {
      [`+${LiteAttribute.bindTopic}`]: topic,
      ...(isWildcard && { [`+${LiteAttribute.wildcard}`]: 'true' }),
    }
    await caller.call('updateGroups', { groups: [subscriptionGroup(group, { attributes })] })
    return { topic, group, clientId: 'abuse' }
  }
}

const popsOf =
  (ordered: boolean): Filler =>
  async (caller, topic) => {
    await createBacklog(caller, topic, 16, 32)
    return async (key) => {
      const group = await createGroup(caller, padded(`${topic}-${key}`, 120))
      const pop = { topic, group, ordered, maxCount: ordered ? 32 : 1, invisibleMs: HOUR_MS, initMode: 'min' } as const
      const attemptId = ordered ? padded(key, 1_024) : undefined
      for (let round = 0; round < (ordered ? 1 : 4); round++) {
        await Promise.all(times(16, (queueId) => caller.call('pop', { queueId, attemptId, ...pop })))
      }
    }
  }

async function openLease(caller: Caller, key: string, clientId = ''): Promise<string> {
  const lease = secret(key)
  await caller.call('openLease', { lease, clientId, replaces: false, durationMs: 600_000, waitedMs: 0 })
  return lease
}

/** Opens a consumer in each step, and then calls `use`. */
const consumersOf =
  (
    definition: (
      key: string,
    ) => Pick<RequestOf<'openConsumer'>['definition'], 'kind' | 'name' | 'selector'> & { readonly isShared?: boolean },
    use: (caller: Caller, consumer: string, topic: string) => Promise<unknown> = async () => {},
  ): Filler =>
  async (caller, topic) => {
    await createBacklog(caller, topic, 1, 256)
    let lease = openLease(caller, topic)
    let opened = 0
    await lease
    return async (key) => {
      // A connection is limited in its consumers.
      if (++opened % 4_096 === 0) lease = openLease(caller, `${topic}-${key}`)
      const consumer = secret(`${topic}-${key}`)
      const subscription = {
        topic,
        address: topic,
        isShared: false,
        excludedOrigin: '',
        ...definition(`${topic}-${key}`),
      }
      await caller.call('openConsumer', {
        lease: await lease,
        consumer,
        definition: subscription,
        waitedMs: 0,
        sinceMs: 0,
      })
      await use(caller, consumer, topic)
    }
  }

/** Opens a persistent session in each step, and applies `actions` to it. */
const sessionsOf =
  (actions: (name: string) => readonly MqttAction[]): Filler =>
  async (caller, gateway) => {
    let tokens = 0
    return async (key) => {
      const connection = { gateway, token: ++tokens }
      const clientId = padded(`${gateway}-${key}`, 900)
      await caller.call('mqttConnect', { clientId, isClean: false, expirySeconds: 86_400, ...connection })
      const { rejections } = await caller.call('mqttUpdate', {
        sequence: 1,
        actions: actions(`${gateway}/${key}`),
        ...connection,
      })
      if (rejections.some(([, reason]) => reason !== 'notAuthorized')) {
        throw brokerError('BROKER_LIMIT_EXCEEDED', 'an MQTT packet was refused with quotaExceeded')
      }
    }
  }

const subscribe = (filter: string): MqttAction => ({
  kind: 'subscribe',
  subscription: { filter, qos: 1, noLocal: false, retainAsPublished: false, id: 0 },
})

/**
 * A table that the abuse suite's tenants may not fill. `test/cluster/foundation/security/budgets.test.ts` still checks
 * who is charged for its rows.
 */
const forAdministrators = (fill: Filler): Exemption & { readonly fill: Filler } => ({
  exempt: 'only administrators add rows',
  fill,
})

export const fillers: Readonly<
  Record<Exclude<TableBudgetName, 'addedQueues'>, Filler | ReturnType<typeof forAdministrators>>
> = {
  // This also fills `addedQueues`, which has a row for each new topic until the broker removes it.
  topics: async (caller, name) => (key) =>
    caller.call('updateTopics', { topics: times(8, (at) => topicConfig(padded(`${name}-${key}-${at}`, 127))) }),
  staticTopics: async (caller, name) => (key) =>
    caller.call('updateStaticTopic', { topic: `${name}-${key}`, queueCount: 64 }),
  async broadcastMembers(caller, topic) {
    await createTopic(caller, topic, 1)
    const subscription = { topic, subString: '*', subVersion: 1, expressionType: 'TAG', tagsSet: [], codeSet: [] }
    const consumers = times(64, (at) => ({
      groupName: padded(`${topic}-${at}`, 120),
      consumeType: 'CONSUME_PASSIVELY',
      messageModel: 'BROADCASTING',
      subscriptionDataSet: [{ ...subscription, classFilterMode: false }],
      unitMode: false,
    }))
    const client = { language: 0, version: 0, address: 'abuse', producerGroups: [], withoutSubscriptions: false }
    return async (key) => {
      await caller.call('heartbeat', { ...client, clientId: padded(key, CLIENT_ID_LENGTH_MAX), consumers })
      await setTimeout(RECORDING_MS)
    }
  },
  async groupFilters(caller, topic) {
    await createTopic(caller, topic, 64)
    const client = { language: 0, version: 0, address: 'abuse', producerGroups: [], withoutSubscriptions: false }
    const filter = { topic, subVersion: 1, expressionType: 'TAG', tagsSet: [], codeSet: [], classFilterMode: false }
    const consumer = {
      consumeType: 'CONSUME_PASSIVELY',
      messageModel: 'CLUSTERING',
      unitMode: false,
      raftmqRevision: 0,
    }
    const members = Object.entries({ first: caller, second: caller.second() })
    return async (key) => {
      // The members of a whole round must fit into the budget of clients.
      const groups = times(2, (at) => padded(`${topic}-${key}-${at}`, 120))
      for (const [clientId, member] of members) {
        const subscriptionDataSet = [{ ...filter, subString: padded(clientId, 256) }]
        const consumers = groups.map((groupName) => ({ ...consumer, groupName, subscriptionDataSet }))
        await member.call('heartbeat', { ...client, clientId, consumers })
      }
      const pop = { topic, queueId: 0, maxCount: 1, invisibleMs: HOUR_MS, member: { clientId: 'first' } }
      // A follower first has to report the members.
      await setTimeout(RECORDING_MS / 5)
      await Promise.all(groups.map((group) => caller.call('pop', { group, ...pop })))
      await setTimeout(RECORDING_MS / 2)
    }
  },
  groups: async (caller, name) => (key) =>
    caller.call('updateGroups', { groups: times(8, (at) => subscriptionGroup(padded(`${name}-${key}-${at}`, 120))) }),
  definitions: async (caller, name) => (key) => {
    const subscription = { topic: name, expressionType: 'TAG', expression: padded(key, 65_536), version: 0 }
    return caller.call('defineGroup', {
      group: subscriptionGroup(`${name}-${key}`, { subscriptionDataSet: [subscription] }),
    })
  },
  async offsets(caller, topic) {
    await createTopic(caller, topic, QUEUES)
    return async (key) => {
      const group = await createGroup(caller, `${topic}-${key}`)
      await caller.call('resetOffsets', { topic, group, timestampMs: 0, force: true })
      await Promise.all(times(16, (queueId) => caller.call('commitOffset', { topic, group, queueId, queueOffset: 0 })))
    }
  },
  async queueLocks(caller, topic) {
    await createTopic(caller, topic, QUEUES)
    const queues = times(QUEUES, (queueId) => ({ brokerName: 'broker-a', topic, queueId }))
    return async (key) => {
      const group = await createGroup(caller, `${topic}-${key}`)
      await caller.call('lockQueues', { group, clientId: padded(key, CLIENT_ID_LENGTH_MAX), queues })
    }
  },
  popCheckpoints: popsOf(false),
  orderedPops: popsOf(true),
  async requestModes(caller, name) {
    const topics = times(16, (at) => padded(`${name}-${at}`, 127))
    for (const topic of topics) await createTopic(caller, topic, 1)
    return async (key) => {
      const group = await createGroup(caller, padded(`${name}-${key}`, 120))
      await Promise.all(
        topics.map((topic) => caller.call('setRequestMode', { topic, group, mode: 'POP', popShareQueueNum: 1 })),
      )
    }
  },
  async forbiddenTopics(caller, name) {
    const group = await createGroup(caller, name)
    return (key) => caller.call('setGroupReadable', { group, topic: padded(`${name}-${key}`, 127), readable: false })
  },
  scriptFilters: async (caller, name) => async (key) => {
    const group = await createGroup(caller, `${name}-${key}`)
    await caller.call('setScriptFilter', { group, source: `(message) => message.tag !== '${padded(key, 16_000)}'` })
  },
  users: forAdministrators(
    async (caller, name) => (key) => caller.call('createUser', { username: `${name}-${key}`, password: 'secret' }),
  ),
  acls: forAdministrators(async (caller, username) => {
    await caller.call('createUser', { username, password: 'secret' })
    return (key) => {
      const entries = [{ resource: `Topic:${key}`, actions: ['Pub'], sourceIps: [], decision: 'Allow' }]
      return caller.call('updateAcl', { subject: `User:${username}`, policies: [{ policyType: 'Custom', entries }] })
    }
  }),
  quotas: forAdministrators(
    async (caller, name) => (key) =>
      caller.call('setQuota', { type: 'user', name: `${name}-${key}`, messagesPerSecond: 10 }),
  ),
  async producerSessions(caller, topic) {
    await createTopic(caller, topic, 1)
    const send = { topic, queueId: 0, body: Buffer.from('x'), bornMs: 0 }
    return (key) =>
      Promise.all(times(16, (at) => caller.call('send', { sendId: `${secret(`${topic}-${key}-${at}`)}:0:0`, ...send })))
  },
  async deduplicationKeys(caller, topic) {
    await createTopic(caller, topic, 1, { [`+${DEDUPLICATION_WINDOW}`]: `${HOUR_MS}` })
    return (key) => {
      const propertiesOf = (at: number): string => `${PropertyName.IDEMPOTENCY_KEY}\u0001${key}-${at}\u0002`
      const body = encodeBatch(times(256, (at) => ({ flag: 0, body: Buffer.from('x'), properties: propertiesOf(at) })))
      return caller.call('send', { topic, queueId: 0, body, isBatch: true, bornMs: 0 })
    }
  },
  jmsLeases: async (caller, name) => (key) => openLease(caller, `${name}-${key}`, padded(`${name}-${key}`, 900)),
  jmsConsumers: consumersOf((key) => ({ kind: 'queue', name: '', selector: `a = '${padded(key, 4_000)}'` })),
  jmsSubscriptions: consumersOf(
    (key) => ({ kind: 'durable', name: padded(key, 4_000), selector: '' }),
    (caller, consumer) => caller.call('closeConsumer', { consumer }),
  ),
  async jmsTemporaries(caller, name) {
    const lease = await openLease(caller, name)
    return (key) => caller.call('createTemporary', { lease, topic: padded(`${TEMPORARY_PREFIX}${name}-${key}`, 127) })
  },
  jmsBacklogs: consumersOf(
    (name) => ({ kind: 'durable', name, selector: '' }),
    (caller, consumer, topic) =>
      caller.call('takeDeliveries', { consumer, topic, attempt: 1, received: 0, maxCount: 256 }),
  ),
  async jmsMessageGroups(caller, topic) {
    const fill = await consumersOf(
      (name) => ({ kind: 'durable', name, selector: 'JMSXGroupID IS NOT NULL', isShared: true }),
      async (_caller, consumer) => {
        const { messages } = await caller.call('takeDeliveries', {
          consumer,
          topic,
          attempt: 1,
          received: 0,
          maxCount: 256,
        })
        // The bindings outlast the acknowledgements.
        const settlements = messages.map(({ record }) => ({
          consumer,
          topic,
          queueId: 0,
          queueOffset: recordQueueOffset(record, 0),
          attempt: 1,
          outcome: 'accept' as const,
        }))
        await caller.call('settleDeliveries', { settlements })
      },
    )(caller, topic)
    const grouped = times(256, (at) => ({
      flag: 0,
      body: Buffer.from('x'),
      properties: `JMSXGroupID\u0001${at}\u0002`,
    }))
    await caller.call('send', { topic, queueId: 0, body: encodeBatch(grouped), isBatch: true, bornMs: 0 })
    return fill
  },
  async liteKeys(caller, topic) {
    const bind = await createLiteBacklog(caller, topic, 64)
    return async (key) => caller.call('popLite', { ...(await bind(key, true)), maxCount: 64, invisibleMs: HOUR_MS })
  },
  async liteCursors(caller, topic) {
    const bind = await createLiteBacklog(caller, topic, 0)
    return async (key) => caller.call('popLite', { ...(await bind(key, true)), maxCount: 1, invisibleMs: HOUR_MS })
  },
  async liteSubscriptions(caller, topic) {
    const client = await (await createLiteBacklog(caller, topic, 0))('group', false)
    const liteTopics = times(128, (at) => padded(String(at), 64))
    return (key) =>
      caller.call('syncLiteSubscription', {
        ...client,
        clientId: padded(key, 1_000),
        action: 'add',
        liteTopics: liteTopics.map((name) => (key + name).replaceAll(/\W/g, '_').slice(0, 64)),
      })
  },
  mqttSessions: sessionsOf((name) => times(16, (at) => subscribe(padded(`${name}/${at}`, 1_000)))),
  mqttDeliveries: sessionsOf(() =>
    times(1_000, (at) => ({
      kind: 'deliver',
      delivery: { packetId: at + 1, queueOffset: at, qos: 1, retain: false, ids: [] },
    })),
  ),
  mqttShares: sessionsOf((name) => times(16, (at) => subscribe(`$share/group/${padded(`${name}/${at}`, 900)}`))),
  mqttRetained: sessionsOf((name) =>
    times(64, (at) => ({
      kind: 'publish',
      packetId: 0,
      message: { topic: padded(`${name}/${at}`, 1_000), payload: Buffer.from('x'), qos: 0, retain: true },
    })),
  ),
}
