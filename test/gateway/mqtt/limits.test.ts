/** Valid packets that make the server hold or write far more than the client has sent. */
import { once } from 'node:events'
import mqttPacket, { type Packet } from 'mqtt-packet'
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest'
import { WebSocket } from 'ws'
import type { Cluster } from '../../../src/index.ts'
import { addressesOf, Clients, eventually, PERSISTENT, startMqttCluster } from './harness.ts'

let cluster: Cluster
let clients: Clients
beforeAll(async () => {
  cluster = await startMqttCluster({ nodes: 1, properties: { mqttMaxBufferBytes: '1048576' } })
  clients = new Clients(addressesOf(cluster))
})
afterEach(() => clients.close())
afterAll(() => cluster.close())

const encode = (packet: Packet): Buffer => mqttPacket.generate(packet, { protocolVersion: 5 })
const message = { cmd: 'publish', payload: 'x', qos: 0, retain: false, dup: false } as const

test('handles all of a large WebSocket message, even if the connection closes after it', async () => {
  const watcher = await clients.connect()
  await watcher.subscribe('ws')
  const webSocket = new WebSocket(`ws://${addressesOf(cluster)[0]}`, 'mqtt').on('error', () => undefined)
  await once(webSocket, 'open')
  const payloads = Array.from({ length: 30 }, (_, at) => String(at).padEnd(10_000))
  const publishes = [...payloads, 'end'].map((payload) => encode({ ...message, topic: 'ws', payload }))
  webSocket.send(Buffer.concat([encode({ cmd: 'connect', protocolVersion: 5, clientId: 'ws' }), ...publishes]))
  webSocket.close()
  expect(await watcher.receiveUntil('end')).toEqual(payloads)
})

test('answers a WebSocket message that holds 50,000 packets', async () => {
  const webSocket = new WebSocket(`ws://${addressesOf(cluster)[0]}`, 'mqtt').on('error', () => undefined)
  await once(webSocket, 'open')
  let receivedBytes = 0
  webSocket.on('message', (data: Buffer) => {
    receivedBytes += data.length
  })
  const pings = Buffer.alloc(100_000, encode({ cmd: 'pingreq' }))
  webSocket.send(
    Buffer.concat([
      encode({ cmd: 'connect', protocolVersion: 5, clientId: 'pings' }),
      pings,
      encode({ cmd: 'disconnect' }),
    ]),
  )
  await once(webSocket, 'close')
  expect(receivedBytes).toBeGreaterThan(pings.length)
})

test('counts retained messages that wait for an acknowledgement against the buffer limit', async () => {
  const publisher = await clients.connect()
  await publisher.publish('r/small', 'x', 1, { retain: true })
  await publisher.publish('r/large', Buffer.alloc(400_000), 1, { retain: true })
  const stalled = await Promise.all([1, 2, 3].map(() => clients.connect({ properties: { receiveMaximum: 1 } })))
  for (const client of stalled) await client.subscribe('r/#')
  expect((await Promise.any(stalled.map((client) => client.next('disconnect')))).reasonCode).toBe(0x97)
})

test('counts topic aliases against the buffer limit', async () => {
  const client = await clients.connect()
  for (let topicAlias = 1; topicAlias <= 20; topicAlias++) {
    client.send({ ...message, topic: 'a'.repeat(60_000), properties: { topicAlias } })
  }
  expect((await client.next('disconnect')).reasonCode).toBe(0x97)
})

test('limits the size of the subscriptions of one session', async () => {
  const client = await clients.connect()
  const [first = '', second = ''] = ['a', 'b'].map((name) => name.padEnd(65_535, '/'))
  expect([await client.subscribe(first), await client.subscribe(second)]).toEqual([2, 0x97])
  await client.unsubscribe(first)
  expect([await client.subscribe(second), await client.subscribe('$share/g/'.padEnd(1_025, 'x'))]).toEqual([2, 0x97])
})

test('refuses a client id of more than 1,024 characters', async () => {
  const options = { clientId: 'x'.repeat(1_025), ...PERSISTENT }
  expect(await clients.open(5).connect(options)).toMatchObject({ reasonCode: 0x85 })
  expect(await clients.open(4).connect({ clientId: options.clientId })).toMatchObject({ returnCode: 2 })
})

test('serves a backlog to a share member with the longest client id', async () => {
  const options = { clientId: '\u0001'.repeat(1_024), ...PERSISTENT }
  const before = await clients.connect(options)
  await before.subscribe('$share/g/jobs', { qos: 0 })
  await before.disconnect()
  const publisher = await clients.connect()
  for (const payload of ['1', '2', 'end']) await publisher.publish('jobs', payload)
  expect(await (await clients.connect(options)).receiveUntil('end')).toEqual(['1', '2'])
})

test('counts unreleased QoS 2 packet ids against their owner’s budget', async ({ onTestFinished }) => {
  const small = await startMqttCluster({
    nodes: 1,
    properties: { maxStateBytes: '1048576', maxOwnerSharePercent: '6' },
  })
  onTestFinished(() => small.close())
  const [address] = addressesOf(small)
  const client = await clients.connect({}, 5, address)
  for (let count = 0; count < 1_024; count++) {
    client.send({ ...message, topic: 't', qos: 2, messageId: client.packetId() })
  }
  for (let count = 0; count < 1_024; count++) await client.next('pubrec')
  expect(await client.publish('t', 'x', 2)).toBe(0x97)
  await client.disconnect()
  await expect.poll(() => clients.connect({}, 5, address), eventually).toBeDefined()
})
