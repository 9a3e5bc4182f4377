import { createConnection } from 'node:net'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { brokerOptionTable } from '../../../src/broker/foundation/config/options-table.ts'
import {
  Admin,
  AdminConnection,
  Producer,
  PushConsumer,
  TransactionProducer,
  DeadLetters,
} from '../../../src/client/index.ts'
import { type Input, type Output, requestOf } from '../../../src/http-api/api/routes.ts'
import type { ClusterEvent } from '../../../src/http-api/api/schemas.ts'
import type { RunningConsole } from '../../../src/http-api/index.ts'
import type { Cluster } from '../../../src/index.ts'
import { systemClock } from '../../../src/lib/clock.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { RawMqttClient } from '../../../testkit/mqtt-client.ts'
import { opened } from '../../support/open.ts'
import { until } from '../../support/until.ts'
import { leaderOf } from '../support/cluster-state.ts'
import { Api, consoleOf } from './harness.ts'
import { clientErrors } from '../../../src/client/core/errors.ts'
import { startCluster } from '../../support/cluster.ts'

const broker = 'broker-a'
let cluster: Cluster
let web: RunningConsole
let api: Api

beforeAll(async () => {
  cluster = await startCluster({ nodes: 3, mqtt: true })
  web = await consoleOf(cluster.namesrv)
  api = new Api(web)
})

afterAll(async () => {
  await web.close()
  await cluster.close()
})

/** Creates a topic with the messages `0`, `1`, …, each stored in a later millisecond than the one before. */
async function fill(topic: string, count: number): Promise<string[]> {
  await api.call('createTopic', { topic, queues: 3 })
  const ids: string[] = []
  for (let at = 0; at < count; at++) {
    const message = { topic, body: String(at), keys: [`k${at}`], tag: at % 2 === 0 ? 'even' : 'odd' }
    ids.push((await api.call('sendMessage', message)).messageId)
    const sentMs = Date.now()
    await until('the clock advances', () => Date.now() > sentMs)
  }
  await applied(topic, count)
  return ids
}

const applied = (topic: string, count: number): Promise<unknown> =>
  until('the messages are applied', async () => {
    const { queues } = await api.call('getTopic', { topic })
    return queues.reduce((sum, { maxOffset }) => sum + maxOffset, 0) === count
  })

const bodies = ({ items }: { items: readonly { body: string }[] }): string => items.map(({ body }) => body).join('')

test('creates, pages, changes and deletes topics', async () => {
  for (const topic of ['page-a', 'page-b', 'page-c']) {
    await api.call('createTopic', { topic, queues: 2, permission: 'r' })
  }
  expect(await api.status('createTopic', { topic: 'page-a' })).toBe(409)
  expect(await api.status('createTopic', { topic: 'bad name' })).toBe(400)
  expect(await api.call('listTopics', { search: 'PAGE-', offset: 1, limit: 1 })).toMatchObject({
    total: 3,
    items: [{ topic: 'page-b', kind: 'user' }],
  })
  expect((await api.call('listTopics', { search: 'TBW' })).total).toBe(0)
  expect((await api.call('listTopics', { search: 'TBW', system: true })).items).toMatchObject([{ kind: 'system' }])
  await api.call('updateTopic', { topic: 'page-a', readQueues: 5, messageType: 'FIFO' })
  expect((await api.call('getTopic', { topic: 'page-a' })).settings).toMatchObject([
    { broker, readQueues: 5, writeQueues: 2, permission: 'r', messageType: 'FIFO' },
  ])
  await api.call('deleteTopic', { topic: 'page-a' })
  await until('the route is gone', async () => (await api.status('getTopic', { topic: 'page-a' })) === 404)
  expect((await api.call('listAudit', {})).items[0]).toMatchObject({ summary: 'topic deleted', error: null })
})

test('neither creates by editing nor edits by creating, and warns before keys change their queues', async () => {
  const topic = 'keyed'
  const group = 'keyed'
  const username = 'keyed'
  const rule = { username, resource: 'Topic:keyed', actions: ['Pub'], decision: 'Allow' as const }
  const quota = { type: 'topic', name: topic, messagesPerSecond: 5 } as const
  const user = { username, password: 'a-long-password' }
  expect(await api.status('updateUser', user)).toBe(404)
  await api.call('createUser', user)
  const edits = () => [
    api.status('updateTopic', { topic, limits: { maxAgeMs: 3_600_000 } }),
    api.status('updateGroup', { group, retryMaxTimes: 3 }),
    api.status('setAclRule', { only: 'update', ...rule }),
    api.status('setQuota', { only: 'update', ...quota }),
  ]
  const creations = () => [
    api.status('createTopic', { topic, queues: 2 }),
    api.status('createGroup', { group }),
    api.status('setAclRule', { only: 'create', ...rule }),
    api.status('setQuota', { only: 'create', ...quota }),
  ]
  expect(await Promise.all(edits())).toEqual([404, 404, 404, 404])
  expect(await Promise.all(creations())).toEqual([200, 200, 200, 200])
  expect(await Promise.all(creations())).toEqual([409, 409, 409, 409])
  expect(await api.status('createUser', { username, password: 'another-password' })).not.toBe(200)
  expect(await Promise.all(edits())).toEqual([200, 200, 200, 200])

  await expect(api.call('updateTopic', { topic, queues: 3 })).rejects.toThrow('keys will map to other queues')
  expect(await api.status('updateConfig', { broker, settings: { brokerPermission: '4' } })).toBe(409)
  expect((await api.call('getTopic', { topic })).queues).toHaveLength(2)
  await api.call('updateTopic', { topic, queues: 3, confirm: true })
  expect((await api.call('getTopic', { topic })).queues).toHaveLength(3)
  await api.call('deleteUser', { username })
})

test('searches, pages, tails and traces messages', async () => {
  const topic = 'search'
  const [, id = ''] = await fill(topic, 7)
  expect(bodies(await api.call('searchMessages', { topic, id }))).toBe('1')
  expect(bodies(await api.call('searchMessages', { topic, key: 'k3' }))).toBe('3')
  expect(bodies(await api.call('searchMessages', { topic, tag: 'odd' }))).toBe('135')
  const first = await api.call('searchMessages', { topic, limit: 4 })
  const second = await api.call('searchMessages', { topic, limit: 4, cursor: first.cursor ?? '' })
  expect([bodies(first), bodies(second), second.cursor]).toEqual(['0123', '456', null])
  const fromMs = first.items[2]?.storedAtMs
  const toMs = second.items[0]?.storedAtMs
  expect(bodies(await api.call('searchMessages', { topic, fromMs, toMs }))).toBe('234')
  expect(await api.call('getTrace', { topic, id })).toEqual({ events: [] })
  expect((await api.call('getMessageStatus', { topic, id })).items).toMatchObject([{ stage: 'stored', groups: [] }])

  const tail = await api.call('tailMessages', { topic, limit: 2 })
  expect(bodies(tail)).toBe('56')
  expect((await api.call('tailMessages', { topic, cursor: tail.cursor })).items).toEqual([])
  for (const body of ['a', 'b', 'c']) await api.call('sendMessage', { topic, body, shardingKey: 'same' })
  await applied(topic, 10)
  const next = await api.call('tailMessages', { topic, cursor: tail.cursor, limit: 2 })
  expect([bodies(next), next.skipped]).toEqual(['bc', 1])
})

/** The sorted bodies of a whole scan, and its last response. */
async function scan(input: Input<'scanMessages'>, of = api) {
  const found: string[] = []
  for (let cursor: string | undefined; ;) {
    const page = await of.call('scanMessages', { cursor, ...input })
    expect(page.items.length).toBeLessThanOrEqual(input.limit ?? 50)
    found.push(...page.items.map(({ body }) => body))
    if (page.cursor === null) return { ...page, found: found.sort().join('') }
    cursor = page.cursor
  }
}

test('scans bodies and properties with a filter, in steps', async () => {
  const topic = 'scan'
  await fill(topic, 7)
  const filter = "TAGS = 'odd' OR $body CONTAINS '6'"
  expect(await scan({ topic, filter, limit: 1 })).toMatchObject({ found: '1356', scanned: 7, total: 7 })
  expect(await api.call('scanMessages', { topic, filter: 'TRUE', limit: 1 })).toMatchObject({ scanned: 1, total: 7 })
  const { items } = await api.call('searchMessages', { topic })
  const times = { fromMs: items[2]?.storedAtMs, toMs: items[5]?.storedAtMs }
  expect(await scan({ topic, filter, ...times })).toMatchObject({ found: '35', scanned: 4 })
  const costly = [`$body CONTAINS '${'a'.repeat(251)}'`, `${"$body CONTAINS 'a' OR ".repeat(9)}FALSE`]
  for (const invalid of ["$body LIKE '%6%'", 'TAGS =', ...costly]) {
    expect(await api.status('scanMessages', { topic, filter: invalid })).toBe(400)
  }
  // Read as a number with quadratic backtracking, this body would block the console for many minutes.
  await api.call('sendMessage', { topic, body: `${'1'.repeat(1_000_000)}x` })
  await applied(topic, 8)
  expect((await scan({ topic, filter: '$body > 4.5' })).found).toBe('56')
})

test('scans for plain text in bodies, keys, tags and properties', async () => {
  const topic = 'text'
  const long = `${'ab'.repeat(400)}c`
  const messages = [
    { body: '0 İ customer C-102' },
    { body: '1', keys: ['c-1029'] },
    { body: '2', properties: { customer: 'c-102' } },
    { body: `3 ${JSON.stringify('say "hi"')} \\u8ba2\\u5355` },
    { body: "4 订单 a.*b TAGS = 'odd'", tag: 'odd' },
    { body: `5 ${'ab'.repeat(1_000)}c` },
  ]
  await api.call('createTopic', { topic, queues: 1 })
  for (const message of messages) await api.call('sendMessage', { topic, ...message })
  await applied(topic, messages.length)
  const find = async (text: string) => (await api.call('scanMessages', { topic, text })).items
  const expected = {
    'c-102': '012',
    'say "hi"': '3',
    订单: '34',
    '.*': '4',
    "TAGS = 'odd'": '4',
    '1 = 1': '',
    [long]: '5',
    [`a${long}`]: '',
  }
  for (const [text, found] of Object.entries(expected)) {
    expect((await find(text)).map(({ body }) => body[0]).join(''), text).toBe(found)
  }
  expect((await find('c-102')).map(({ excerpt }) => excerpt)).toEqual([messages[0]?.body, undefined, 'customer=c-102'])
  for (const input of [{}, { text: 'a', filter: 'TRUE' }]) {
    expect(await api.status('scanMessages', { topic, ...input })).toBe(400)
  }
})

test('describes every setting', async () => {
  const { items } = await api.call('getConfig', { broker })
  expect(items.map(({ key }) => key).sort()).toEqual(Object.keys(brokerOptionTable).sort())
  const entry = { subject: 'durability', unit: 'bytes', default: '67108864', isChanged: false }
  expect(items.find(({ key }) => key === 'maxUnflushedBytes')).toMatchObject(entry)
  expect(items.find(({ key }) => key === 'enableMqtt')).toMatchObject({ isChanged: true, unit: null })
  const measured = items.filter(
    ({ value, doc }) => /^\d{4,}$/.test(value) && /millisecond|in bytes|interval/i.test(doc ?? ''),
  )
  expect(measured.filter(({ unit }) => unit === null)).toEqual([])
})

test('has the history of a group on the first request, also from before the leader was lost', async () => {
  const own = opened(await startCluster({ nodes: 3 }))
  const first = new Api(opened(await consoleOf(own.namesrv)))
  const topic = 'history'
  const group = 'late'
  await first.call('createTopic', { topic, queues: 1 })
  await first.call('createGroup', { group })
  await first.call('resetOffsets', { group, topic, to: 'first' })
  await first.call('sendMessage', { topic, body: 'x' })
  const sentMs = Date.now()
  // A rate takes two samples, and nodes that started together sample together.
  await expect
    .poll(async () => (await first.call('listTopics', { search: topic })).items[0]?.messagesInPerSecond, {
      timeout: 90_000,
      interval: 1_000,
    })
    .toEqual(expect.any(Number))
  await until('every node has sampled the message', () => Date.now() > sentMs + 12_000)
  const old = leaderOf(own)
  const lostMs = Date.now()
  await own.stop(old)
  await until('another node leads', async () => (await first.status('getGroup', { group })) === 200)
  for (const read of [() => first.call('getGroupSeries', { group }), () => first.call('getTopicSeries', { topic })]) {
    await expect
      .poll(async () => (await read()).points.filter(({ atMs }) => atMs < lostMs), { timeout: 60_000, interval: 500 })
      .toContainEqual(expect.objectContaining({ lag: 1, lagAgeMs: expect.any(Number) }))
  }
})

test('charts, scans and drains a topic in two broker groups', async () => {
  const two = opened(await startCluster({ nodes: 1, brokers: 2 }))
  let skewMs = 0
  const clock = { ...systemClock, monotonicMs: () => systemClock.monotonicMs() + skewMs }
  const both = new Api(opened(await consoleOf(two.namesrv, { clock })))
  const topic = 'spread'
  const group = 'readers'
  await both.call('createTopic', { topic, queues: 1 })
  await both.call('createGroup', { group })
  await both.call('resetOffsets', { group, topic, to: 'first', broker, queueId: 0 })
  const latest = async () => {
    skewMs += 5_000
    const series = [await both.call('getTopicSeries', { topic }), await both.call('getGroupSeries', { group })]
    return series.map(({ points }) => points.at(-1))
  }
  expect(await latest()).toMatchObject([{ lag: 0, lagAgeMs: 0 }, { lag: 0 }])
  const producer = opened(new Producer({ namesrv: two.namesrv, sendTimeoutMs: 30_000 }))
  await producer.start()
  for (const body of 'abcd') await producer.send({ topic, body })
  const positive = expect.toSatisfy((value: number) => value > 0)
  const behind = { lag: 4, lagAgeMs: positive }
  await expect.poll(latest, { timeout: 60_000 }).toMatchObject([behind, behind])
  await expect.poll(() => both.call('getGroup', { group }), { timeout: 60_000 }).toMatchObject(behind)
  expect((await both.call('listGroups', { search: group })).items).toMatchObject([
    { ...behind, topics: [topic], clients: 0, deadLetters: 0 },
  ])
  expect((await both.call('listTopics', { search: topic })).items).toMatchObject([
    { queues: 2, messages: 4, bytes: positive },
  ])
  // The console takes each step of its clock for a pause, and refuses changes until it has found its sockets empty.
  await expect.poll(() => both.status('resetOffsets', { group, topic, to: 'last' })).toBe(200)
  await expect.poll(latest, { timeout: 60_000 }).toMatchObject([{ lag: 0 }, { lag: 0, lagAgeMs: 0 }])
  for (const { points } of [
    await both.call('getTopicSeries', { topic }),
    await both.call('getGroupSeries', { group }),
  ]) {
    for (const rate of ['messagesInPerSecond', 'messagesOutPerSecond']) {
      expect(points).toContainEqual(expect.objectContaining({ [rate]: positive }))
    }
  }
  expect(await both.status('getGroupSeries', { group: 'missing' })).toBe(404)
  expect(await scan({ topic, filter: "$body <> 'c'", limit: 1 }, both)).toMatchObject({ found: 'abd', unavailable: [] })
  expect((await both.call('listMqttSessions', {})).total).toBe(0)

  await expect.poll(() => both.status('createTopic', { topic: 'local', broker, queues: 1 })).toBe(200)
  await both.call('updateTopic', { topic: 'local', limits: { maxAgeMs: 48 * 3_600_000 } })
  expect(await both.status('updateTopic', { topic: 'local', broker: 'broker-b', confirm: true })).toBe(404)
  expect(await both.status('createTopic', { topic: 'local', broker: 'broker-b' })).toBe(409)
  expect((await both.call('getTopic', { topic: 'local' })).storage).toMatchObject([
    { broker, maxAgeMs: 48 * 3_600_000 },
  ])

  const other = { broker: 'broker-b' }
  expect(await both.call('getRetention', other)).toMatchObject({ full: [], pinnedBy: null })
  expect(await both.status('removeBroker', other)).not.toBe(200)
  expect(await both.status('startDrain', other)).toBe(409)
  expect((await both.call('getDrain', other)).state).toBe('active')
  await both.call('startDrain', { confirm: true, ...other })
  await until('it is draining', async () => (await both.call('getDrain', other)).state === 'draining')
  await both.call('cancelDrain', { confirm: true, ...other })
  await until('it is active', async () => (await both.call('getDrain', other)).state === 'active')

  for (const node of two.nodes) if (node.broker === other.broker) await two.stop(node)
  // Each series is sampled on its own schedule.
  await until('the group is missing', async () => {
    skewMs += 5_000
    const series = [await both.call('getTopicSeries', { topic }), await both.call('getGroupSeries', { group })]
    return series.every(({ error }) => error?.includes('missing from the name server'))
  })
  expect(await latest()).toMatchObject([{ lag: null }, { lag: null }])
})

async function connect(clientId: string): Promise<RawMqttClient> {
  const device = new RawMqttClient(cluster.mqtt?.split(';')[0] ?? '', 4)
  await device.connect({ clientId, clean: false })
  await device.subscribe(`devices/${clientId}/#`)
  return device
}

test('lists and ends MQTT sessions', async () => {
  const gone = await connect('gone')
  const online = await connect('online')
  gone.socket.destroy()
  await until('one has left', async () => (await api.call('listMqttSessions', {})).connected === 1)
  expect(await api.call('listMqttSessions', { search: 'GON' })).toMatchObject({
    total: 1,
    items: [{ clientId: 'gone', filters: ['devices/gone/#'], expiresAtMs: null }],
  })
  expect(await api.call('listMqttSessions', { offset: 1 })).toMatchObject({ total: 2, items: [{ broker }] })
  await api.call('endMqttSession', { broker, key: 'online' })
  await online.closed
  expect(await api.status('endMqttSession', { broker, key: 'online' })).toBe(404)
})

test('returns binary bodies in base64, and cuts large ones in lists between characters', async () => {
  const topic = 'bodies'
  const large = '€'.repeat(100_000)
  await api.call('createTopic', { topic, queues: 1 })
  await api.call('sendMessage', { topic, body: '/wD+', bodyEncoding: 'base64' })
  await api.call('sendMessage', { topic, body: large })
  expect(await api.status('sendMessage', { topic, body: '?', bodyEncoding: 'base64' })).toBe(400)
  await applied(topic, 2)
  expect((await api.call('tailMessages', { topic })).items).toMatchObject([
    { body: '/wD+', bodyEncoding: 'base64', bodyBytes: 3 },
    { body: '€'.repeat(5_461), bodyTruncated: true, bodyBytes: 300_000 },
  ])
  expect((await api.call('getMessage', { topic, broker, queueId: 0, queueOffset: 1 })).body).toBe(large)
  expect(await api.status('getMessage', { topic, broker, queueId: 0, queueOffset: 2 })).toBe(404)
})

test('delivers a received message again unless it is acknowledged', async () => {
  const topic = 'work'
  const group = 'workers'
  await fill(topic, 1)
  const receive = (invisibleMs: number) =>
    until('a message arrives', async () => {
      const { items } = await api.call('receiveMessages', { topic, group, invisibleMs, waitMs: 5_000 })
      return items[0]
    })
  expect(await receive(1_000)).toMatchObject({ body: '0', deliveries: 0 })
  const again = await receive(600_000)
  expect(again).toMatchObject({ topic, body: '0', deliveries: 1 })
  expect(await api.status('ackMessage', { topic, group, receipt: 'forged' })).toBe(400)
  for (const wrong of [{ group: 'others' }, { topic: 'other' }]) {
    expect(await api.status('ackMessage', { topic, group, receipt: again.receipt, ...wrong })).toBe(400)
  }
  await api.call('ackMessage', { topic, group, receipt: again.receipt })
  expect((await api.call('receiveMessages', { topic, group })).items).toEqual([])
})

test('receives the messages of a PRIORITY topic by priority', async () => {
  const topic = 'urgent'
  await api.call('createTopic', { topic, messageType: 'PRIORITY' })
  for (const priority of [0, 3, 1]) await api.call('sendMessage', { topic, body: 'x', priority })
  await applied(topic, 3)
  const { items } = await api.call('receiveMessages', { topic, group: 'triage', max: 3 })
  expect(items.map(({ priority }) => priority)).toEqual([3, 1, 0])
})

test('moves a received message to the dead letters after retryMaxTimes redeliveries', async () => {
  const topic = 'unacknowledged'
  const group = 'forgetful'
  const [messageId] = await fill(topic, 1)
  await api.call('createGroup', { group, retryMaxTimes: 1 })
  const deliveries: number[] = []
  const dead = await until('the message is a dead letter', async () => {
    const { items } = await api.call('receiveMessages', { topic, group, invisibleMs: 1_000, waitMs: 500 })
    deliveries.push(...items.map((item) => item.deliveries))
    return (await api.call('listDeadLetters', { group })).items[0]
  })
  expect(deliveries).toEqual([0, 1])
  expect(dead).toMatchObject({ message: { messageId, body: '0' } })
  expect(await api.call('resendDeadLetters', { group })).toEqual({ resent: 1 })
  const resent = await until('the resent message arrives', async () => {
    return (await api.call('receiveMessages', { topic, group, waitMs: 500 })).items[0]
  })
  expect(resent).toMatchObject({ messageId, topic, deliveries: 0 })
})

test('rejects system properties and keys that would be split', async () => {
  const message = { topic: 'reserved', body: 'x' }
  await api.call('createTopic', { topic: message.topic })
  for (const name of ['TRAN_MSG', 'UNIQ_KEY', 'DELAY']) {
    expect(await api.status('sendMessage', { ...message, properties: { [name]: 'true' } })).toBe(400)
  }
  expect(await api.status('sendMessage', { ...message, keys: ['a b'] })).toBe(400)
  await api.call('sendMessage', { ...message, properties: { IDEMPOTENCY_KEY: 'a', TRACE_CONTEXT: 'b', color: 'c' } })
})

test('previews an offset reset without applying it', async () => {
  const topic = 'reset'
  const group = 'resetters'
  await fill(topic, 4)
  await api.call('createGroup', { group, retryMaxTimes: 3 })
  expect(await api.status('createGroup', { group })).toBe(409)
  expect(await api.call('resetOffsets', { group, topic, to: 'last' })).toMatchObject({ skipped: 4, replayed: 0 })
  const timeMs = (await api.call('searchMessages', { topic })).items[1]?.storedAtMs
  const preview = await api.call('previewReset', { group, topic, to: 'time', timeMs })
  expect(preview).toMatchObject({ replayed: 3, skipped: 0 })
  expect(await api.call('getGroup', { group })).toMatchObject({ lag: 0, settings: { retryMaxTimes: 3 } })
  expect(await api.call('resetOffsets', { group, topic, to: 'time', timeMs })).toEqual(preview)
  expect((await api.call('getGroup', { group })).lag).toBe(3)
  expect((await api.call('listGroups', { search: group })).total).toBe(1)
  expect(await api.status('previewReset', { group, topic, to: 'offset', broker, queueId: 0, queueOffset: 99 })).toBe(
    400,
  )
  await api.call('deleteGroup', { group })
  expect(await api.status('getGroup', { group })).toBe(404)
})

test('reports clients that subscribe differently', async () => {
  const topic = 'mixed'
  const group = 'mixers'
  const { namesrv } = cluster
  await fill(topic, 0)
  await using even = new PushConsumer({ namesrv, group }).subscribe(topic, 'even')
  await using odd = new PushConsumer({ namesrv, group }).subscribe(topic, 'odd')
  await Promise.all([even.start(), odd.start()])
  const mismatch = await until('both report', async () => (await api.call('getGroupClients', { group })).mismatches[0])
  expect(mismatch.topic).toBe(topic)
  expect(mismatch.variants).toContainEqual({ expression: 'odd', clientIds: [odd.clientId] })
})

const scheduled = async (input: { topic?: string; limit?: number }) => {
  const { items, truncated } = await api.call('listScheduled', input)
  return [items.map(({ message }) => `${message.topic}:${message.body}`).join(), truncated]
}

test('lists scheduled messages and open transactions', async () => {
  const topic = 'pending'
  const { namesrv } = cluster
  await fill(topic, 0)
  await using producer = new Producer({ namesrv })
  await producer.start()
  await producer.send({ topic, body: 'c', delayMs: 3 * 3_600_000 })
  await producer.send({ topic, body: 'b', delayLevel: 18 })
  await producer.send({ topic, body: 'a', delayMs: 3_600_000 })
  expect(await scheduled({})).toEqual(['pending:a,pending:b,pending:c', false])
  expect(await scheduled({ topic, limit: 2 })).toEqual(['pending:a,pending:b', true])
  expect(await scheduled({ topic: 'other' })).toEqual(['', false])

  await using transactions = new TransactionProducer({ namesrv, group: 'payments', check: () => 'unknown' })
  await transactions.start()
  await transactions.send({ topic, body: 'ended' }, () => 'rollback')
  await transactions.send({ topic, body: 'open' }, () => 'unknown')
  await expect
    .poll(async () => (await api.call('listTransactions', {})).items, { timeout: 30_000 })
    .toMatchObject([{ producerGroup: 'payments', message: { topic, body: 'open' } }])
  await expect
    .poll(async () => (await api.call('listProducers', {})).items.map(({ group }) => group), { timeout: 30_000 })
    .toContain('payments')
})

test('pages through scheduled messages and open transactions, also within one millisecond', async () => {
  const topic = 'paged'
  const { namesrv } = cluster
  await fill(topic, 0)
  await using producer = new Producer({ namesrv })
  await using transactions = new TransactionProducer({ namesrv, group: 'paged', check: () => 'unknown' })
  await Promise.all([producer.start(), transactions.start()])
  const deliverAt = new Date(Date.now() + 3_600_000)
  const bodies = Array.from({ length: 21 }, (_, at) => String(at).padStart(2, '0'))
  const delays = [{ deliverAt }, { delayLevel: 17 }, { delayLevel: 18 }]
  await Promise.all(bodies.map((body, at) => producer.send({ topic, body, ...delays[at % 3] })))
  await Promise.all(bodies.map((body) => transactions.send({ topic, body }, () => 'unknown')))
  for (const name of ['listScheduled', 'listTransactions'] as const) {
    const listed: string[] = []
    let cursor: string | undefined
    do {
      const page = await api.call(name, { topic, cursor, limit: 4 })
      listed.push(...page.items.map(({ message }) => message.body))
      cursor = page.cursor ?? undefined
    } while (cursor !== undefined)
    expect(listed.sort(), name).toEqual(bodies)
    expect(await api.status(name, { cursor: 'x' })).toBe(400)
  }
})

test('lists and resends dead letters', async () => {
  const topic = 'poison'
  const group = 'victims'
  const { namesrv } = cluster
  await fill(topic, 1)
  expect((await api.call('listDeadLetters', { group })).items).toEqual([])
  let deliveries = 0
  await using consumer = new PushConsumer({ namesrv, group, from: 'first', maxReconsumeTimes: 0 }).subscribe(topic)
  void consumer.run(() => {
    if (++deliveries === 1) throw new Error('failed')
  })
  const letter = await until('it is dead', async () => (await api.call('listDeadLetters', { group })).items[0])
  expect(letter).toMatchObject({ isResent: false, message: { topic, storedTopic: '%DLQ%victims', body: '0' } })
  const { storedTopic, queueId, queueOffset } = letter.message
  await api.call('getMessage', { topic: storedTopic, broker, queueId, queueOffset })
  expect(await api.call('resendDeadLetters', { group })).toEqual({ resent: 1 })
  await until('it is delivered again', () => deliveries >= 2, 60_000)
  await until('it is marked', async () => (await api.call('listDeadLetters', { group })).items[0]?.isResent)
})

test('does not mark a dead letter as resent that a resend has skipped', async () => {
  const topic = 'vanishing'
  const group = 'holders'
  const { namesrv } = cluster
  await fill(topic, 1)
  const consumer = new PushConsumer({ namesrv, group, from: 'first', maxReconsumeTimes: 0 }).subscribe(topic)
  await consumer.run(() => Promise.reject(new Error('failed')))
  const { message } = await until('it is dead', async () => (await api.call('listDeadLetters', { group })).items[0])
  await consumer.close()
  const status = async () => {
    const { items } = await api.call('getMessageStatus', { topic: message.storedTopic, id: message.messageId })
    return items[0]?.groups[0]
  }
  expect(await status()).toMatchObject({ group, state: 'deadLettered', reason: null })
  using connection = new AdminConnection({ namesrv })
  const invalid = clientErrors.create('CLIENT_MESSAGE_ILLEGAL', 'too large')
  await expect(new DeadLetters(connection, group).resend(() => Promise.reject(invalid))).rejects.toThrow('1 skipped')
  expect((await api.call('listDeadLetters', { group })).items).toMatchObject([{ isResent: false, isHeld: true }])
  expect(await status()).toMatchObject({ state: 'deadLettered', reason: 'held' })
})

test('changes the configuration, mode and leader', async () => {
  await api.call('updateConfig', { broker, settings: { fileReservedTime: '5' } })
  const { items } = await api.call('getConfig', { broker })
  expect(items.find(({ key }) => key === 'fileReservedTime')).toMatchObject({ value: '5', editable: true })
  expect(await api.status('updateConfig', { broker, settings: { fileReservedTime: '5\nlistenPort=1' } })).toBe(400)
  const event = (type: ClusterEvent['type'], node: string | null) =>
    until(type, async () =>
      (await api.call('listEvents', {})).items.find((row) => row.type === type && row.node === node),
    )
  // The election took place before the console started, and the leader remembers it.
  await event('leaderElected', leaderOf(cluster).id)
  await api.call('setMode', { broker, flush: 'async', replication: 'sync' })
  expect((await event('modeChanged', null)).mode).toEqual({ flush: 'async', replication: 'sync' })
  const to = (await api.call('getMembers', { broker })).members.find(({ isLeader }) => !isLeader)?.id ?? ''
  await api.call('transferLeader', { broker, to })
  await event('leaderElected', to)
  expect(await api.status('changeMembers', { broker, change: 'add', id: 'n3' })).toBe(400)
  expect(await api.status('getChaos', {})).toBe(404)
})

test('charts throughput and latency', async () => {
  await until('a point has traffic', async () => {
    await api.status('sendMessage', { topic: 'search', body: 'x' })
    const points = (await api.call('getSeries', {})).items[0]?.points ?? []
    return points.some((point) => point.messagesInPerSecond && point.sendP99Ms && point.commitP99Ms && point.fsyncP99Ms)
  })
})

test('keeps serving while a node hangs, and records it as slow, not as down', async () => {
  await api.call('sendMessage', { topic: 'search', body: 'x' })
  const old = leaderOf(cluster)
  cluster.pause(old)
  await until('another node leads', async () => {
    const [group] = (await api.call('getCluster', {})).brokers
    return (
      group?.health === 'degraded' &&
      group.leader !== old.id &&
      group.nodes.find(({ id }) => id === old.id)?.silentMs !== null
    )
  })
  await until('topics are readable', async () => (await api.status('getTopic', { topic: 'search' })) === 200)
  cluster.heal()
  await until('the timeline is complete', async () => {
    const types = (await api.call('listEvents', {})).items.map(({ type }) => type)
    return (['nodeSlow', 'leaderElected', 'nodeResponded'] as const).every((type) => types.includes(type))
  })
  expect((await api.call('listEvents', {})).items.map(({ type }) => type)).not.toContain('nodeDown')
})

test('lists and tails a compacted topic across its gaps, and sends deletion markers', async () => {
  const topic = 'table'
  const { namesrv } = cluster
  const admin = new Admin(opened(new AdminConnection({ namesrv })))
  await admin.createTopic({ topic, queues: 1, cleanupPolicy: 'COMPACTION' })
  await until('the route', () => admin.route(topic))
  const producer = opened(new Producer({ namesrv, sendTimeoutMs: 30_000 }))
  await producer.start()
  const { cursor: start } = await api.call('tailMessages', { topic })
  const cold = Array.from({ length: 100 }, (_, at) => ({ topic, keys: `k${at}`, body: String(at % 10) }))
  await producer.sendBatch(cold)
  await producer.sendBatch(Array.from({ length: 1_000 }, () => ({ topic, keys: 'hot', body: 'h' })))
  await admin.compactTopic(topic)
  const all = `${bodies({ items: cold })}h`

  let listed = ''
  for (let cursor: string | null | undefined; cursor !== null;) {
    const page: Output<'searchMessages'> = await api.call('searchMessages', { topic, limit: 20, cursor })
    listed += bodies(page)
    cursor = page.cursor
  }
  expect(listed).toBe(all)
  expect(await scan({ topic, filter: "KEYS = 'hot'" })).toMatchObject({ found: 'h', scanned: 101 })
  expect(bodies(await api.call('tailMessages', { topic, limit: 50 }))).toBe(all.slice(-50))
  const followed = await api.call('tailMessages', { topic, limit: 200, cursor: start })
  expect([bodies(followed), followed.skipped]).toEqual([all, 0])

  await api.call('sendMessage', { topic, keys: ['hot'], body: '-', properties: { TOMBSTONE: 'true' } })
  await applied(topic, 1_101)
  expect((await api.call('tailMessages', { topic, limit: 1 })).items[0]?.properties).toMatchObject({
    TOMBSTONE: 'true',
  })
})

test('drops a change whose caller has disconnected before the server read it', async () => {
  const topic = 'abandoned'
  await fill(topic, 3)
  const entries: object[] = []
  const log = { ...silentLog, info: (fields: object) => void entries.push(fields) }
  const own = opened(await consoleOf(cluster.namesrv, { log }))
  const { url, method } = requestOf('deleteTopic', { topic })
  const { host, hostname, port } = new URL(own.url)
  const socket = createConnection(Number(port), hostname).on('error', () => undefined)
  socket.end(`${method} ${url} HTTP/1.1\r\nHost: ${host}\r\n\r\n`, () => socket.destroy())
  await until('the change has ended', () => entries.some((entry) => 'action' in entry))
  expect(entries.at(-1)).toMatchObject({ error: expect.stringContaining('the caller of the change has left') })
  expect(bodies(await api.call('tailMessages', { topic }))).toBe('012')
})
