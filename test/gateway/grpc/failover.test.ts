import { Producer, SimpleConsumer } from 'rocketmq-client-nodejs'
import { expect, onTestFinished, test } from 'vitest'
import { present } from '../../../src/lib/assert.ts'
import { message } from '../../../testkit/grpc-client.ts'
import { opened } from '../../support/open.ts'
import { until } from '../../support/until.ts'
import { bodies, grpcCluster } from './harness.ts'

const quiet = { debug() {}, info() {}, warn() {}, error() {} }

test('the official SDK survives the loss of the leader, which is the only node it was configured with', async () => {
  const servers = opened(await grpcCluster({ nodes: 3 }))
  const topic = await servers.topic()
  const leader = present(servers.cluster.leader(), 'the group has a leader')
  const endpoints = servers.address(servers.cluster.nodes.indexOf(leader))
  // The longer timeout is only for slow machines.
  const common = { endpoints, namespace: '', logger: quiet, requestTimeout: 30_000 }
  const producer = new Producer({ ...common, topic })
  const subscriptions = new Map([[topic, '*']])
  const consumer = new SimpleConsumer({ ...common, consumerGroup: 'sdk', subscriptions, awaitDuration: 1_000 })
  await Promise.all([producer.startup(), consumer.startup()])
  onTestFinished(async () => void (await Promise.allSettled([producer.shutdown(), consumer.shutdown()])))
  const receive = () => until('a message arrives', async () => (await consumer.receive(1, 600_000).catch(() => []))[0])

  await producer.send({ topic, body: Buffer.from('before') })
  const before = await receive()
  servers.cluster.kill(leader)
  await producer.send({ topic, body: Buffer.from('after') })
  await consumer.ack(before)
  const after = await receive()
  await consumer.ack(after)
  expect([before, after].map(({ body }) => body.toString())).toEqual(['before', 'after'])
})

test('a follower holds polls and sends through an election, and a graceful stop ends calls in an orderly way', async () => {
  const servers = opened(await grpcCluster({ nodes: 3 }))
  const { cluster } = servers
  const topic = await servers.topic()
  const leader = present(cluster.leader(), 'the group has a leader')
  const [atLeader, atFollower] = [0, 1].map((step) => servers.connect((cluster.nodes.indexOf(leader) + step) % 3))
  if (atLeader === undefined || atFollower === undefined) throw new Error('no clients')
  const poll = atFollower.receive(topic, 'held')
  const interrupted = atLeader.receive(topic, 'interrupted')
  const { stream, first } = atLeader.asProducer(topic)
  await first
  const ended = new Promise((resolve) => stream.on('status', ({ code }) => resolve(code)))
  const stopping = cluster.stop(leader)
  expect((await interrupted).code).toBe('MESSAGE_NOT_FOUND')
  expect(await ended).toBe(14)
  expect((await atFollower.send(message(topic, 'x'))).code).toBe('OK')
  expect(bodies((await poll).messages)).toEqual(['x'])
  await stopping
})
