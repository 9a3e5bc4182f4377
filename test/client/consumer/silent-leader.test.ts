/** A leader that neither does what it is asked nor hangs up: a stopped process, a cut cable, one without its group. */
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

/** Patience that no test has. */
const LONG_MS = 60_000

interface Pair {
  readonly fake: FakeCluster
  /** Leads at first. */
  readonly first: FakeNode
  readonly second: FakeNode
}

async function pairWithTopic(): Promise<Pair> {
  const fake = await clusterWithTopic({ nodes: 2 })
  const [first, second] = fake.nodes
  if (first === undefined || second === undefined) throw new Error('two nodes wanted')
  return { fake, first, second }
}

/** The second node leads, and says so to the consumers that it knows. */
function leadSecond({ fake, second }: Pair): void {
  fake.leader = second
  for (const connection of fake.connections()) {
    if (connection.localAddress !== second.address) continue
    connection.invokeOneway({ code: RequestCode.NOTIFY_CONSUMER_IDS_CHANGED, header: { consumerGroup: 'G' } })
  }
}

describe('a producer leaves a leader', () => {
  test('that it cannot connect to, once another one leads', async () => {
    const { fake, first, second } = await pairWithTopic()
    let isDialled = false
    const connect: Sockets['connect'] = (place, connected) => {
      if (first.address !== `${place.host}:${place.port}`) return nodeSockets.connect(place, connected)
      isDialled = true
      return nodeSockets.connect(place, () => undefined)
    }
    const patient = { connectTimeoutMs: LONG_MS, attemptTimeoutMs: LONG_MS, sendTimeoutMs: LONG_MS }
    const producer = await producerOf(fake, { ...patient, sockets: { ...nodeSockets, connect } })
    const sending = producer.send({ topic: 'T', body: 'x' })
    await until('the first one is dialled', () => isDialled)
    fake.leader = second
    expect(await sending).toMatchObject({ mayBeTwice: false })
  })

  test('that keeps silent, once another one leads', async () => {
    const { fake, first, second } = await pairWithTopic()
    const producer = await producerOf(fake, { attemptTimeoutMs: LONG_MS, sendTimeoutMs: LONG_MS })
    await producer.send({ topic: 'T', body: 'before' })
    fake.fault = (call, node) => (node === first && isSend(call.code) ? 'silence' : undefined)
    const sending = producer.send({ topic: 'T', body: 'under way' })
    await until('it is under way', () => fake.requests.filter(isSend).length === 2)
    fake.leader = second
    expect(await sending).toMatchObject({ mayBeTwice: true })
  })

  test('that refuses what is new and keeps the rest waiting, once another one leads', async () => {
    const { fake, first, second } = await pairWithTopic()
    const producer = await producerOf(fake, { attemptTimeoutMs: LONG_MS, sendTimeoutMs: LONG_MS })
    await producer.send({ topic: 'T', body: 'before' })
    const atFirst: Call[] = []
    fake.fault = (call, node) => {
      if (node !== first || !isSend(call.code)) return undefined
      return atFirst.push(call) === 1 ? 'silence' : { code: ResponseCode.SYSTEM_BUSY, remark: 'it waits for the log' }
    }
    let isLeft = false
    const waiting = producer.send({ topic: 'T', body: 'waits' }).finally(() => (isLeft = true))
    await until('it is under way', () => atFirst.length > 0)
    fake.leader = second
    const refused: Promise<unknown>[] = []
    await until('it is left', () => {
      refused.push(producer.send({ topic: 'T', body: 'refused' }))
      return isLeft
    })
    expect(await waiting).toMatchObject({ mayBeTwice: true })
    await Promise.all(refused)
  })

  test('that keeps silent, and says so when nobody leads after it', async () => {
    const fake = await clusterWithTopic()
    const producer = await producerOf(fake, { attemptTimeoutMs: LONG_MS, sendTimeoutMs: 3_000 })
    await producer.send({ topic: 'T', body: 'before' })
    fake.fault = (call) => (isSend(call.code) ? 'silence' : undefined)
    const sending = producer.send({ topic: 'T', body: 'under way' }).catch((error: unknown) => error)
    await until('it is under way', () => fake.requests.filter(isSend).length === 2)
    fake.leader = undefined
    expect(await sending).toMatchObject({
      code: 'CLIENT_UNDECIDED',
      message: expect.stringMatching(
        /failed after 1 attempt and \d+ ms: .*: connection closed: it kept silent, and leads no more; broker-a has no leader now$/,
      ),
    })
  })
})

describe('a consumer leaves a leader that holds its requests in silence, as soon as the next one gives notice', () => {
  test('and pulls there', async () => {
    const pair = await pairWithTopic()
    const { fake, first } = pair
    let held = 0
    fake.fault = ({ code }, node) => {
      if (code !== RequestCode.PULL_MESSAGE || node !== first) return undefined
      held += 1
      return 'silence'
    }
    const patience = { requestTimeoutMs: LONG_MS, suspendTimeoutMs: LONG_MS, closeTimeoutMs: 100 }
    const consumer = opened(new PushConsumer({ namesrv: fake.namesrv, group: 'G', from: 'first', ...patience }))
    const bodies: string[] = []
    await consumer.subscribe('T').run((message) => void bodies.push(message.body.toString()))
    await until('all queues are pulled', () => held === 5 && consumer.assigned.length === 5)
    fake.put('T', 0, 'x')
    leadSecond(pair)
    await until('the message comes', () => bodies.length > 0)
    expect(bodies).toEqual(['x'])
  })

  test('and pops there, and takes what the last one gives late', async () => {
    const pair = await pairWithTopic()
    const { fake, first, second } = pair
    fake.put('T', 0, 'x')
    const held: Call[] = []
    const asked = new Set<FakeNode>()
    fake.fault = (call, node) => {
      if (call.code !== RequestCode.POP_MESSAGE || call.fields.get('topic') !== 'T') return undefined
      asked.add(node)
      if (node === first) held.push(call)
      return 'silence'
    }
    const consumer = opened(new PopConsumer({ namesrv: fake.namesrv, group: 'G', closeTimeoutMs: 100 }))
    const bodies: string[] = []
    await consumer.subscribe('T').run((message) => void bodies.push(message.body.toString()))
    await until('both know the consumer', () => held.length > 0 && fake.connections().length === 2)
    leadSecond(pair)
    await until('the next leader is asked', () => asked.has(second))
    const header = { popTime: 1, invisibleTime: LONG_MS, reviveQid: 0, startOffsetInfo: '0 0 0' }
    held[0]?.respond({ code: 0, header, body: fake.topics.get('T')?.queues[0]?.[0] })
    await until('the message comes', () => bodies.length > 0)
    expect(bodies).toEqual(['x'])
  })
})
