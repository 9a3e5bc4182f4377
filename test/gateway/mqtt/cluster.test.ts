import { afterEach, expect, test } from 'vitest'
import { AdminConnection } from '../../../src/client/admin/base/connection.ts'
import { Access, Admin, Producer, PushConsumer } from '../../../src/client/index.ts'
import type { Cluster, StartClusterOptions } from '../../../src/index.ts'
import { sleep, systemClock } from '../../../src/lib/clock.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { sharedCluster } from '../../support/cluster.ts'
import { opened } from '../../support/open.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { PATIENT_SENDS } from '../../support/tolerate-stalls.ts'
import { addressesOf, addressOf, Clients, eventually, PERSISTENT, startMqttCluster } from './harness.ts'

const cleanups: (() => unknown)[] = []
afterEach(async () => {
  for (const cleanup of cleanups.splice(0).toReversed()) await cleanup()
})

async function start(options?: StartClusterOptions): Promise<{ cluster: Cluster; clients: Clients }> {
  const cluster = await startMqttCluster(options)
  const clients = new Clients(addressesOf(cluster))
  cleanups.push(
    () => cluster.close(),
    () => clients.close(),
  )
  return { cluster, clients }
}

const fleet = {
  nodes: 1,
  properties: { mqttMaxRetainedBytes: '2000', mqttMaxSessionBytes: '40000', mqttNodeTimeoutMs: '60000' },
}
const shared = sharedCluster({ ...fleet, mqtt: true })
const sharedClients = (): Clients => opened(new Clients(addressesOf(shared)))

const persistent = (clientId: string) => ({ clientId, ...PERSISTENT })

test('keeps sessions, retained messages and QoS 2 state when the leader dies', async () => {
  const { cluster, clients } = await start()
  const leader = cluster.leader()
  const atLeader = addressOf(cluster, leader)
  const atFollower = addressOf(
    cluster,
    cluster.nodes.find((node) => node !== leader),
  )
  const subscriber = await clients.connect(persistent('s'), 5, atLeader)
  const publisher = await clients.connect(persistent('p'), 5, atLeader)
  await subscriber.subscribe('t')
  await publisher.publish('state', 'kept', 1, { retain: true })
  const packet = { cmd: 'publish', topic: 't', payload: 'once', qos: 2, messageId: 9, retain: false } as const
  await publisher.send({ ...packet, dup: false }).next('pubrec')
  const { messageId } = await subscriber.next('publish')
  if (leader !== undefined) cluster.kill(leader)
  await cluster.ready()

  const again = await clients.connect(persistent('p'), 5, atFollower)
  await again.send({ ...packet, dup: true }).next('pubrec')
  await again.publish('t', 'end')
  const resumed = await clients.connect(persistent('s'), 5, atFollower)
  expect(await resumed.receive()).toMatchObject({ messageId, dup: true })
  expect(await resumed.receiveUntil('end')).toEqual([])
  await resumed.subscribe('state')
  expect(String((await resumed.receive()).payload)).toBe('kept')
})

test('publishes the wills of the clients of a node that has died', async () => {
  const { cluster, clients } = await start({ properties: { mqttNodeTimeoutMs: '3000' } })
  const [victim, survivor] = cluster.nodes
  // With so short a lease, a slow machine may close any connection.
  const will = { topic: 'will', payload: Buffer.from('gone'), qos: 1, retain: true } as const
  await expect.poll(() => clients.connect({ will }, 5, addressOf(cluster, victim)), eventually).toBeDefined()
  if (victim !== undefined) cluster.kill(victim)
  const receive = async (): Promise<string> => {
    const watcher = await clients.connect({}, 5, addressOf(cluster, survivor))
    await watcher.subscribe('will', { qos: 0 })
    return String((await watcher.receive()).payload)
  }
  await expect.poll(receive, eventually).toBe('gone')
})

test('restores its state after a restart, and delivers a long backlog', async () => {
  const dir = temporaryDirectory()
  const before = await start({ nodes: 1, dir })
  for (const [clientId, filter] of [
    ['plain', 'backlog/1'],
    ['member', '$share/g/backlog/1'],
  ] as const) {
    const client = await before.clients.connect({ clientId, ...PERSISTENT })
    await client.subscribe(filter, { qos: 1 })
    await client.disconnect()
  }
  const publisher = await before.clients.connect()
  const count = 3_000
  for (let at = 0; at < count; at++) {
    const topic = at % 2 === 1 ? 'backlog/1' : `state/${at}`
    publisher.send({ cmd: 'publish', topic, payload: String(at).padEnd(300), qos: 0, retain: at % 2 === 0, dup: false })
  }
  await publisher.publish('backlog/1', 'end')
  await before.cluster.close()

  const { clients } = await start({ nodes: 1, dir })
  const odd = Array.from({ length: count / 2 }, (_, at) => 2 * at + 1)
  // QoS 0 messages are not kept for an offline session, but they wait for the first member of a share.
  expect(await (await clients.connect({ clientId: 'plain', ...PERSISTENT })).receiveUntil('end')).toEqual([])
  expect(
    (await (await clients.connect({ clientId: 'member', ...PERSISTENT })).receiveUntil('end')).map(Number),
  ).toEqual(odd)
  const reader = await clients.connect()
  await reader.subscribe('state/+')
  await reader.publish('state/end', 'end')
  expect((await reader.receiveUntil('end')).map(Number)).toEqual(odd.map((at) => at - 1))
})

test('gives the unacknowledged messages of a member that leaves to another member', async () => {
  const clients = sharedClients()
  const first = await clients.connect()
  const second = await clients.connect()
  await first.subscribe('$share/g/jobs')
  await second.publish('jobs', 'job')
  await first.next('publish')
  await second.subscribe('$share/g/jobs')
  first.socket.destroy()
  expect(String((await second.receive()).payload)).toBe('job')
})

test('exchanges messages with RocketMQ clients, from the nodes of any group', async () => {
  const { cluster, clients } = await start({ nodes: 1, brokers: 2 })
  const inOwnGroup = await clients.connect({ clientId: 'sensor' })
  const inOtherGroup = await clients.connect()
  await inOtherGroup.subscribe('plant/#')
  await inOwnGroup.publish('plant/1/temperature', '21', 1, {
    properties: { userProperties: { unit: 'C', DELAY: '18' } },
  })
  expect((await inOtherGroup.receive()).topic).toBe('plant/1/temperature')

  const options = { namesrv: cluster.namesrv, log: silentLog }
  const admin = new Admin(options)
  const producer = new Producer({ ...options, group: 'p', ...PATIENT_SENDS })
  const consumer = new PushConsumer({ ...options, group: 'c', from: 'first' })
  cleanups.push(
    () => admin.close(),
    () => producer.close(),
    () => consumer.close(),
  )
  await expect.poll(() => admin.topics(), eventually).toContain('MQTT')
  const consumed: unknown[] = []
  await consumer.subscribe('MQTT', 'plant').run(({ body, properties }) => {
    consumed.push([String(body), ...['MQTT_TOPIC', 'MQTT_CLIENT_ID', 'unit'].map((name) => properties.get(name))])
  })
  await expect.poll(() => consumed, eventually).toEqual([['21', 'plant/1/temperature', 'sensor', 'C']])

  await producer.start()
  const body = 'compressed '.repeat(2_000)
  await inOtherGroup.subscribe('$SYS/#')
  await producer.send({ topic: 'MQTT', body: 'reserved', properties: { MQTT_TOPIC: '$SYS/broker/uptime' } })
  const forged = { MQTT_TOPIC: '$SYS/broker/connection/sensor/state', MQTT_CLIENT_ID: 'sensor' }
  await producer.send({ topic: 'MQTT', body: 'forged', properties: forged })
  await producer.send({ topic: 'MQTT', body: 'no topic', properties: { MQTT_TOPIC: 'plant/#' } })
  await producer.send({ topic: 'MQTT', body, properties: { MQTT_TOPIC: 'plant/1/valve', by: 'me' } })
  const { topic, payload, qos, properties } = await inOtherGroup.receive()
  expect([topic, String(payload) === body, qos, properties?.userProperties?.['by']]).toEqual([
    'plant/1/valve',
    true,
    1,
    'me',
  ])
  await expect(admin.deleteTopic('MQTT')).rejects.toThrow(/MQTT sessions/)
})

const announce = (bytes: number): Buffer =>
  Buffer.of(0x30, (bytes & 0x7f) | 0x80, ((bytes >> 7) & 0x7f) | 0x80, bytes >> 14)

test('enforces its limits', async () => {
  const properties = {
    mqttMaxRetainedBytes: '2000',
    mqttMaxSessionBytes: '4000',
    maxOwnerSharePercent: '100',
    mqttMaxSessionExpirySeconds: '60',
    maxMessageSize: '1000000',
    mqttMaxBufferBytes: '1048576',
  }
  const { clients } = await start({ nodes: 1, properties })
  const client = clients.open()
  expect((await client.connect({ clientId: 'a', ...PERSISTENT })).properties).toMatchObject({
    sessionExpiryInterval: 60,
    maximumPacketSize: 1_000_000,
  })
  expect(await client.publish('a', 'x'.repeat(2_000), 2, { retain: true })).toBe(0x97)
  expect(await client.publish('a', 'x', 2, { retain: true })).toBe(0)
  expect(await client.subscribe('/'.repeat(100))).toBe(0x97)
  expect(
    (await clients.open().connect({ clientId: 'b', will: { topic: 'w', payload: Buffer.alloc(4_000) } })).reasonCode,
  ).toBe(0x97)

  expect((await (await clients.connect()).send(announce(1_000_001)).next('disconnect')).reasonCode).toBe(0x95)
  const hoarders = [await clients.connect(), await clients.connect()]
  for (const hoarder of hoarders) hoarder.send(announce(900_000)).send(Buffer.alloc(800_000))
  expect((await Promise.any(hoarders.map((hoarder) => hoarder.next('disconnect')))).reasonCode).toBe(0x97)
  expect(await client.publish('a', 'x')).toBe(0)
})

test('delivers a message that it has no room to retain, and forgets the previous one', async () => {
  const clients = sharedClients()
  const watcher = await clients.connect()
  const old = await clients.connect({}, 4)
  const modern = await clients.connect()
  await old.publish('state', 'stale', 1, { retain: true })
  await watcher.subscribe('state', { rh: 2 })
  const codes = []
  for (const client of [old, modern]) {
    for (const qos of client === old ? ([0] as const) : ([0, 1, 2] as const)) {
      codes.push(await client.publish('state', `${client.version}/${qos}`.padEnd(2_000), qos, { retain: true }))
    }
  }
  expect(codes).toEqual([0, 0, 0x97, 0x97])
  await old.publish('state', 'end')
  expect((await watcher.receiveUntil('end')).map((text) => text.trim())).toEqual(['4/0', '5/0', '5/1'])
  await watcher.subscribe('state')
  await old.publish('state', 'end')
  expect(await watcher.receiveUntil('end')).toEqual([])
})

test('disconnects a 3.1.1 client instead of acknowledging a message that it has no room to retain', async () => {
  const clients = sharedClients()
  const watcher = await clients.connect()
  const other = await clients.connect({}, 4)
  await other.publish('level', 'kept', 1, { retain: true })
  await watcher.subscribe('level', { rh: 2 })
  for (const qos of [1, 2] as const) {
    const old = await clients.connect({}, 4)
    await expect(old.publish('level', 'x'.repeat(2_000), qos, { retain: true })).rejects.toThrow(/closed/)
  }
  await watcher.subscribe('level')
  await other.publish('level', 'end')
  expect(await watcher.receiveUntil('end')).toEqual(['kept'])
})

test('abandoned sessions leave room for clean ones, and expire when the limit is lowered', async () => {
  const { cluster, clients } = await start(fleet)
  const abandon = async (clientId: string): Promise<boolean> => {
    const client = clients.open(4)
    const { returnCode } = await client.connect({ clientId, clean: false })
    await client.disconnect()
    return returnCode === 0
  }
  const forever = { clientId: 'first', properties: { sessionExpiryInterval: 2 ** 32 - 1 } }
  expect((await clients.open().connect(forever)).properties?.sessionExpiryInterval).toBeUndefined()
  let count = 0
  while (await abandon(`device-${count}`)) count++
  expect(count).toBeGreaterThan(20)
  for (const client of [await clients.connect(), await clients.connect({}, 4)]) {
    expect(await client.subscribe('a/b')).toBe(2)
  }
  expect(await abandon('device-0')).toBe(true)

  const admin = new Admin({ namesrv: cluster.namesrv })
  cleanups.push(() => admin.close())
  await admin.updateConfig('broker-a', { mqttMaxSessionExpirySeconds: '1' })
  // Room for new sessions shows that the old ones were deleted without being asked for.
  for (let at = 0; at < 10; at++) await expect.poll(() => abandon(`another-${at}`), eventually).toBe(true)
})

test('authenticates users and applies their ACL', async () => {
  const root = { accessKey: 'root', secretKey: 'root-secret' }
  const initAuthenticationUser = JSON.stringify({ username: root.accessKey, password: root.secretKey })
  const { cluster, clients } = await start({
    properties: { authenticationEnabled: 'true', authorizationEnabled: 'true', initAuthenticationUser },
  })
  const connection = new AdminConnection({ namesrv: cluster.namesrv, ...root })
  cleanups.push(() => connection.close())
  const access = new Access(connection)
  await access.createUser('ann', { password: 'ann-secret' })
  const grant = (resource: string, decision: 'Allow' | 'Deny') =>
    access.setAcl('ann', [{ resource, actions: ['Pub', 'Sub'], sourceIps: [], decision }])
  await grant('Topic:MQTT/home/*', 'Allow')
  await expect(grant('Topic:MQTT/home/safe/#', 'Deny')).rejects.toThrow('contains an MQTT wildcard')
  await grant('Topic:MQTT/home/safe/*', 'Deny')
  const ann = { username: 'ann', password: Buffer.from('ann-secret') }
  const superUser = { username: 'root', password: Buffer.from('root-secret') }
  // A follower learns of a new user a moment later.
  for (const address of addressesOf(cluster)) {
    await expect.poll(async () => (await clients.open(5, address).connect(ann)).reasonCode, eventually).toBe(0)
  }

  expect((await clients.open().connect()).reasonCode).toBe(0x86)
  expect((await clients.open(4).connect({ ...ann, clientId: 'x', password: Buffer.from('wrong') })).returnCode).toBe(4)
  expect(
    (await clients.open().connect({ ...ann, will: { topic: 'office', payload: Buffer.from('x') } })).reasonCode,
  ).toBe(0x87)
  const boss = await clients.connect({ ...superUser, clientId: 'boss' })

  const client = await clients.connect(ann)
  const granted = []
  for (const filter of ['#', 'home/#', 'home/+/door', '$share/g/office', 'home/safe/door', 'home/hall/#']) {
    granted.push(await client.subscribe(filter))
  }
  expect(granted).toEqual([0x87, 0x87, 0x87, 0x87, 0x87, 2])
  expect([await client.publish('home/safe/door', 'x', 2), await client.publish('home/hall/door', 'x')]).toEqual([
    0x87, 0,
  ])
  await client.receive()
  const old = await clients.connect({ ...ann, clientId: 'old' }, 4)
  await expect(old.publish('office', 'x')).rejects.toThrow(/closed/)

  await grant('Topic:MQTT/home/hall/*', 'Deny')
  // A subscriber that was idle must not get even the first message. The gateway's clock leaves out stalls.
  await sleep(systemClock, 5_500)
  await boss.publish('home/hall/door', 'x')
  await client.closed
  expect(client.unread).toMatchObject([{ cmd: 'disconnect', reasonCode: 0x87 }])
})
