/** Stock clients, every transport, and hostile input. */
import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { connectAsync } from 'mqtt'
import mqttPacket, { type Packet } from 'mqtt-packet'
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { Cluster } from '../../../src/index.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { seededRandom } from '../../../src/lib/prng.ts'
import { RemotingClient } from '../../../src/remoting/client.ts'
import { RaftmqCode } from '../../../src/remoting/codes.ts'
import { systemClock } from '../../../src/lib/clock.ts'
import {
  addressesOf,
  Clients,
  hasMosquittoClients,
  MOSQUITTO,
  PYTHON,
  startMosquitto,
  startMqttCluster,
} from './harness.ts'

const run = promisify(execFile)
const unexpected: unknown[] = []
let cluster: Cluster
let clients: Clients
let address: string
let port: string

const warn = (fields: object, message: string): void =>
  void (message.includes('unexpectedly') && unexpected.push(fields))

beforeAll(async () => {
  cluster = await startMqttCluster({ nodes: 1, log: { ...silentLog, warn } })
  clients = new Clients(addressesOf(cluster))
  address = cluster.mqtt ?? ''
  port = address.split(':')[1] ?? ''
})
afterAll(async () => {
  clients.close()
  await cluster.close()
})

test.each([
  ['mqtt', 4],
  ['mqtts', 5],
  ['ws', 5],
  ['wss', 4],
] as const)('serves MQTT.js over %s', async (scheme, protocolVersion) => {
  const client = await connectAsync(`${scheme}://${address}/mqtt`, {
    protocolVersion,
    rejectUnauthorized: false,
    connectTimeout: 60_000,
  })
  try {
    await client.subscribeAsync(scheme, { qos: 2 })
    for (const payload of ['small', 'large'.repeat(100_000)]) {
      const received = new Promise<Buffer>((resolve) => client.once('message', (_topic, bytes) => resolve(bytes)))
      await client.publishAsync(scheme, payload, { qos: 2 })
      expect(String(await received) === payload).toBe(true)
    }
  } finally {
    await client.endAsync()
  }
})

test.skipIf(!hasMosquittoClients).each(['mqttv311', 'mqttv5'])(
  'serves mosquitto_pub and mosquitto_sub with %s',
  async (version) => {
    const common = ['-h', '127.0.0.1', '-p', port, '-V', version, '-t', `cli/${version}`, '-q', '2']
    const session = [...common, '-c', '-i', `cli-${version}`]
    await run('mosquitto_sub', [...session, '-E'])
    for (const payload of ['one', 'two']) await run('mosquitto_pub', [...common, '-m', payload])
    expect((await run('mosquitto_sub', [...session, '-C', '2'])).stdout).toBe('one\ntwo\n')
  },
)

test.skipIf(PYTHON === undefined)('serves Eclipse Paho', async () => {
  const { stdout } = await run(PYTHON ?? '', [fileURLToPath(new URL('paho-client.py', import.meta.url)), port])
  const expected = ['tcp 4', 'tcp 5', 'websockets 5'].flatMap((setup) =>
    [0, 1, 2].map((qos) => `${setup} q${qos} hello`),
  )
  expect(stdout.trim().split('\n')).toEqual(expected)
})

test.skipIf(MOSQUITTO === undefined).for(['', 'mqttv31', 'mqttv50'])(
  'serves a Mosquitto bridge without echoes (protocol "%s")',
  async (protocol, { onTestFinished }) => {
    const root = `bridge-${protocol}`
    const here = await clients.connect()
    await here.subscribe(`$SYS/broker/connection/+/state`, { rh: 2 })
    const version = protocol && `bridge_protocol_version ${protocol}\n`
    const mosquitto = await startMosquitto(`connection ${root}\naddress ${address}\ntopic ${root}/# both 1\n${version}`)
    onTestFinished(() => mosquitto.close())
    const state = await here.receive()
    expect(String(state.payload)).toBe('1')
    await here.subscribe(`${root}/#`)
    const there = await clients.connect({}, 5, mosquitto.address)
    await there.subscribe(`${root}/#`, { rap: true })
    await here.publish(`${root}/a`, 'inbound', 1, { retain: true })
    expect(await there.receive()).toMatchObject({ payload: Buffer.from('inbound'), retain: true })
    await there.publish(`${root}/b`, 'outbound')
    expect(await here.receiveUntil('outbound')).toEqual(['inbound'])
    await here.publish(`${root}/a`, 'end')
    expect(await there.receiveUntil('end')).toEqual(['outbound'])
    await mosquitto.close()
    expect(await here.receiveUntil('0')).toEqual(['end'])
  },
)

test('does not return its own retained messages to a bridge', async () => {
  const connect = mqttPacket.generate({ cmd: 'connect', protocolVersion: 4, clientId: 'bridge' })
  connect[8] = 0x84
  const bridge = clients.open(4)
  expect((await bridge.send(connect).next('connack')).returnCode).toBe(0)
  await bridge.publish('kept/own', 'own', 1, { retain: true })
  await (await clients.connect()).publish('kept/other', 'end', 1, { retain: true })
  await bridge.subscribe('kept/#')
  expect(await bridge.receiveUntil('end')).toEqual([])
})

test('refuses publishes and wills to $SYS, except for the state of the connection itself', async () => {
  const client = await clients.connect({ clientId: 'me' })
  const watcher = await clients.connect()
  await watcher.subscribe('$SYS/#', { rh: 2 })
  for (const topic of ['$SYS', '$SYS/broker/uptime', '$SYS/broker/connection/other/state']) {
    const codes = []
    for (const qos of [0, 1, 2] as const) codes.push(await client.publish(topic, 'forged', qos, { retain: true }))
    expect(codes).toEqual([0, 0x87, 0x87])
    const will = { topic, payload: Buffer.from('forged') }
    expect((await clients.open().connect({ clientId: 'me', will })).reasonCode).toBe(0x87)
    expect((await clients.open(4).connect({ will })).returnCode).toBe(5)
    await expect((await clients.connect({}, 4)).publish(topic, 'forged')).rejects.toThrow('closed')
  }
  expect(await client.publish('$SYSTEM', 'x')).toBe(0)
  await client.publish('$SYS/broker/connection/me/state', 'end')
  expect(await watcher.receiveUntil('end')).toEqual([])
})

test('lists its connections', async () => {
  await (await clients.connect({ clientId: 'listed' })).subscribe('a/+')
  const remoting = new RemotingClient({ clock: systemClock, log: silentLog })
  const request = { code: RaftmqCode.LIST_CONNECTIONS, header: { search: 'listed' } }
  const { body } = await remoting
    .invoke(cluster.nodes[0]?.address ?? '', request, 60_000)
    .finally(() => remoting.close())
  expect(JSON.parse(String(body))).toMatchObject({
    total: 1,
    connections: [{ protocol: 'MQTT 5', detail: 'clean session; 0 in flight; a/+' }],
  })
})

test('survives mutated packets without affecting another client', async () => {
  const honest = await clients.connect({ clientId: 'an honest client' })
  await honest.subscribe('an/honest/topic')
  const random = seededRandom(1)
  const userProperties = { a: 'b' }
  const message = { topic: 'f/x', payload: Buffer.from('hello'), qos: 2, retain: true } as const
  const properties = { userProperties, responseTopic: 'r', messageExpiryInterval: 5, correlationData: Buffer.of(1) }
  for (let round = 0; round < 25; round++) {
    const attackers = Array.from({ length: 20 }, (_, at) => {
      const protocolVersion = at % 2 === 0 ? 5 : 4
      const packets: Packet[] = [
        {
          cmd: 'connect',
          protocolVersion,
          clientId: `f${at % 15}`,
          clean: at % 3 === 0,
          will: { ...message, properties },
          username: 'u',
          properties: { sessionExpiryInterval: 1, receiveMaximum: 3 },
        },
        {
          cmd: 'subscribe',
          messageId: 1,
          subscriptions: [
            { topic: 'f/#', qos: 2 },
            { topic: '$share/g/f/+', qos: 1 },
          ],
          properties: { subscriptionIdentifier: 3 },
        },
        { cmd: 'publish', ...message, messageId: 2, dup: false, properties: { ...properties, topicAlias: 1 } },
        ...(['pubrel', 'pubrec', 'pubcomp', 'puback'] as const).map((cmd) => ({
          cmd,
          messageId: random.integer(1, 3),
        })),
        { cmd: 'unsubscribe', messageId: 3, unsubscriptions: ['f/#'] },
        { cmd: 'disconnect', reasonCode: 4, properties: { sessionExpiryInterval: 1 } },
      ]
      const upgrade =
        'GET / HTTP/1.1\r\nHost: a\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n'
      const bytes = Buffer.concat([
        Buffer.from(at === 0 ? upgrade : ''),
        ...packets.map((packet) => mqttPacket.generate(packet, { protocolVersion })),
      ])
      for (let edits = random.integer(0, 3); edits > 0; edits--) {
        bytes[random.integer(0, bytes.length - 1)] = random.integer(0, 255)
      }
      const { socket, closed } = clients.open()
      socket.removeAllListeners('data').resume()
      const cut = random.integer(0, bytes.length)
      socket.write(bytes.subarray(0, cut))
      socket.end(bytes.subarray(cut))
      return closed
    })
    await Promise.all(attackers)
    await honest.publish('an/honest/topic', `${round}`)
    expect(String((await honest.receive()).payload)).toBe(`${round}`)
  }
  expect(unexpected).toEqual([])
})
