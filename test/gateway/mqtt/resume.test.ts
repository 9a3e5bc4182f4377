/** A subscriber that is behind reads its own messages, and not those of the whole fleet. */
import { afterAll, afterEach, beforeAll, expect, test, vi } from 'vitest'
import { MqttQueue } from '../../../src/broker/extensions/mqtt/queue.ts'
import { recordsIn } from '../../../src/broker/extensions/mqtt/records.ts'
import { Producer } from '../../../src/client/index.ts'
import type { Cluster } from '../../../src/index.ts'
import { recordQueueOffset } from '../../../src/message/record.ts'
import type { RawMqttClient } from '../../../testkit/mqtt-client.ts'
import { addressesOf, addressOf, Clients, eventually, PERSISTENT, startMqttCluster } from './harness.ts'

let cluster: Cluster
let clients: Clients
beforeAll(async () => {
  cluster = await startMqttCluster()
  clients = new Clients(addressesOf(cluster))
})
afterEach(() => {
  vi.restoreAllMocks()
  clients.close()
})
afterAll(() => cluster.close())

async function leave(clientId: string, filters: readonly string[]): Promise<void> {
  const client = await clients.connect({ clientId, ...PERSISTENT })
  const subscriptions = filters.map((topic) => ({ topic, qos: 1 as const }))
  await client.send({ cmd: 'subscribe', messageId: 1, subscriptions }).next('suback')
  await client.disconnect()
}

async function flood(client: RawMqttClient, count: number, topicOf: (at: number) => string): Promise<void> {
  for (let at = 0; at < count; at++) {
    client.send({ cmd: 'publish', topic: topicOf(at), payload: 'noise', qos: 0, retain: false, dup: false })
  }
  await client.publish('flushed', 'x')
}

/** The real method, for a spy to call. */
// oxlint-disable-next-line typescript/unbound-method -- it is called with `apply`
const { readMatching } = MqttQueue.prototype

test('reads only the matching messages for any kind of filter, after a failover', async () => {
  const sessions = {
    exact: ['devices/42/cmd'],
    prefix: ['devices/42/cmd/#'],
    levels: ['+/42/cmd'],
    overlapping: ['devices/42/cmd', '+/42/cmd/#', '+/+', 'other/#'],
    shared: ['$share/g/+/42/cmd'],
    many: Array.from({ length: 300 }, (_, at) => `devices/${at === 7 ? 42 : `x${at}`}/cmd`),
  }
  for (const [clientId, filters] of Object.entries(sessions)) await leave(clientId, filters)
  const publisher = await clients.connect()
  for (const payload of ['1', '2']) {
    // Each level of the commands is common in the noise.
    await flood(publisher, 2_000, (at) => (at % 2 === 0 ? 'devices/42/state' : `devices/n${at}/cmd`))
    await publisher.publish('devices/42/cmd', payload)
  }
  const producer = new Producer({ namesrv: cluster.namesrv })
  await producer.start()
  await producer.send({ topic: 'MQTT', body: 'end', properties: { MQTT_TOPIC: 'devices/42/cmd' } })
  await producer.close()
  const leader = cluster.leader()
  if (leader !== undefined) cluster.kill(leader)
  await cluster.ready()
  clients.close()
  clients = new Clients(cluster.nodes.filter((node) => node !== leader).map((node) => addressOf(cluster, node)))

  // A slow machine interrupts a replay, and reads the rest of the page again.
  const read = new Set<number>()
  vi.spyOn(MqttQueue.prototype, 'readMatching').mockImplementation(async function (this: MqttQueue, ...args) {
    const page = await readMatching.apply(this, args)
    for (const record of recordsIn(page.slices)) read.add(recordQueueOffset(record, 0))
    return page
  })
  for (const clientId of Object.keys(sessions)) {
    read.clear()
    const client = await vi.waitFor(() => clients.connect({ clientId, ...PERSISTENT }), eventually)
    expect([clientId, await client.receiveUntil('end'), read.size]).toEqual([clientId, ['1', '2'], 3])
  }
})

/** Holds the result of each read for `filter` until `between` has run. */
function interleave(filter: string, between: () => Promise<unknown>) {
  const reads = { count: 0 }
  vi.spyOn(MqttQueue.prototype, 'readMatching').mockImplementation(async function (this: MqttQueue, ...args) {
    const page = await readMatching.apply(this, args)
    if (args[1].includes(filter) && ++reads.count < 20) await between()
    return page
  })
  return reads
}

test('stops reading on its own although other messages keep arriving', async () => {
  await leave('late', ['late'])
  const address = addressOf(cluster, cluster.leader())
  const other = await clients.connect({}, 5, address)
  await other.subscribe('other')
  await other.publish('late', '1')
  const reads = interleave('late', () => other.publish('other', 'x').then(() => other.receive()))
  const client = await clients.connect({ clientId: 'late', ...PERSISTENT }, 5, address)
  await client.receive()
  await other.publish('late', 'end')
  expect(await client.receiveUntil('end')).toEqual([])
  expect(reads.count).toBeLessThan(3)
})

test('loses no message that arrives, and none of a subscription that is added, during a read', async () => {
  await leave('busy', ['first'])
  const address = addressOf(cluster, cluster.leader())
  const other = await clients.connect({}, 5, address)
  await other.subscribe('marker')
  await flood(other, 100, () => 'noise')
  const pass = () => other.publish('marker', 'x').then(() => other.receive())
  await pass()
  const steps: (() => Promise<unknown>)[] = [() => other.publish('first', '1'), () => other.publish('first', '2')]
  const connecting = Promise.resolve().then(() => clients.connect({ clientId: 'busy', ...PERSISTENT }, 5, address))
  const subscribed = Promise.withResolvers<void>()
  let isFirst = true
  vi.spyOn(MqttQueue.prototype, 'readMatching').mockImplementation(async function (this: MqttQueue, ...args) {
    if (isFirst) {
      isFirst = false
      await (await connecting).subscribe('second')
      subscribed.resolve()
      await other.publish('second', '0')
    }
    const page = await readMatching.apply(this, args)
    await steps.shift()?.()
    // The shared reader has now passed that message.
    await pass()
    return page
  })
  await subscribed.promise
  expect(await (await connecting).receiveUntil('2')).toEqual(['0', '1'])
})
