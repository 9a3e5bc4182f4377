/**
 * Quotas in a cluster: administration, and the gateways that batch or repeat sends. Times are lower bounds.
 */
import { randomBytes } from 'node:crypto'
import { connectAsync } from 'mqtt'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { register as quotaCommand } from '../../../../src/cli/commands/access/quota.ts'
import { Access, Admin, AdminConnection, Producer } from '../../../../src/client/index.ts'
import { Usage } from '../../../../src/client/admin/access/usage.ts'
import type { Cluster } from '../../../../src/index.ts'
import { present } from '../../../../src/lib/assert.ts'
import { MQTT_TOPIC } from '../../../../src/message/topic-name.ts'
import { RequestCode, ResponseCode } from '../../../../src/remoting/codes.ts'
import { RawMqttClient } from '../../../../testkit/mqtt-client.ts'
import { sendRaw } from '../../../../testkit/raw-request.ts'
import { bodies, Client } from '../../../gateway/amqp/harness.ts'
import { opened } from '../../../support/open.ts'
import { runWith } from '../../../support/terminal.ts'
import { until } from '../../../support/until.ts'
import { leaderOf } from '../../support/cluster-state.ts'
import { Api, consoleOf } from '../../http-api/harness.ts'
import { startCluster } from '../../../support/cluster.ts'

const upTo = (count: number): string[] => Array.from({ length: count }, (_, at) => String(at))

async function elapsedMs(run: () => Promise<unknown>): Promise<number> {
  const startMs = performance.now()
  await run()
  return performance.now() - startMs
}

describe('with three nodes', () => {
  let cluster: Cluster
  let admin: Admin

  beforeAll(async () => {
    cluster = await startCluster({ amqp: true, mqtt: true, flush: 'async' })
    admin = new Admin({ namesrv: cluster.namesrv, requestTimeoutMs: 30_000 })
  })
  afterAll(async () => {
    admin.close()
    await cluster.close()
  })

  function mqttClient(): RawMqttClient {
    const client = new RawMqttClient(
      present(cluster.mqtt?.replace(/^\w+:\/\//, '').split(/[;,]/)[0], 'MQTT is enabled'),
    )
    opened({ close: () => client.socket.destroy() })
    return client
  }

  test('JMS sends that are pipelined beyond a quota keep their order, and deliveries follow the quota of the group', async () => {
    await admin.setQuota({ type: 'topic', name: 'jobs', messagesPerSecond: 20 })
    await admin.setQuota({ type: 'group', name: 'JMS_Q_jobs', messagesPerSecond: 30 })
    const client = new Client(cluster)
    expect(await elapsedMs(() => client.send('jobs', ...upTo(60)))).toBeGreaterThan(1_900)
    const inbox = await client.receiver('jobs')
    expect(await elapsedMs(async () => expect(bodies(await inbox.take(60))).toEqual(upTo(60)))).toBeGreaterThan(900)
  })

  test('MQTT publishes with QoS 0 are delayed, and none is lost', async () => {
    await admin.setQuota({ type: 'topic', name: MQTT_TOPIC, messagesPerSecond: 40 })
    const client = mqttClient()
    await client.connect()
    await client.subscribe('flood')
    const flood = async (): Promise<void> => {
      for (const payload of [...upTo(100), 'last']) await client.publish('flood', payload, 0)
      expect(await client.receiveUntil('last')).toEqual(upTo(100))
    }
    expect(await elapsedMs(flood)).toBeGreaterThan(1_400)
  })

  test('an MQTT will is published above the quota, and counts against it', async () => {
    const watcher = mqttClient()
    const client = mqttClient()
    await watcher.connect()
    await watcher.subscribe('wills')
    await client.connect({ will: { topic: 'wills', payload: 'x'.repeat(50_000) } })
    await admin.setQuota({ type: 'user', name: '127.0.0.1', bytesPerSecond: 1 })
    client.socket.destroy()
    await watcher.receive()
    const fields = { b: 'jobs', e: '0', f: '0', g: '1', h: '0' }
    expect((await sendRaw(leaderOf(cluster).address, RequestCode.SEND_MESSAGE_V2, fields, 'a')).code).toBe(
      ResponseCode.SYSTEM_BUSY,
    )
    await admin.deleteQuota({ type: 'user', name: '127.0.0.1' })
  })
})

test('the CLI and the HTTP API change every broker group, and name one that is unreachable', async () => {
  const cluster = opened(await startCluster({ nodes: 1, brokers: 2 }))
  const quota = (...args: string[]) => runWith([quotaCommand])(['quota', ...args, '-n', cluster.namesrv])
  expect((await quota('set', 'user', '--default', '--bytes-per-second', '2MiB')).notes).toContain(
    'on broker-a, broker-b',
  )
  await quota('set', 'topic', 'orders', '--connections', '5', '--broker', 'broker-b')
  const { out } = await quota('list')
  expect(out).toMatch(/user +\(default\) +- +2097152 +- +broker-a, broker-b/)
  expect(out).toMatch(/topic +orders +- +- +5 +broker-a, broker-b/)
  expect((await quota('set', 'user', 'a', '--connections', '0')).error).toContain('positive integer')
  expect((await quota('delete', 'group', 'none', '--yes')).error).toContain('is not set')

  const api = new Api(opened(await consoleOf(cluster.namesrv)))
  await api.call('setQuota', { type: 'topic', name: 'orders', connections: 5 })
  await api.call('deleteQuota', { type: 'user', name: '*' })
  const row = {
    type: 'topic',
    name: 'orders',
    messagesPerSecond: null,
    bytesPerSecond: null,
    connections: 5,
    missingOn: [],
  }
  expect(await api.call('listQuotas', {})).toEqual({ items: [row], total: 1 })

  cluster.pause(present(cluster.leader('broker-b'), 'broker-b has a leader'))
  await until('the change has reached broker-a', async () => {
    const { notes } = await quota('set', 'group', 'g', '--messages-per-second', '1')
    return notes.includes('the change was applied to broker-a, and takes effect on broker-b once reachable')
  })
  expect(await api.call('deleteQuota', { type: 'group', name: 'g' })).toEqual({ pending: ['broker-b'] })
})

test('only administrators change quotas, and a user’s quota spares other users', async () => {
  const initAuthenticationUser = '{"username":"root","password":"secret"}'
  const properties = { authenticationEnabled: 'true', authorizationEnabled: 'true', initAuthenticationUser }
  const cluster = opened(await startCluster({ nodes: 1, properties }))
  const as = (accessKey: string) => ({ namesrv: cluster.namesrv, accessKey, secretKey: 'secret' })
  const connection = opened(new AdminConnection(as('root')))
  const root = new Admin(connection)
  const access = new Access(connection)
  await until('the root user exists', () => access.users().catch(() => undefined))
  await access.createUser('shop', { password: 'secret' })
  await access.setAcl('shop', [{ resource: 'Topic:orders', actions: ['All'], sourceIps: [], decision: 'Allow' }])
  await root.createTopic({ topic: 'orders' })
  await root.setQuota({ type: 'user', name: 'shop', bytesPerSecond: 1 })
  const shop = opened(new Admin(as('shop')))
  await expect(shop.deleteQuota({ type: 'user', name: 'shop' })).rejects.toThrow('no permission')
  await expect(shop.setQuota({ type: 'topic', name: 'orders', connections: 1 })).rejects.toThrow('no permission')
  const send = async (user: string, sendTimeoutMs: number) => {
    const producer = opened(new Producer({ ...as(user), sendTimeoutMs }))
    await producer.start()
    return producer.send({ topic: 'orders', body: 'a'.repeat(2_000) })
  }
  await send('shop', 60_000)
  await expect(send('shop', 3_000)).rejects.toMatchObject({ code: 'CLIENT_BUSY' })
  await send('root', 60_000)
})

describe('with tenants', () => {
  let cluster: Cluster
  let connection: AdminConnection
  let root: Admin
  const as = (accessKey: string) => ({ namesrv: cluster.namesrv, accessKey, secretKey: 'secret' })
  async function producerOf(user: string, sendTimeoutMs = 60_000): Promise<Producer> {
    const producer = opened(new Producer({ ...as(user), sendTimeoutMs }))
    await producer.start()
    return producer
  }

  beforeAll(async () => {
    const initAuthenticationUser = '{"username":"root","password":"secret"}'
    const properties = { authenticationEnabled: 'true', initAuthenticationUser, recallMessageEnable: 'true' }
    cluster = await startCluster({ nodes: 1, mqtt: true, properties })
    connection = new AdminConnection(as('root'))
    root = new Admin(connection)
    const access = new Access(connection)
    await until('the root user exists', () => access.users().catch(() => undefined))
    for (const user of ['shop', 'honest', 'recaller', 'device']) await access.createUser(user, { password: 'secret' })
    for (const topic of ['shared', 'slow', 'fast', 'unused']) await root.createTopic({ topic })
  })
  afterAll(async () => {
    connection.close()
    await cluster.close()
  })

  test('only its sender pays off a message that is far above the quota of its topic', async () => {
    await root.setQuota({ type: 'topic', name: 'shared', bytesPerSecond: 1_000 })
    await (await producerOf('shop')).send({ topic: 'shared', body: randomBytes(1_000_000) })
    await (await producerOf('honest')).send({ topic: 'shared', body: 'x' })
    await expect((await producerOf('shop', 2_000)).send({ topic: 'shared', body: 'x' })).rejects.toThrow()
  })

  test('a throttled topic does not hold up the sends to another topic', async () => {
    await root.setQuota({ type: 'topic', name: 'slow', bytesPerSecond: 1 })
    const producer = await producerOf('honest')
    for (const topic of ['fast', 'slow']) await producer.send({ topic, body: 'x'.repeat(1_000) })
    let expired = 0
    const both = () => {
      producer.send({ topic: 'slow', body: 'x' }).catch(() => expired++)
      return producer.send({ topic: 'fast', body: 'x' })
    }
    // The first of them finds out that the broker combines sends.
    for (let round = 0; round < 3; round++) await both()
    expect(expired).toBe(0)
    await root.deleteQuota({ type: 'topic', name: 'slow' })
  })

  test('a recall counts as a message of its user', async () => {
    const producer = await producerOf('recaller')
    const { recallHandle = '' } = await producer.send({ topic: 'fast', body: 'x', delayMs: 3_600_000 })
    await root.setQuota({ type: 'user', name: 'recaller', messagesPerSecond: 2 })
    const recallAll = async () => {
      for (let count = 0; count < 5; count++) await producer.recall({ topic: 'fast', recallHandle })
    }
    expect(await elapsedMs(recallAll)).toBeGreaterThan(1_000)
  })

  test('deleting a topic by its row also deletes its route', async () => {
    await new Usage(connection).delete('topics', ['unused'])
    expect(await connection.route('unused')).toBeUndefined()
  })

  const device = async (clientId: string): Promise<void> => {
    const options = {
      clientId,
      username: 'device',
      password: 'secret',
      reconnectPeriod: 0,
      protocolVersion: 5,
    } as const
    const client = await connectAsync(`mqtt://${cluster.mqtt}`, options)
    client.on('error', () => undefined)
    opened({ close: () => client.endAsync(true) })
  }

  test('a connection quota spares administrators, and an MQTT client that replaces itself', async () => {
    await root.setQuota({ type: 'user', name: '*', connections: 1 })
    await opened(new Admin(as('root'))).quotas()
    await device('first')
    await expect(device('second')).rejects.toThrow('Server busy')
    await device('first')
  })
})
