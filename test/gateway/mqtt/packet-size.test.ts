/** No packet exceeds the client's Maximum Packet Size (MQTT 5 §3.1.2.11.4). */
import mqttPacket from 'mqtt-packet'
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest'
import { FrameReader } from '../../../src/gateway/mqtt/codec.ts'
import type { Cluster } from '../../../src/index.ts'
import type { ConnectOptions, RawMqttClient } from '../../../testkit/mqtt-client.ts'
import { addressesOf, Clients, PERSISTENT, startMqttCluster } from './harness.ts'

let cluster: Cluster
let clients: Clients
const oversized: string[] = []
beforeAll(async () => {
  cluster = await startMqttCluster({ nodes: 1, properties: { mqttMaxSessionExpirySeconds: '1000' } })
  clients = new Clients(addressesOf(cluster))
})
afterEach(() => {
  clients.close()
  const found = oversized.splice(0)
  if (found.length > 0) throw new Error(`oversized packets: ${found.join(', ')}`)
})
afterAll(() => cluster.close())

function watched(maxBytes: number): RawMqttClient {
  const client = clients.open()
  const reader = new FrameReader()
  client.socket.on('data', (chunk: Buffer) => {
    for (const frame of reader.read(chunk, () => {})) {
      if (frame.length > maxBytes) oversized.push(`${frame.toString('hex', 0, 16)} exceeds ${maxBytes}`)
    }
  })
  return client
}

async function limited(maximumPacketSize: number, { properties, ...options }: ConnectOptions = {}) {
  const client = watched(maximumPacketSize)
  const connack = await client.connect({ properties: { maximumPacketSize, ...properties }, ...options })
  return { client, connack }
}

test('CONNACK omits what is optional, and refuses a client that cannot receive the rest', async () => {
  for (const limit of [5, 8, 10, 12, 13, 16]) {
    expect((await limited(limit, { clientId: `c${limit}` })).connack.reasonCode).toBe(0)
  }
  expect((await limited(13, { clientId: 'c' })).connack.properties).toMatchObject({ maximumPacketSize: 4_194_304 })
  expect((await limited(51)).connack.properties?.assignedClientIdentifier).toBeDefined()
  expect((await limited(50)).connack.reasonCode).toBe(0x95)
  const capped = { clientId: 'capped', properties: { sessionExpiryInterval: 2_000 } }
  expect((await limited(9, capped)).connack.reasonCode).toBe(0x95)
  expect((await limited(10, capped)).connack.properties).toEqual({ sessionExpiryInterval: 1_000 })
  await expect(limited(4, { clientId: 'c' })).rejects.toThrow('closed')
})

test('failures are reported without their reason string', async () => {
  const { client } = await limited(5, { clientId: 'taken' })
  expect([await client.publish('$SYS/x', 'x', 1), await client.publish('a', 'x', 2)]).toEqual([0x87, 0])
  await clients.connect({ clientId: 'taken' })
  expect((await client.next('disconnect')).reasonCode).toBe(0x8e)
  expect((await limited(5, { properties: { authenticationMethod: 'x' } })).connack.reasonCode).toBe(0x8c)
  const properties = { maximumPacketSize: 5 }
  const malformed = mqttPacket.generate({ cmd: 'connect', protocolVersion: 5, clientId: '\0', properties })
  expect((await watched(5).send(malformed).next('connack')).reasonCode).toBe(0x81)
})

test.each(['subscribe', 'unsubscribe'] as const)('%s has no effect if its response would not fit', async (cmd) => {
  const session = { clientId: cmd, ...PERSISTENT }
  const { client } = await limited(20, session)
  const filters = Array.from({ length: 16 }, (_, at) => `f/${at}`)
  const subscriptions = filters.map((topic) => ({ topic, qos: 1 as const }))
  await client.send({ cmd: 'subscribe', messageId: 1, subscriptions: subscriptions.slice(1) }).next('suback')
  client.send(
    cmd === 'subscribe' ? { cmd, messageId: 2, subscriptions } : { cmd, messageId: 2, unsubscriptions: filters },
  )
  expect((await client.next('disconnect')).reasonCode).toBe(0x95)
  const again = await clients.connect(session)
  expect([await again.unsubscribe('f/0'), await again.unsubscribe('f/1')]).toEqual([0x11, 0])
})

const LARGE = 'x'.repeat(100)

test('skips live, retained, shared and resent messages that are too large', async () => {
  const publisher = await clients.connect()
  const session = { clientId: 'shrinking', ...PERSISTENT }
  const before = await clients.connect(session)
  await before.subscribe('resent')
  for (const qos of [1, 2] as const) {
    await publisher.publish('resent', LARGE, qos)
    await before.next('publish')
  }
  await before.disconnect()
  await publisher.publish('retained', LARGE, 1, { retain: true })
  const { client } = await limited(50, session)
  await client.send({ cmd: 'pubcomp', messageId: (await client.next('pubrel')).messageId ?? 0 }).subscribe('retained')
  await client.subscribe('$share/g/shared')
  for (const topic of ['retained', 'shared']) {
    for (const payload of [LARGE, 'end']) await publisher.publish(topic, payload)
    expect(await client.receiveUntil('end')).toEqual([])
  }
})

test('a shared message that is too large for one member goes to another', async () => {
  const { client: small } = await limited(50, { clientId: 'small' })
  const large = await clients.connect()
  for (const member of [small, large]) await member.subscribe('$share/g/jobs', { qos: 1 })
  const payloads = Array.from({ length: 200 }, (_, at) => `${at} ${LARGE}`)
  const publisher = await clients.connect()
  for (const payload of payloads) {
    publisher.send({ cmd: 'publish', topic: 'jobs', payload, qos: 0, retain: false, dup: false })
  }
  const received = new Set<string>()
  while (received.size < payloads.length) received.add(String((await large.receive()).payload))
  expect(received).toEqual(new Set(payloads))
})
