/** The placement of MQTT and JMS state (docs/operations/scaling.md), with real clients on two broker groups. */
import { readFileSync } from 'node:fs'
import { connectAsync } from 'mqtt'
import { expect, test } from 'vitest'
import { register as clusterCommand } from '../../../../src/cli/commands/cluster/cluster.ts'
import { Admin, Producer, PushConsumer } from '../../../../src/client/index.ts'
import type { Cluster, StartClusterOptions } from '../../../../src/index.ts'
import { present } from '../../../../src/lib/assert.ts'
import { silentLog } from '../../../../src/lib/log.ts'
import { composite } from '../../../../src/gateway/amqp/codec.ts'
import { bodies, Client, portOf } from '../../../gateway/amqp/harness.ts'
import { body, RawClient } from '../../../gateway/amqp/raw-client.ts'
import { addressesOf, Clients, PERSISTENT } from '../../../gateway/mqtt/harness.ts'
import { opened } from '../../../support/open.ts'
import { PATIENT_SENDS } from '../../../support/tolerate-stalls.ts'
import { runWith, terminal } from '../../../support/terminal.ts'
import { until } from '../../../support/until.ts'
import type { ConnectOptions } from '../../../../testkit/mqtt-client.ts'
import { SeparateGroups } from '../../support/separate-groups.ts'
import { systemRandom } from '../../../../src/lib/prng.ts'
import { unusedPorts } from '../../../../src/local-cluster/free-ports.ts'
import { startCluster } from '../../../support/cluster.ts'

const A = 'broker-a'
const B = 'broker-b'
const POLL = { timeout: 60_000 }
const commands = runWith([clusterCommand])
const range = (count: number, from = 0): string[] => Array.from({ length: count }, (_, at) => String(from + at))

async function start(options: StartClusterOptions = {}) {
  /**
   * Called with the state that a source has just entered, or in which it has copied a page, before it takes its next
   * step.
   */
  const hooks: { onState?: (state: string) => void } = {}
  const log = {
    ...silentLog,
    debug(details: object, message: string) {
      if (message === 'copied a page of a placement' && 'state' in details) {
        hooks.onState?.(`${String(details.state)} page`)
      }
    },
    info(details: object, message: string) {
      if (message === 'the state of a placement changed' && 'state' in details) hooks.onState?.(String(details.state))
    },
  }
  const properties = { mqttNodeTimeoutMs: '60000', ...options.properties }
  const cluster = opened(
    await startCluster({ brokers: 2, nodes: 1, mqtt: true, amqp: true, flush: 'async', log, ...options, properties }),
  )
  const admin = opened(new Admin({ namesrv: cluster.namesrv }))
  async function cli(...args: readonly string[]): Promise<string> {
    const { out, notes, error } = await commands(['cluster', ...args, '-n', cluster.namesrv], terminal())
    if (error !== undefined) throw new Error(error)
    return out + notes
  }
  const stateAt = async (broker: string, name: string): Promise<unknown> =>
    Object(await admin.call(broker, 'listPlacements')).placements.find((one: { name: string }) => one.name === name)
      .state
  return { cluster, admin, cli, hooks, stateAt, mqtt: opened(new Clients(addressesOf(cluster))) }
}

/** The position of a node of `broker` that is not its leader, or else of its only node. */
function nodeOf(cluster: Cluster, broker: string): number {
  const own = cluster.nodes.filter((node) => node.broker === broker)
  return cluster.nodes.indexOf(present(own.find((node) => node !== cluster.leader(broker)) ?? own[0], 'a node'))
}

const mqttAt = (cluster: Cluster, broker: string): string => addressesOf(cluster)[nodeOf(cluster, broker)] ?? ''

test('moves MQTT state there and back with its sessions, QoS 2 state, retained messages, shares and wills', async () => {
  const { cluster, cli, mqtt, stateAt } = await start()
  expect(await cli('place')).toMatch(/mqtt +broker-a +held[^]*jms +broker-a +held/)
  const persistent = (clientId: string) => mqtt.connect({ clientId, ...PERSISTENT })
  const offline = await persistent('offline')
  const halfway = await persistent('halfway')
  const watcher = await persistent('watcher')
  const member = await persistent('member')
  await offline.subscribe('t')
  await offline.disconnect()
  await member.subscribe('$share/g/t')
  await member.disconnect()
  await watcher.subscribe('wills')
  const dying = await mqtt.connect({ will: { topic: 'wills', payload: Buffer.from('gone'), qos: 1 } })
  const packet = { cmd: 'publish', topic: 't', payload: 'once', qos: 2, messageId: 9, retain: false } as const
  await halfway.send({ ...packet, dup: false }).next('pubrec')
  // Larger than a part of a page, and in the opposite order of their topics.
  await watcher.publish('state/z', Buffer.alloc(2_000_000, 'z'), 1, { retain: true })
  await watcher.publish('state/a', 'a', 1, { retain: true })

  for (const [to, from] of [
    [B, A],
    [A, B],
    [B, A],
  ] as const) {
    expect(await cli('place', 'mqtt', '--to-broker', to)).toContain(`${to} holds the MQTT state\n`)
    await watcher.publish('t', to, 2)
    await expect.poll(() => stateAt(from, 'mqtt'), POLL).toBe('vacant')
  }

  // The group that held the state, and defines the metadata, is no longer needed.
  const address = mqttAt(cluster, B)
  await halfway.disconnect()
  const again = await mqtt.connect({ clientId: 'halfway', ...PERSISTENT }, 5, address)
  await again.send({ ...packet, dup: true }).next('pubrec')
  await again.send({ cmd: 'pubrel', messageId: 9 }).next('pubcomp')
  dying.socket.destroy()
  expect(String((await watcher.receive()).payload)).toBe('gone')
  cluster.kill(present(cluster.leader(A), 'a leader'))
  await cluster.stop(present(cluster.leader(B), 'a leader'))
  await cluster.restart(present(cluster.nodes[nodeOf(cluster, B)], 'a node'))
  const reader = await mqtt.connect({}, 5, address)
  await reader.publish('t', 'end')
  for (const clientId of ['offline', 'member']) {
    expect(await (await mqtt.connect({ clientId, ...PERSISTENT }, 5, address)).receiveUntil('end')).toEqual([
      'once',
      B,
      A,
      B,
    ])
  }
  await reader.subscribe('state/+', { qos: 1 })
  expect([(await reader.receive()).payload.length, String((await reader.receive()).payload)]).toEqual([2_000_000, 'a'])
})

test('keeps MQTT.js clients connected, and QoS 2 exactly once, while leaders die at each step of a move', async () => {
  const { cluster, cli, hooks, stateAt } = await start({ nodes: 3, flush: 'sync' })
  const connect = async (broker: string) => {
    const client = await connectAsync(`mqtt://${mqttAt(cluster, broker)}`, {
      protocolVersion: 5,
      clean: false,
      properties: { sessionExpiryInterval: 600 },
      clientId: broker,
      reconnectPeriod: 100,
    })
    opened({ close: () => client.endAsync(true) })
    return client
  }
  const subscriber = await connect(A)
  const publisher = await connect(B)
  const received: string[] = []
  const retained: string[] = []
  subscriber.on('message', (topic, payload) => (topic === 't' ? received.push(String(payload)) : retained.push(topic)))
  // Each fills a page, so that leaders die during the copy of the rows, and of the messages before them.
  const states = range(20).map((name) => `state/${name}`)
  for (const topic of states) await publisher.publishAsync(topic, Buffer.alloc(200_000), { qos: 1, retain: true })
  await subscriber.subscribeAsync('t', { qos: 2 })
  const load = { isRunning: true, count: 0 }
  const published = (async () => {
    while (load.isRunning) await publisher.publishAsync('t', String(load.count++), { qos: 2 })
  })()

  for (const [to, from, step, victim] of [
    [B, A, 'sealed page', A],
    [A, B, 'sealed page', A],
    [B, A, 'released', A],
  ] as const) {
    const { count } = load
    await until('messages flow', () => load.count > count + 20, 60_000)
    let killed: Cluster['nodes'][number] | undefined
    let pages = 0
    hooks.onState = (state) => {
      if (state !== step || killed !== undefined || (step === 'sealed page' && ++pages < (to === B ? 20 : 4))) return
      killed = present(cluster.leader(victim), 'a leader')
      cluster.kill(killed)
    }
    await cli('place', 'mqtt', '--to-broker', to, '--no-wait')
    await expect.poll(() => stateAt(from, 'mqtt').catch(String), POLL).toBe('vacant')
    await cluster.restart(present(killed, 'a leader was killed'))
    await cluster.ready()
  }
  load.isRunning = false
  await published
  await expect.poll(() => received, POLL).toEqual(range(load.count))
  await subscriber.subscribeAsync('state/+', { qos: 1 })
  await expect.poll(() => retained, POLL).toEqual(states)
})

test('gives up a move whose target is down, and resumes it when the target is back', async () => {
  const { cluster, cli, hooks, mqtt, stateAt } = await start()
  const client = await mqtt.connect({}, 5, mqttAt(cluster, A))
  await client.subscribe('t')
  const target = present(cluster.leader(B), 'a leader')
  const sealed = new Promise<void>((resolve) => {
    hooks.onState = (state) => state === 'sealed' && target.status !== undefined && resolve(cluster.kill(target))
  })
  await cli('place', 'mqtt', '--to-broker', B, '--no-wait')
  await sealed
  hooks.onState = () => {}
  expect(await client.publish('t', 'during')).toBe(0)
  await expect.poll(() => cli('place', 'mqtt'), POLL).toMatch(/broker-a +copying +broker-b +.*broker-b/)
  await cluster.restart(target)
  await expect.poll(() => stateAt(A, 'mqtt'), POLL).toBe('vacant')
  await client.publish('t', 'end')
  expect(await client.receiveUntil('end')).toEqual(['during'])
  await expect(cli('place', 'mqtt', '--to-broker', 'broker-x')).rejects.toThrow(/broker-x/)
})

test('takes the RocketMQ producers and consumers of the topic MQTT along', async () => {
  const { cluster, admin, cli, mqtt, stateAt } = await start()
  const { namesrv } = cluster
  const device = await mqtt.connect()
  await device.subscribe('down')
  const received: string[] = []
  const consume = async () => {
    const consumer = new PushConsumer({ namesrv, group: 'backend', from: 'first' })
    await opened(consumer)
      .subscribe('MQTT', 'up')
      .run((message) => void received.push(String(message.body)))
    return consumer
  }
  await device.publish('up', 'before')
  await until('the topic has a route', () => admin.route('MQTT'))
  const first = await consume()
  await until('a message arrives', () => received.length > 0, 60_000)
  await first.close()
  const producer = opened(new Producer({ namesrv, group: 'backend', ...PATIENT_SENDS }))
  await producer.start()
  await producer.send({ topic: 'MQTT', tag: 'down', body: 'first' })
  await device.publish('up', 'unread')
  await producer.send({ topic: 'MQTT', tag: 'down', body: 'end', delayMs: 2_000 })

  await cli('place', 'mqtt', '--to-broker', B)
  await expect.poll(() => stateAt(A, 'mqtt'), POLL).toBe('vacant')
  expect(await device.receiveUntil('end')).toEqual(['first'])
  await producer.send({ topic: 'MQTT', tag: 'down', body: 'stale route' })
  expect(String((await device.receive()).payload)).toBe('stale route')
  await consume()
  await expect.poll(() => received, POLL).toEqual(['before', 'unread'])
})

const sole = (container_id: string) => ({ container_id, desired_capabilities: ['sole-connection-for-container'] })

test('moves JMS client ids and live temporary queues there and back', async () => {
  const { cluster, cli, stateAt, admin } = await start()
  const owner = new Client(cluster, 0, sole('app'))
  const peer = new Client(cluster, 1)
  const inbox = await owner.receiver({ address: '', dynamic: true, capabilities: ['temporary-queue'] })
  const { address } = inbox.receiver.source
  const sender = await peer.sender(address)
  await peer.transfer(sender, { body: 'held' })
  const held = await inbox.one()
  await peer.send('orders', 'old')

  let sent = 0
  for (const [to, from] of [
    [B, A],
    [A, B],
    [B, A],
  ] as const) {
    const move = { isDone: false }
    const moved = cli('place', 'jms', '--to-broker', to).finally(() => {
      move.isDone = true
    })
    const first = sent
    for (let round = 0; !move.isDone && round < 300; round++) {
      const outcomes = await Promise.all(range(3).map(() => peer.transfer(sender, { body: String(sent++) })))
      expect(outcomes).toEqual(['accepted', 'accepted', 'accepted'])
    }
    await moved
    const received = await inbox.take(sent - first)
    expect(bodies(received)).toEqual(range(sent - first, first))
    for (const { delivery } of received) delivery.accept()
    await owner.sender('roundTrip')
    await expect.poll(() => stateAt(from, 'jms'), POLL).toBe('vacant')
  }
  expect(await new Client(cluster, 0, sole('app')).closed).toBe('amqp:invalid-field')
  held.delivery.release()
  await owner.sender('roundTrip')
  expect(await inbox.drain()).toEqual(['held'])

  // A transaction that spans the queue in the old holder and those in the new one.
  const raw = opened(new RawClient(portOf(cluster)))
  const coordinator = await raw.attach(false, composite('coordinator'))
  const replies = await raw.attach(false, composite('target', address))
  const invoices = await raw.attach(false, composite('target', 'invoices'))
  const transaction = await raw.declare(coordinator)
  await raw.attach(true, composite('source', 'orders'))
  expect(await raw.acceptNext(transaction)).toBe('old')
  for (const handle of [replies, invoices]) await raw.transfer(handle, body('done'), transaction)
  expect(await raw.commit(coordinator, transaction)).toBe('accepted')
  expect(bodies(await (await peer.receiver('invoices')).take(1))).toEqual(['done'])
  await expect.poll(() => inbox.drain(), POLL).toEqual(['done'])
  await expect.poll(async () => [...((await admin.route('invoices'))?.brokers.keys() ?? [])], POLL).toEqual([B])

  await owner.close()
  await expect(peer.sender(address)).rejects.toThrow('amqp:not-found')
  await new Client(cluster, 1, sole('app')).sender('roundTrip')
})

const durable = { address: 'topic://news', durable: 2 }

test('a drain moves both placements, and JMS applications continue in the remaining group', async () => {
  const { cluster, cli, mqtt, admin } = await start()
  const device = await mqtt.connect({}, 5, mqttAt(cluster, B))
  await device.subscribe('t')
  const producer = new Client(cluster, 1)
  const consumer = new Client(cluster, 1)
  const subscriber = new Client(cluster, 1, sole('reader'))
  await subscriber.receiver(durable, { name: 'sub' })
  await subscriber.close()
  const orders = await producer.sender('orders')
  const inbox = await consumer.receiver('orders')
  const drain = { isDone: false }
  expect((await admin.drainStatus(A)).remains.map(({ kind }) => kind)).toEqual(
    expect.arrayContaining(['placements', 'durable subscriptions']),
  )
  let sent = 0
  await producer.transfer(orders, { body: String(sent++) })
  const drained = cli('drain', A, '--create-topics', '--yes').finally(() => {
    drain.isDone = true
  })
  const send = async (): Promise<void> => {
    const outcomes = await Promise.all(range(5).map(() => producer.transfer(orders, { body: String(sent++) })))
    expect(new Set(outcomes)).toEqual(new Set(['accepted']))
  }
  for (let round = 0; !drain.isDone && round < 300; round++) await send()
  await drained
  await send()
  await producer.send('topic://news', 'kept')
  const received = await inbox.take(sent)
  expect(bodies(received)).toEqual(range(sent))
  for (const { delivery } of received) delivery.accept()
  await expect.poll(async () => (await admin.drainStatus(A)).remains, POLL).toEqual([])
  await cli('remove', A, '--yes')
  await cluster.stop(present(cluster.nodes[0], 'a node'))

  expect(await cli('place')).toMatch(/mqtt +broker-b +held[^]*jms +broker-b +held/)
  await device.publish('t', 'end')
  await device.receiveUntil('end')
  await producer.transfer(orders, { body: 'after' })
  expect(bodies(await inbox.take(1))).toEqual(['after'])
  expect(
    bodies(await (await new Client(cluster, 1, sole('reader')).receiver(durable, { name: 'sub' })).take(1)),
  ).toEqual(['kept'])
  await consumer.close()
})

test('starts with empty state in another group once a lost holder is removed by force', async () => {
  const { cluster, cli, mqtt } = await start()
  await (await mqtt.connect({}, 5, mqttAt(cluster, A))).publish('t', 'lost', 1, { retain: true })
  await cli('place', 'mqtt', '--to-broker', B)
  cluster.kill(present(cluster.leader(B), 'a leader'))
  await cli('remove', B, '--force', '--yes')
  const client = await mqtt.connect({}, 5, mqttAt(cluster, A))
  await client.subscribe('t')
  await client.publish('t', 'end')
  expect(await client.receiveUntil('end')).toEqual([])
})

/** Starts a secured group with both gateways. */
async function startSecured(groups: SeparateGroups, name: string) {
  const [mqttPort = 0, amqpPort = 0] = await unusedPorts(2, systemRandom)
  const ports = { mqttPort: String(mqttPort), amqpPort: String(amqpPort) }
  await groups.start(name, { enableMqtt: 'true', enableAmqp: 'true', mqttNodeTimeoutMs: '60000', ...ports })
  const clients = opened(new Clients([`127.0.0.1:${mqttPort}`]))
  return {
    mqtt: (options: ConnectOptions = {}) =>
      clients.connect({ username: 'root', password: Buffer.from('secret'), ...options }),
    amqp: (options = {}) =>
      new Client({ amqp: `127.0.0.1:${amqpPort}` }, 0, { username: 'root', password: 'secret', ...options }),
  }
}

test('keeps the state where it is when a group starts whose name sorts first, until the documented commands move it', async () => {
  const groups = await SeparateGroups.start()
  const founder = await startSecured(groups, 'broker-c')
  const owner = founder.amqp(sole('app'))
  const inbox = await owner.receiver({ address: '', dynamic: true, capabilities: ['temporary-queue'] })
  const device = await founder.mqtt({ clientId: 'device', ...PERSISTENT })
  await device.subscribe('t')
  await device.publish('state', 'kept', 1, { retain: true })

  const added = await startSecured(groups, B)
  async function check(text: string): Promise<void> {
    await added.amqp().send(inbox.receiver.source.address, text)
    expect(bodies(await inbox.take(1))).toEqual([text])
    expect(await added.amqp(sole('app')).closed).toBe('amqp:invalid-field')
    await (await added.mqtt()).publish('t', text)
    expect(String((await device.receive()).payload)).toBe(text)
  }
  await check('before')
  const lease = {
    lease: 'x'.repeat(16),
    clientId: 'app',
    replaces: false,
    durationMs: 1_000,
    waitedMs: 0,
    atHolder: true,
  }
  const connect = { gateway: 'stale', token: 1, clientId: 'device', isClean: true, expirySeconds: 0 }
  async function expectRefusals(broker: string): Promise<void> {
    for (const call of [
      () => groups.call(broker, 'openLease', lease),
      () => groups.call(broker, 'mqttConnect', connect),
    ]) {
      await expect(call()).rejects.toMatchObject({ code: 'BROKER_NOT_HOLDER' })
    }
  }
  await expectRefusals(B)

  const page = readFileSync(new URL('../../../../docs/operations/scaling.md', import.meta.url), 'utf8')
  const lines = [...page.matchAll(/^raftmq (cluster place(?!.*spread).*)$/gm)].map(([, line = '']) => line)
  expect(lines).toHaveLength(3)
  for (const line of lines) expect(await groups.run(line)).toMatchObject({ error: undefined })
  await check('after')
  await expectRefusals('broker-c')
  await groups.converged(B, 'broker-c')
  const usage = JSON.stringify(await groups.call(B, 'listRows', { budget: 'mqttRetained' }))
  expect(usage).toContain('root')

  await groups.call(B, 'createUser', { username: 'tenant', password: 'secret' })
  await expect(groups.call(B, 'place', { name: 'mqtt', brokerName: 'broker-c' }, 'tenant')).rejects.toMatchObject({
    code: 'BROKER_NO_PERMISSION',
  })
})
