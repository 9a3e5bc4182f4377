/** A leader that stops responding without closing its connections: frozen, partitioned or without quorum. */
import { describe, expect, test } from 'vitest'
import { PopConsumer } from '../../../src/client/consumer/pop-consumer.ts'
import { PushConsumer } from '../../../src/client/consumer/push-consumer.ts'
import { RequestCode, ResponseCode } from '../../../src/remoting/codes.ts'
import type { Call } from '../../../src/remoting/route.ts'
import { nodeSockets, type Sockets } from '../../../src/net/sockets.ts'
import type { FakeCluster, FakeNode } from '../../support/fake-broker.ts'
import { opened } from '../../support/open.ts'
import { clusterWithTopic, isSend, producerOf } from '../../support/sending.ts'
import { until } from '../../support/until.ts'

/** A timeout that no test reaches. */
const LONG_MS = 60_000

interface Pair {
  readonly fake: FakeCluster
  /** The initial leader. */
  readonly first: FakeNode
  readonly second: FakeNode
}

async function pairWithTopic(): Promise<Pair> {
  const fake = await clusterWithTopic({ nodes: 2 })
  const [first, second] = fake.nodes
  if (first === undefined || second === undefined) throw new Error('expected two nodes')
  return { fake, first, second }
}

/** Makes the second node the leader and has it notify its consumers. */
function electSecond({ fake, second }: Pair): void {
  fake.leader = second
  for (const connection of fake.connections()) {
    if (connection.localAddress !== second.address) continue
    connection.invokeOneway({ code: RequestCode.NOTIFY_CONSUMER_IDS_CHANGED, header: { consumerGroup: 'G' } })
  }
}

describe('a producer fails over', () => {
  test('from a leader whose connection attempt hangs', async () => {
    const { fake, first, second } = await pairWithTopic()
    let isDialled = false
    const connect: Sockets['connect'] = (endpoint, connected) => {
      if (first.address !== `${endpoint.host}:${endpoint.port}`) return nodeSockets.connect(endpoint, connected)
      isDialled = true
      return nodeSockets.connect(endpoint, () => undefined)
    }
    const patient = { connectTimeoutMs: LONG_MS, attemptTimeoutMs: LONG_MS, sendTimeoutMs: LONG_MS }
    const producer = await producerOf(fake, { ...patient, sockets: { ...nodeSockets, connect } })
    const sending = producer.send({ topic: 'T', body: 'x' })
    await until('the first node is dialled', () => isDialled)
    fake.leader = second
    expect(await sending).toMatchObject({ mayBeDuplicate: false })
  })

  test('from an unresponsive leader', async () => {
    const { fake, first, second } = await pairWithTopic()
    const producer = await producerOf(fake, { attemptTimeoutMs: LONG_MS, sendTimeoutMs: LONG_MS })
    await producer.send({ topic: 'T', body: 'before' })
    fake.fault = (call, node) => (node === first && isSend(call.code) ? 'silence' : undefined)
    const sending = producer.send({ topic: 'T', body: 'in flight' })
    await until('the send is in flight', () => fake.requests.filter(isSend).length >= 2)
    fake.leader = second
    expect(await sending).toMatchObject({ mayBeDuplicate: true })
  })

  test('from a leader that rejects new sends and stalls earlier ones', async () => {
    const { fake, first, second } = await pairWithTopic()
    const producer = await producerOf(fake, { attemptTimeoutMs: LONG_MS, sendTimeoutMs: LONG_MS })
    await producer.send({ topic: 'T', body: 'before' })
    const atFirst: Call[] = []
    fake.fault = (call, node) => {
      if (node !== first || !isSend(call.code)) return undefined
      return atFirst.push(call) === 1 ? 'silence' : { code: ResponseCode.SYSTEM_BUSY, remark: 'log is busy' }
    }
    let isDone = false
    const waiting = producer.send({ topic: 'T', body: 'waits' }).finally(() => {
      isDone = true
    })
    await until('the send is in flight', () => atFirst.length > 0)
    fake.leader = second
    const rejected: Promise<unknown>[] = []
    await until('the stalled send completes', () => {
      rejected.push(producer.send({ topic: 'T', body: 'refused' }))
      return isDone
    })
    expect(await waiting).toMatchObject({ mayBeDuplicate: true })
    await Promise.all(rejected)
  })

  test('and reports the cause if no new leader is elected', async () => {
    const fake = await clusterWithTopic()
    const producer = await producerOf(fake, { attemptTimeoutMs: LONG_MS, sendTimeoutMs: 3_000 })
    await producer.send({ topic: 'T', body: 'before' })
    fake.fault = (call) => (isSend(call.code) ? 'silence' : undefined)
    const sending = producer.send({ topic: 'T', body: 'in flight' }).catch((error: unknown) => error)
    await until('the send is in flight', () => fake.requests.filter(isSend).length >= 2)
    fake.leader = undefined
    expect(await sending).toMatchObject({
      code: 'CLIENT_OUTCOME_UNKNOWN',
      message: expect.stringMatching(
        /failed after 1 attempt in \d+ ms: .*it is unresponsive and no longer the leader; broker-a has no leader; it may or may not be stored$/,
      ),
    })
  })
})

describe('a consumer fails over from an unresponsive leader when the new one notifies it', () => {
  test('with pull', async () => {
    const pair = await pairWithTopic()
    const { fake, first } = pair
    let held = 0
    fake.fault = ({ code }, node) => {
      if (code !== RequestCode.PULL_MESSAGE || node !== first) return undefined
      held += 1
      return 'silence'
    }
    const timeouts = { requestTimeoutMs: LONG_MS, suspendTimeoutMs: LONG_MS, closeTimeoutMs: 100 }
    const consumer = opened(new PushConsumer({ namesrv: fake.namesrv, group: 'G', from: 'first', ...timeouts }))
    const bodies: string[] = []
    await consumer.subscribe('T').run((message) => void bodies.push(message.body.toString()))
    await until('all queues are pulled', () => held === 5 && consumer.assigned.length === 5)
    fake.put('T', 0, 'x')
    electSecond(pair)
    await until('the message arrives', () => bodies.length > 0)
    expect(bodies).toEqual(['x'])
  })

  test('with POP, accepting a late response from the old leader', async () => {
    const pair = await pairWithTopic()
    const { fake, first, second } = pair
    fake.put('T', 0, 'x')
    const held: Call[] = []
    const requested = new Set<FakeNode>()
    fake.fault = (call, node) => {
      if (call.code !== RequestCode.POP_MESSAGE || call.fields.get('topic') !== 'T') return undefined
      requested.add(node)
      if (node === first) held.push(call)
      return 'silence'
    }
    const consumer = opened(new PopConsumer({ namesrv: fake.namesrv, group: 'G', closeTimeoutMs: 100 }))
    const bodies: string[] = []
    await consumer.subscribe('T').run((message) => void bodies.push(message.body.toString()))
    await until('the consumer is registered with both nodes', () => held.length > 0 && fake.connections().length === 2)
    electSecond(pair)
    await until('the new leader receives a pop', () => requested.has(second))
    const header = { popTime: 1, invisibleTime: LONG_MS, reviveQid: 0, startOffsetInfo: '0 0 0' }
    held[0]?.respond({ code: 0, header, body: fake.topics.get('T')?.queues[0]?.[0] })
    await until('the message arrives', () => bodies.length > 0)
    expect(bodies).toEqual(['x'])
  })
})
