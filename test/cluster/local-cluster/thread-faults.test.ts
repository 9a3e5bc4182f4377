/** The faults and the recording of a local cluster reach the connections on its I/O threads. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from 'node:tls'
import { expect, onTestFinished, test } from 'vitest'
import { present } from '../../../src/lib/assert.ts'
import { RemotingClient } from '../../../src/remoting/client.ts'
import { RequestCode } from '../../../src/remoting/codes.ts'
import { systemClock } from '../../../src/lib/clock.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { GrpcClient, message } from '../../../testkit/grpc-client.ts'
import { startCluster } from '../../support/cluster.ts'
import { opened } from '../../support/open.ts'
import { TOLERATE_STALLS } from '../../support/tolerate-stalls.ts'
import { until, untilPasses } from '../../support/until.ts'
import { recordedGroup } from '../../tools/traffic/recorded-group.ts'

const THREADS = { ...TOLERATE_STALLS, ioThreads: '2' }
const topic = 'orders'

/** Only a silence can show that nothing comes. */
const isSilent = (work: Promise<unknown>): Promise<boolean> => Promise.race([work.then(() => false), sleep(400, true)])

function requester(address: string): () => Promise<unknown> {
  const client = opened(new RemotingClient({ clock: systemClock, log: silentLog }))
  return () => client.invoke(address, { code: RequestCode.GET_BROKER_CONFIG }, 60_000)
}

/** A thread answers a TLS handshake without its main thread. */
function handshake(address: string): Promise<unknown> {
  const socket = connect({ host: '127.0.0.1', port: Number(address.split(':')[1]), rejectUnauthorized: false })
  onTestFinished(() => void socket.destroy())
  return new Promise((resolve) => socket.on('error', () => {}).once('secureConnect', resolve))
}

async function processNode(grpc = false) {
  const group = await recordedGroup({ grpc, properties: () => Object.entries(THREADS) })
  const node = present(group.cluster.nodes[0], 'a node')
  await group.admin.createTopic({ topic, queues: 1 })
  return { group, node, address: `127.0.0.1:${node.ports.client}` }
}

test('a paused node of startCluster answers neither requests nor handshakes, until it is resumed', async () => {
  const cluster = opened(await startCluster({ nodes: 1, properties: THREADS }))
  const node = present(cluster.nodes[0], 'a node')
  const request = requester(node.address)
  await Promise.all([request(), handshake(node.address), handshake(node.address)])
  cluster.pause(node)
  const answers = [request(), handshake(node.address), handshake(node.address)]
  expect(await isSilent(Promise.race(answers))).toBe(true)
  cluster.resume(node)
  await Promise.all(answers)
})

test('a node that reaches only its peers answers neither old nor new clients, until it is healed', async () => {
  const { node, address } = await processNode()
  const request = requester(address)
  await request()
  await node.setFaults({ network: { reachesOnlyPeers: true } })
  const answers = [request(), requester(address)()]
  expect(await isSilent(Promise.race(answers))).toBe(true)
  await node.setFaults({})
  await Promise.all(answers)
})

test('a frozen node has written exactly the responses that it has recorded', async () => {
  const { group, node, address } = await processNode()
  await Promise.all([handshake(address), handshake(address)])
  const producer = await group.producer({ batch: false, retries: 0 })
  let acknowledged = 0
  const senders = Array.from({ length: 64 }, async () => {
    for (; ; acknowledged++) await producer.send({ topic, body: 'x' })
  })
  const ended = Promise.allSettled(senders)
  await until('sends', () => acknowledged > 500)
  await node.setFaults({ isFrozen: true })
  expect(await isSilent(handshake(address))).toBe(true)
  await node.kill()
  await producer.close().catch(() => undefined)
  await ended
  node.start()
  await group.cluster.waitUntilServing()
  expect((await group.analyze()).total).toMatchObject({ acknowledged, lost: 0 })
})

test('gRPC clients of every thread lose responses and acknowledgements, which are counted and recorded', async () => {
  const { group, node, address } = await processNode(true)
  const connectGrpc = (): GrpcClient => opened(new GrpcClient(`127.0.0.1:${node.ports.grpc}`))
  const clients = [connectGrpc(), connectGrpc(), connectGrpc(), connectGrpc()]
  const consumer = connectGrpc()
  await group.admin.createGroup('readers')
  for (const client of clients) {
    await untilPasses(async () => expect((await client.asProducer(topic).first).code).toBe('OK'))
  }
  await consumer.receive(topic, 'readers', { longPollingTimeout: { seconds: 0 } })
  const messages = clients.map((_, at) => message(topic, `${at}`))
  const sendAll = (): Promise<boolean[]> =>
    Promise.all(clients.map(async (client, at) => (await client.send(messages[at] ?? {})).code === 'OK'))
  await group.round('lose-send-response', async () => {
    expect(await sendAll()).toEqual([false, false, false, false])
    expect(await sendAll()).toEqual([true, true, true, true])
  })
  await group.round('lose-ack', async () => {
    // Each message is stored twice, and each copy is delivered twice.
    for (let deliveries = 0; deliveries < 16;) {
      for (const one of (await consumer.receive(topic, 'readers')).messages) {
        expect((await consumer.settle('AckMessage', 'readers', one)).code).toBe('OK')
        deliveries++
      }
    }
  })
  const status = Object.fromEntries(await group.admin.runtimeInfo(address))
  expect(status).toMatchObject({ 'raftmq.lostSendResponses': '4', 'raftmq.lostAcks': '8' })
  expect((await group.analyze()).total).toMatchObject({ acknowledged: 4, lost: 0, storedTwice: 4, delivered: 16 })
})

test('a crash strikes once, and the node replaces the threads', async () => {
  const { group, node } = await processNode()
  const producer = await group.producer()
  const crashes = (): number => readFileSync(join(node.plan.dir, 'node.log'), 'utf8').split('injected fault').length - 1
  const { pid } = node
  await node.setFaults({ threads: { action: 'crash', count: 2 } })
  await until('the crashes', () => crashes() === 2)
  await untilPasses(() => producer.send({ topic, body: 'x' }))
  expect([crashes(), node.pid]).toEqual([2, pid])
})
