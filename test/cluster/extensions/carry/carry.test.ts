/** Each kind of reader leaves a message behind on a disk that other files keep nearly full. */
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import {
  AdminConnection,
  Admin,
  DeadLetters,
  LiteConsumer,
  Messages,
  Producer,
  PushConsumer,
} from '../../../../src/client/index.ts'
import { subscriptionGroup } from '../../../../src/broker/foundation/metadata/subscription-groups.ts'
import type { Cluster } from '../../../../src/index.ts'
import { present } from '../../../../src/lib/assert.ts'
import { LiteAttribute } from '../../../../src/domain/topic-flags.ts'
import { BENCH_TOPIC } from '../../../../src/message/topic-name.ts'
import { RequestCode } from '../../../../src/remoting/codes.ts'
import { nodeFileSystem } from '../../../../src/store/fs/node-file-system.ts'
import { takeBackup } from '../../../../src/tools/backup/take-backup.ts'
import { bodies, Client, selector } from '../../../gateway/amqp/harness.ts'
import { addressesOf, Clients, PERSISTENT, startMqttCluster } from '../../../gateway/mqtt/harness.ts'
import { opened } from '../../../support/open.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { PATIENT_SENDS } from '../../../support/tolerate-stalls.ts'
import { until } from '../../../support/until.ts'
import { Api, consoleOf } from '../../http-api/harness.ts'
import { consume, startRestored } from '../../support/restored-groups.ts'

const FILLER = 'x'.repeat(20_000)
const A = 'broker-a'

let cluster: Cluster
let connection: AdminConnection
let admin: Admin
let producer: Producer

beforeAll(async () => {
  vi.spyOn(nodeFileSystem, 'space').mockResolvedValue({ totalBytes: 1e10, freeBytes: 1e9 })
  const properties = { mappedFileSizeCommitLog: '65536' }
  cluster = await startMqttCluster({ nodes: 1, brokers: 2, amqp: true, flush: 'async', properties })
  connection = new AdminConnection({ namesrv: cluster.namesrv })
  admin = new Admin(connection)
  producer = new Producer({ namesrv: cluster.namesrv, group: 'p', compressOverBytes: Infinity, ...PATIENT_SENDS })
  await producer.start()
  await createTopic(BENCH_TOPIC)
})

afterAll(async () => {
  await producer.close()
  connection.close()
  await cluster.close()
  vi.restoreAllMocks()
})

async function createTopic(topic: string, options: { messageType?: 'LITE' } = {}): Promise<void> {
  await admin.createTopic({ topic, broker: A, queues: 1, ...options })
  await until('the topic has a route', () => admin.route(topic))
}

/** Resolves when all that has been written to the first group so far has left its segments. */
async function turnOver(): Promise<void> {
  const { queueOffset } = await producer.send({ topic: BENCH_TOPIC, body: FILLER })
  await until('the segments are deleted', async () => {
    const { minOffset, maxOffset } = present((await admin.topicStats(BENCH_TOPIC))[0], 'the queue')
    if (maxOffset - minOffset < 20) await producer.send({ topic: BENCH_TOPIC, body: FILLER })
    return minOffset > queueOffset
  })
}

async function stored(topic: string): Promise<string[]> {
  const found: string[] = []
  for await (const { body } of new Messages(connection).range({ topic })) found.push(body.toString('latin1', 0, 10))
  return found
}

/** Consumed messages that were carried before their commit arrived go with the next turnover. */
const untilStored = (topic: string, count: number): Promise<boolean> =>
  until(`${topic} has ${count} messages`, async () => {
    await turnOver()
    return (await stored(topic)).length === count
  })

test('a carried message is returned by its original offset, and its dead letter is resent', async () => {
  await createTopic('Jobs')
  const { offsetMessageId, messageId } = await producer.send({ topic: 'Jobs', body: 'poison' })
  await turnOver()
  expect((await new Messages(connection).byId(messageId, 'Jobs'))?.body.toString()).toBe('poison')
  const header = { offset: Number.parseInt(offsetMessageId.slice(-16), 16), group: 'jobs', delayLevel: -1 }
  await connection.leader(await connection.brokerOf(A), { code: RequestCode.CONSUMER_SEND_MSG_BACK, header })
  await turnOver()
  await until('the dead letters have a route', () => admin.route('%DLQ%jobs'))
  expect(await new DeadLetters(connection, 'jobs').resend((one) => producer.send(one), { toTopic: true })).toBe(1)
  await untilStored('%DLQ%jobs', 0)
  expect(await stored('Jobs')).toEqual(['poison', 'poison'])
})

test('a broadcasting group holds what its slowest member has not received', async () => {
  await createTopic('News')
  const dir = temporaryDirectory()
  const options = { namesrv: cluster.namesrv, group: 'all', model: 'broadcast', from: 'first' } as const
  const received: string[] = []
  const fast = opened(new PushConsumer({ ...options, offsetFile: join(dir, 'fast') }).subscribe('News'))
  await fast.run(({ body }) => void received.push(body.toString()))
  await producer.send({ topic: 'News', body: 'first' })
  await untilStored('News', 0)

  const subscriptionDataSet = [{ topic: 'News', subString: '*', subVersion: 1 }]
  const consumer = {
    groupName: 'all',
    consumeType: 'CONSUME_PASSIVELY',
    messageModel: 'BROADCASTING',
    subscriptionDataSet,
  }
  const body = Buffer.from(JSON.stringify({ clientID: 'stalled', consumerDataSet: [consumer], producerDataSet: [] }))
  await connection.leader(await connection.brokerOf(A), { code: RequestCode.HEART_BEAT, header: {}, body })
  await producer.send({ topic: 'News', body: 'second' })
  await until('the fast member has both', () => received.length === 2)
  await turnOver()
  expect(await stored('News')).toEqual(['second'])
})

const connect = () => new Client(cluster, 0, { container_id: 'trader' })
const subscribe = (client: Client) =>
  client.receiver({ address: 'topic://Quotes', durable: 2, filter: selector("kind = 'rare'") }, { name: 'rare' })

test('a JMS subscription holds only what its selector matches', async () => {
  await createTopic('Quotes')
  const first = connect()
  await subscribe(first)
  await first.close()
  const second = connect()
  const sender = await second.sender('topic://Quotes')
  for (const [at, kind] of ['rare', 'common', 'common', 'rare', 'common'].entries()) {
    await second.transfer(sender, { body: at, application_properties: { kind } })
  }
  await untilStored('Quotes', 2)
  expect(bodies(await (await subscribe(second)).take(2))).toEqual([0, 3])
})

test('a lite group holds only the keys that it has not consumed', async () => {
  await createTopic('Chats', { messageType: 'LITE' })
  const attributes = { [`+${LiteAttribute.bindTopic}`]: 'Chats' }
  await admin.call(A, 'defineGroup', { group: subscriptionGroup('chats', { attributes }) })
  const received: string[] = []
  const consumer = opened(new LiteConsumer({ namesrv: cluster.namesrv, group: 'chats', topic: 'Chats' }))
  await consumer.run(({ body }) => void received.push(body.toString()))
  await consumer.subscribe('active', { from: 'first' })
  for (const [at, liteTopic] of ['idle', 'active', 'idle', 'active'].entries()) {
    await producer.send({ topic: 'Chats', liteTopic, body: `${liteTopic} ${at}` })
  }
  await untilStored('Chats', 2)
  await producer.send({ topic: 'Chats', liteTopic: 'idle', body: 'idle 4' })
  await consumer.subscribe('idle', { from: 'first' })
  await until('the idle key is consumed', () => received.includes('idle 4'))
  expect([...new Set(received)]).toEqual(['active 1', 'active 3', 'idle 0', 'idle 2', 'idle 4'])
})

test('a backup and the console have the messages between the gaps of a queue', async () => {
  await createTopic('Rates')
  const jms = new Client(cluster, 0, { container_id: 'auditor' })
  await jms.receiver({ address: 'topic://Rates', durable: 2, filter: selector("kind = 'rare'") }, { name: 'rare' })
  await jms.close()
  for (let n = 0; n < 100; n++) {
    await producer.send({ topic: 'Rates', body: `m${n}`, properties: { kind: n % 40 === 3 ? 'rare' : 'common' } })
  }
  await untilStored('Rates', 3)

  const api = new Api(opened(await consoleOf(cluster.namesrv)))
  const pages = [
    await api.call('searchMessages', { topic: 'Rates' }),
    await api.call('tailMessages', { topic: 'Rates' }),
    await api.call('scanMessages', { topic: 'Rates', text: 'm' }),
  ]
  for (const { items } of pages) expect(items.map(({ queueOffset }) => queueOffset)).toEqual([3, 43, 83])

  const path = join(temporaryDirectory(), 'backup')
  await takeBackup({ connection, group: await connection.brokerOf(A), path })
  const namesrv = await startRestored(path)
  const restored = await consume({ namesrv }, 'readers', (found) => found.length === 3, 'Rates')
  expect(restored.toSorted()).toEqual(['m3', 'm43', 'm83'])
})

// It drains the first group, and so comes last.
test('an offline MQTT session holds only its own messages, which move to another group with their gaps', async () => {
  const clients = opened(new Clients(addressesOf(cluster).slice(1)))
  const session = { ...PERSISTENT, clientId: 'device' }
  const device = await clients.connect(session)
  await device.subscribe('commands/+', { qos: 1 })
  await device.disconnect()
  const publisher = await clients.connect()
  for (const topic of ['commands/a', 'data', 'commands/b', 'data']) await publisher.publish(topic, topic)
  await untilStored('MQTT', 2)
  await publisher.publish('commands/c', 'last')
  await admin.drainBrokerGroup(A, { force: true })
  await until('the topic has left', async () => {
    const queues = await admin.topicStats('MQTT').catch(() => [])
    return queues.length === 1 && queues[0]?.queue.brokerName !== A
  })
  const returned = await until('the device connects', () => clients.connect(session).catch(() => undefined))
  expect(await returned.receiveUntil('last')).toEqual(['commands/a', 'commands/b'])
})
