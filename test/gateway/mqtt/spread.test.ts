/** MQTT spread over several broker groups (docs/operations/scaling.md). */
import { crc32 } from 'node:zlib'
import { expect, test } from 'vitest'
import { register as clusterCommand } from '../../../src/cli/commands/cluster/cluster.ts'
import { Access } from '../../../src/client/admin/access/access.ts'
import { AdminConnection } from '../../../src/client/admin/base/connection.ts'
import { Admin, PushConsumer } from '../../../src/client/index.ts'
import type { StartClusterOptions } from '../../../src/index.ts'
import { present } from '../../../src/lib/assert.ts'
import type { RawMqttClient } from '../../../testkit/mqtt-client.ts'
import { opened } from '../../support/open.ts'
import { runWith, terminal } from '../../support/terminal.ts'
import { addressesOf, addressOf, allowShards, Clients, eventually, PERSISTENT, startMqttCluster } from './harness.ts'

const [A, B, C] = ['broker-a', 'broker-b', 'broker-c']
const commands = runWith([clusterCommand])
const range = (count: number): string[] => Array.from({ length: count }, (_, at) => String(at))

/** A client id whose publishes go to the shard at this place among `count` open ones. The holder's is the first. */
const idFor = (place: number, count: number, prefix = 'device'): string =>
  present(
    range(100)
      .map((suffix) => prefix + suffix)
      .find((id) => crc32(id) % count === place),
    'a client id',
  )

async function start(options: StartClusterOptions, credentials?: { accessKey: string; secretKey: string }) {
  const cluster = opened(await startMqttCluster({ brokers: 2, nodes: 1, flush: 'async', ...options }))
  const admin = opened(new Admin({ namesrv: cluster.namesrv, ...credentials }))
  const mqtt = opened(new Clients(addressesOf(cluster)))
  async function cli(...args: readonly string[]): Promise<string> {
    const { out, notes, error } = await commands(['cluster', ...args, '-n', cluster.namesrv], terminal())
    if (error !== undefined) throw new Error(error)
    return out + notes
  }
  /** Resolves when the holder knows the ends of the new shards, which a subscription waits for. */
  async function spread(...brokerNames: string[]): Promise<void> {
    await admin.call(A, 'spreadMqtt', { brokerNames })
    if (credentials === undefined) await (await mqtt.connect()).subscribe('unused')
  }
  const storedIn = async (broker: string): Promise<number> =>
    (await admin.topicStats('MQTT')).find(({ queue }) => queue.brokerName === broker)?.maxOffset ?? 0
  const remains = async (broker: string): Promise<string> => JSON.stringify((await admin.drainStatus(broker)).remains)
  return { cluster, admin, mqtt, cli, spread, storedIn, remains, upgrade: allowShards() }
}

/** Publishes `<name> 0` and so on, of which every fourth must go to the holder. */
async function publishMixed(client: RawMqttClient, name: string, count: number): Promise<void> {
  for (let at = 0; at < count; at++)
    await client.publish(`t/${at % 3}`, `${name} ${at}`, at % 8 === 3 ? 2 : 1, { retain: at % 8 === 7 })
}

/** Sends the messages at QoS 1 without waiting in between, and resolves with the reason codes. */
async function publishAll(
  client: RawMqttClient,
  messages: readonly (readonly [topic: string, payload: string])[],
): Promise<number[]> {
  for (const [topic, payload] of messages)
    client.send({ cmd: 'publish', topic, payload, qos: 1, messageId: client.packetId(), retain: false, dup: false })
  const codes: number[] = []
  while (codes.length < messages.length) codes.push((await client.next('puback')).reasonCode ?? 0)
  return codes
}

async function receive(client: RawMqttClient, count: number): Promise<string[]> {
  const payloads: string[] = []
  while (payloads.length < count) payloads.push(String((await client.receive()).payload))
  return payloads
}

const numbersOf = (payloads: readonly string[], name: string): string[] =>
  payloads.filter((text) => text.startsWith(`${name} `)).map((text) => text.slice(name.length + 1))

test('only a cluster that has used shards can add them, and it can leave them', async () => {
  const { cli, spread, upgrade } = await start({ brokers: 3 })
  upgrade()
  await expect(spread(B)).rejects.toThrow(/only a cluster that has used shards/)
  const upgradeAgain = allowShards()
  await spread(B)
  upgradeAgain()
  await spread(B, C)
  await cli('place', 'mqtt', '--no-spread')
  await expect.poll(() => cli('place', 'mqtt'), eventually).not.toMatch(/broker-[bc]/)
})

test('stores each message in one group, and keeps the order of each publisher for every kind of subscriber', async () => {
  const { cluster, admin, mqtt, cli, spread, storedIn } = await start({ brokers: 3 })
  const [live, offline, member, absent] = [
    await mqtt.connect(),
    await mqtt.connect({ clientId: 'offline', ...PERSISTENT }),
    await mqtt.connect(),
    await mqtt.connect({ clientId: 'absent', ...PERSISTENT }),
  ]
  for (const client of [live, offline]) await client.subscribe('t/+')
  await member.subscribe('$share/g/t/+')
  await absent.subscribe('$share/h/t/+')
  for (const client of [offline, absent]) await client.disconnect()
  expect(await cli('place', 'mqtt', '--spread', `${A},${B},${C}`)).toContain(`stored in ${A}, ${B}, ${C}\n`)
  await spread(B, C)
  expect(await cli('place')).toMatch(/mqtt +broker-a +held +broker-b, broker-c/)

  const names = [0, 1, 2].map((place) => idFor(place, 3))
  await Promise.all(names.map(async (clientId) => publishMixed(await mqtt.connect({ clientId }), clientId, 40)))
  await expect.poll(() => Promise.all([A, B, C].map(storedIn)), eventually).toEqual([60, 30, 30])
  const resumed = ['offline', 'absent'].map((clientId) => mqtt.connect({ clientId, ...PERSISTENT }))
  for (const client of [live, member, ...(await Promise.all(resumed))]) {
    const payloads = await receive(client, 120)
    for (const name of names) expect(numbersOf(payloads, name)).toEqual(range(40))
  }

  const consumed: string[] = []
  await opened(new PushConsumer({ namesrv: cluster.namesrv, group: 'backend', from: 'first' }))
    .subscribe('MQTT')
    .run((message) => void consumed.push(String(message.body)))
  await expect.poll(() => new Set(consumed).size, eventually).toBe(120)
  await expect(admin.deleteTopic('MQTT')).rejects.toThrow(/cannot be deleted/)
  expect(await storedIn(B)).toBe(30)
  await expect(cli('place', 'mqtt', '--spread', 'broker-x')).rejects.toThrow(/broker-x/)
})

test('keeps the rules of sessions for the messages of a shard', async () => {
  const { mqtt, spread } = await start({})
  await spread(B)
  const clientId = idFor(1, 2)
  const will = { topic: 't', payload: Buffer.from('gone'), qos: 1 } as const
  const device = await mqtt.connect({ clientId, will })
  await device.publish('t', 'before the subscription')
  const first = await mqtt.connect({ clientId: 'backend', ...PERSISTENT })
  await first.subscribe('t')
  await device.publish('t', 'unacknowledged')
  const { messageId, payload } = await first.next('publish')
  expect(String(payload)).toBe('unacknowledged')
  await first.disconnect()
  await device.publish('t', 'not kept', 0)
  await device.publish('t', 'last')
  // The takeover publishes the will, which the holder stores.
  const successor = await mqtt.connect({ clientId })
  await device.closed
  await successor.publish('t', 'back')
  await successor.publish('state', 'old', 1, { retain: true })
  await (await mqtt.connect({ clientId: idFor(0, 2) })).publish('state', 'new', 1, { retain: true })

  const second = await mqtt.connect({ clientId: 'backend', ...PERSISTENT })
  expect(await second.receive()).toMatchObject({ messageId, dup: true, payload })
  expect(await second.receiveUntil('back')).toEqual(['last', 'gone'])
  await second.disconnect()
  const third = await mqtt.connect({ clientId: 'backend', ...PERSISTENT })
  await third.subscribe('state')
  expect(await third.receiveUntil('new')).toEqual([])
})

test('drops a repeated idempotency key of clients in different shards', async () => {
  const { admin, mqtt, spread } = await start({})
  await admin.createTopic({ topic: 'MQTT', queues: 1, deduplicationWindowMs: 60_000 })
  await spread(B)
  const subscriber = await mqtt.connect()
  await subscriber.subscribe('t')
  const keyed = { properties: { userProperties: { IDEMPOTENCY_KEY: 'k' } } }
  for (const place of [1, 0]) await (await mqtt.connect({ clientId: idFor(place, 2) })).publish('t', 'once', 1, keyed)
  await (await mqtt.connect({ clientId: idFor(1, 2) })).publish('t', 'end')
  expect(await subscriber.receiveUntil('end')).toEqual(['once'])
})

test('checks the permissions of each publish in the shard', async () => {
  const password = 'the-secret'
  const initAuthenticationUser = JSON.stringify({ username: 'root', password })
  const properties = { authenticationEnabled: 'true', authorizationEnabled: 'true', initAuthenticationUser }
  const credentials = { accessKey: 'root', secretKey: password }
  const { cluster, mqtt, spread, storedIn } = await start({ properties }, credentials)
  const access = new Access(opened(new AdminConnection({ namesrv: cluster.namesrv, ...credentials })))
  await access.createUser('ann', { password })
  await access.setAcl('ann', [{ resource: 'Topic:MQTT/ann/*', actions: ['All'], sourceIps: [], decision: 'Allow' }])
  await spread(B)
  const ann = { username: 'ann', password: Buffer.from(password) }
  await (await mqtt.connect(ann)).subscribe('ann/t')
  const client = await mqtt.connect({ clientId: idFor(1, 2), ...ann })
  const codes = await publishAll(
    client,
    ['ann/t', 'bob/t', '$SYS/t', 'ann/u'].map((topic) => [topic, 'x']),
  )
  expect(codes).toEqual([0, 0x87, 0x87, 0])
  await expect.poll(() => storedIn(B), eventually).toBe(2)
})

test('drains a shard once its messages are received, and then drains the holder into that group', async () => {
  const { cluster, admin, mqtt, cli, spread, storedIn, remains } = await start({})
  await spread(B)
  const address = addressOf(cluster, cluster.leader(B))
  for (const [clientId, filter] of [
    ['waiting', 't/+'],
    ['unrelated', 'other'],
  ] as const) {
    const client = await mqtt.connect({ clientId, ...PERSISTENT })
    await client.subscribe(filter)
    await client.disconnect()
  }
  const live = await mqtt.connect({}, 5, address)
  await live.subscribe('t/+', { qos: 0 })
  const device = await mqtt.connect({ clientId: idFor(1, 2) }, 5, address)
  for (const text of range(10)) await device.publish('t/1', text)
  await expect.poll(() => storedIn(B), eventually).toBe(10)

  await admin.drainBrokerGroup(B)
  for (const text of range(20).slice(10)) await device.publish('t/1', text)
  await expect.poll(() => remains(B), eventually).toMatch(/MQTT shards.*the session .{2}waiting/)
  await expect(admin.removeBrokerGroup(B)).rejects.toThrow(/MQTT shards/)
  const waiting = await mqtt.connect({ clientId: 'waiting', ...PERSISTENT }, 5, address)
  for (const client of [live, waiting]) expect(await receive(client, 20)).toEqual(range(20))
  await expect.poll(() => remains(B), eventually).toBe('[]')

  await admin.undrainBrokerGroup(B)
  await spread(B)
  await device.publish('t/1', 'spread again')
  await cli('place', 'mqtt', '--to-broker', B)
  await expect.poll(() => spread(A).catch(String), eventually).toBeUndefined()
  const moved = await mqtt.connect({ clientId: idFor(1, 2, 'other') }, 5, address)
  await moved.publish('t/1', 'end')
  for (const client of [live, waiting]) expect(await client.receiveUntil('end')).toEqual(['spread again'])
  await expect.poll(() => storedIn(A), eventually).toBe(1)
  expect(await cli('place', 'mqtt', '--no-spread')).toContain(`stored in ${B}, ${A} (closing)`)
})

test('neither loses, repeats nor reorders a message when a shard loses its leader or its quorum', async () => {
  const { cluster, mqtt, spread } = await start({ nodes: 3, flush: 'sync' })
  await spread(B)
  const address = addressOf(cluster, cluster.leader(A))
  const connect = (clientId: string) => mqtt.connect({ clientId, ...PERSISTENT }, 5, address)
  const [subscriber, device, other] = [await connect('backend'), await connect(idFor(1, 2)), await connect(idFor(0, 2))]
  await subscriber.subscribe('t/+')
  const publishing = (async () => {
    for (let from = 0; from < 200; from += 5) {
      const texts = range(from + 5).slice(from)
      await publishAll(
        device,
        texts.map((text) => ['t/1', text]),
      )
    }
  })()
  const before = await receive(subscriber, 20)
  cluster.kill(present(cluster.leader(B), 'a leader'))
  await publishing
  expect([...before, ...(await receive(subscriber, 180))]).toEqual(range(200))

  const second = present(cluster.leader(B), 'a leader')
  cluster.kill(second)
  const pending = device.publish('t/1', 'waits')
  const newcomer = await connect('newcomer')
  await newcomer.subscribe('t/+')
  await other.publish('t/1', 'unaffected')
  for (const client of [subscriber, newcomer]) expect(await receive(client, 1)).toEqual(['unaffected'])
  await cluster.restart(second)
  expect(await pending).toBe(0)
  await device.publish('t/1', 'end')
  expect(await subscriber.receiveUntil('end')).toEqual(['waits'])
})
