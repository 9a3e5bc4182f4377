/** Static topics from the side of applications, on groups of three nodes. */

import { describe, expect, test } from 'vitest'
import {
  Admin,
  AdminConnection,
  brokerLags,
  DeadLetters,
  GroupOffsets,
  GroupSettings,
  Messages,
  PopConsumer,
  Producer,
  PushConsumer,
  TransactionProducer,
} from '../../../../src/client/index.ts'
import { present } from '../../../../src/lib/assert.ts'
import { sleep, systemClock } from '../../../../src/lib/clock.ts'
import { GrpcClient, message } from '../../../../testkit/grpc-client.ts'
import { opened } from '../../../support/open.ts'
import { until } from '../../../support/until.ts'
import { sharedCluster } from '../../../support/cluster.ts'
import { PATIENT_SENDS } from '../../../support/tolerate-stalls.ts'

const A = 'broker-a'
const B = 'broker-b'
const cluster = sharedCluster({ brokers: 2, nodes: 3, grpc: true })
let names = 0

async function fixture(queueCount: number, settings: Parameters<Admin['createStaticTopic']>[1] = {}) {
  const { namesrv } = cluster
  const topic = `static-${++names}`
  const group = `readers-${names}`
  const connection = opened(new AdminConnection({ namesrv }))
  const admin = new Admin(connection)
  const homes = async () =>
    (await admin.staticTopics({ topic }))[0]?.queues.map((queue) => (queue.movingTo ? '' : queue.brokerName))
  const routed = (expected: string[]) =>
    until(
      'the route',
      async () =>
        String((await admin.route(topic))?.readQueues.map(({ brokerName }) => brokerName)) === String(expected),
    )
  if (queueCount > 0) {
    await admin.createStaticTopic(topic, { queueCount, brokerNames: [A], ...settings })
    await routed(Array.from({ length: queueCount }, () => A))
  }
  const producer = opened(new Producer({ namesrv, ...PATIENT_SENDS }))
  await producer.start()
  const startMove = (brokerName: string) =>
    homes().then(async (queues = []) => {
      await admin.moveQueues(queues.map((_, queueId) => ({ topic, queueId, brokerName })))
      return queues.map(() => brokerName)
    })
  const arrived = async (expected: string[]) => {
    await until('the moves', async () => String(await homes().catch(() => '')) === String(expected), 60_000)
    await routed(expected)
  }
  const moveAll = async (brokerName: string) => arrived(await startMove(brokerName))
  return { namesrv, topic, group, connection, admin, producer, startMove, arrived, moveAll }
}

/** Keeps several sends of each key in flight until it is stopped. */
function keyedLoad(producer: Producer, topic: string, depth: number) {
  const sent = new Map(['a', 'b', 'c', 'd', 'e', 'f'].map((key) => [key, 0]))
  const stopped = new AbortController()
  const loops = [...sent.keys()].map(async (key) => {
    for (let next = 0; !stopped.signal.aborted; sent.set(key, next)) {
      await Promise.all(
        Array.from({ length: depth }, () => producer.send({ topic, shardingKey: key, body: `${key} ${next++}` })),
      )
      await sleep(systemClock, 5)
    }
  })
  const expected = () => [...sent].map(([key, count]) => Array.from({ length: count }, (_, at) => `${key} ${at}`))
  return {
    async stop() {
      stopped.abort()
      await Promise.all(loops)
      return expected()
    },
    byKey: (bodies: readonly string[]) => [...sent.keys()].map((key) => bodies.filter((body) => body.startsWith(key))),
  }
}

async function collect(consumer: PushConsumer | PopConsumer, topic: string): Promise<string[]> {
  const bodies: string[] = []
  opened(consumer).subscribe(topic)
  await consumer.run(({ body }: { readonly body: Buffer }) => void bodies.push(body.toString()))
  return bodies
}

describe('a static queue that moves', () => {
  test('keeps the order of pipelined sends for running push and POP consumers, there and back', async () => {
    const { namesrv, topic, group, producer, moveAll } = await fixture(3)
    const pushed = await collect(new PushConsumer({ namesrv, group, from: 'first', ordered: true }), topic)
    const popped = await collect(
      new PopConsumer({ namesrv, group: `${group}-pop`, from: 'first', ordered: true }),
      topic,
    )
    const unordered = await collect(new PopConsumer({ namesrv, group: `${group}-any`, from: 'first' }), topic)
    const load = keyedLoad(producer, topic, 4)
    await until('deliveries', () => pushed.length > 50 && popped.length > 50)
    for (const home of [B, A, B]) {
      await moveAll(home)
      const before = pushed.length
      await until('more deliveries', () => pushed.length > before + 100)
    }
    const expected = await load.stop()
    const total = expected.flat().length
    await until('all messages', () => [pushed, popped, unordered].every(({ length }) => length >= total), 90_000)
    expect(load.byKey(pushed)).toEqual(expected)
    expect(load.byKey(popped)).toEqual(expected)
    expect(unordered.toSorted()).toEqual(expected.flat().sort())
  })

  test('takes its history, store times, offsets and deduplication window along', async () => {
    const { namesrv, topic, group, connection, admin, producer, moveAll } = await fixture(1, {
      deduplicationWindowMs: 600_000,
    })
    const numbered = (at: number) => ({ topic, body: `m${at}`.padEnd(1_000), keys: `k${at}`, idempotencyKey: `k${at}` })
    await Promise.all(Array.from({ length: 2_000 }, (_, at) => producer.send(numbered(at))))
    const queue = { topic, brokerName: A, queueId: 0 }
    const offsets = new GroupOffsets(connection)
    const messages = new Messages(connection)
    await admin.createGroup(group)
    await offsets.commit(group, { queue, queueOffset: 1_990 })
    const original = present(await messages.byOffset(queue, 7), 'a message')
    await moveAll(B)
    expect(await admin.topicStats(topic)).toMatchObject([{ queue: { brokerName: B }, minOffset: 0, maxOffset: 2_000 }])
    expect(await messages.byOffset(queue, 7)).toMatchObject({
      messageId: original.messageId,
      storeTimestampMs: original.storeTimestampMs,
    })
    expect(await producer.send(numbered(3))).toMatchObject({ wasDeduplicated: true })
    expect((await admin.groupStats(group)).map(({ lag }) => lag)).toEqual([10])
    expect((await brokerLags(connection, A)).filter((lag) => lag.queue.topic === topic)).toEqual([])
    await moveAll(A)
    expect(await messages.byKey({ topic, key: 'k7' })).toHaveLength(1)
    const received = await collect(new PushConsumer({ namesrv, group }), topic)
    await until('the unread messages', () => received.length >= 10)
    expect(received).toHaveLength(10)
  })

  test('receives the delayed messages and open transactions of its old home, and those sent there afterwards', async () => {
    const { namesrv, topic, group, producer, moveAll } = await fixture(1)
    const received = await collect(new PushConsumer({ namesrv, group, from: 'first' }), topic)
    const transactions = opened(
      new TransactionProducer({ namesrv, group: `${group}-tx`, check: () => 'unknown', ...PATIENT_SENDS }),
    )
    await transactions.start()
    await producer.send({ topic, body: 'delayed', delayMs: 4_000 })
    await transactions.send({ topic, body: 'open' }, () => moveAll(B).then(() => 'commit'))
    await transactions.send({ topic, body: 'passed on' }, () => 'commit')
    await transactions.send({ topic, body: 'rolled back' }, () => 'rollback')
    await producer.send({ topic, body: 'delayed later', delayMs: 100 })
    await until('the messages', () => received.length >= 4)
    expect(received.toSorted()).toEqual(['delayed', 'delayed later', 'open', 'passed on'])
  })

  test('deduplicates timer messages that a quota held back while it was being closed', async () => {
    const { topic, admin, producer, moveAll } = await fixture(1, { deduplicationWindowMs: 600_000 })
    const deliverAt = new Date(Date.now() + 600_000)
    const send = (body: string) => producer.send({ topic, body, deliverAt, idempotencyKey: body })
    const quota = { type: 'topic', name: topic } as const
    await admin.setQuota({ ...quota, messagesPerSecond: 10 })
    const sent: string[] = []
    const moved = new AbortController()
    const senders = Array.from({ length: 8 }, async () => {
      while (!moved.signal.aborted) await send(present(sent[sent.push(String(sent.length)) - 1], 'a body'))
    })
    await until('the quota is exhausted', () => sent.length > 30)
    await moveAll(B)
    moved.abort()
    await Promise.all(senders)
    await admin.deleteQuota(quota)
    const storedAgain: string[] = []
    for (const body of sent) if ((await send(body)).wasDeduplicated !== true) storedAgain.push(body)
    expect(storedAgain).toEqual([])
  })

  test('deduplicates a timer message of its old home until it is recalled', async () => {
    const { topic, producer, moveAll } = await fixture(1, { deduplicationWindowMs: 600_000 })
    const send = () => producer.send({ topic, body: 'later', delayMs: 600_000, idempotencyKey: 'key' })
    await send()
    await moveAll(B)
    const duplicate = await send()
    expect(duplicate.wasDeduplicated).toBe(true)
    await producer.recall({ topic, recallHandle: present(duplicate.recallHandle, 'a handle') })
    expect((await send()).wasDeduplicated).toBeUndefined()
    await moveAll(A)
    expect((await send()).wasDeduplicated).toBe(true)
  })

  test('stays where it is when the drain that would move it is cancelled', async () => {
    const { topic, admin, moveAll } = await fixture(1)
    await moveAll(B)
    await admin.createStaticTopic(`${topic}-many`, { queueCount: 300, brokerNames: [B] })
    const queues = async () => (await admin.staticTopics({ topic: `${topic}-many` }))[0]?.queues ?? []
    await admin.drainBrokerGroup(B, { force: true })
    await until('the first moves', async () => (await queues()).some(({ movingTo }) => movingTo !== undefined))
    await admin.undrainBrokerGroup(B)
    await until('the end of all moves', async () => (await queues()).every(({ movingTo }) => movingTo === undefined))
    expect((await queues()).filter(({ brokerName }) => brokerName === B).length).toBeGreaterThan(0)
    await admin.deleteTopic(`${topic}-many`)
  })

  test('lets consumers settle the messages that they received before', async () => {
    const { namesrv, topic, group, connection, producer, moveAll } = await fixture(1)
    await producer.send({ topic, body: 'slow' })
    const moved = Promise.withResolvers<void>()
    const deliveries: string[] = []
    const pop = opened(
      new PopConsumer({ namesrv, group: `${group}-pop`, from: 'first', ordered: true, invisibleMs: 600_000 }),
    )
    const push = opened(new PushConsumer({ namesrv, group, from: 'first', maxReconsumeTimes: 0 }))
    await pop.subscribe(topic).run(async ({ body }) => {
      deliveries.push(`pop ${body.toString()}`)
      await moved.promise
    })
    await push.subscribe(topic).run(async ({ body }) => {
      deliveries.push('push')
      await moved.promise
      throw new Error(`cannot handle ${body.toString()}`)
    })
    await until('both deliveries', () => deliveries.length === 2)
    await moveAll(B)
    await producer.send({ topic, body: 'next' })
    const other = await collect(new PopConsumer({ namesrv, group: `${group}-pop`, ordered: true }), topic)
    await sleep(systemClock, 500)
    expect(other).toEqual([])
    moved.resolve()
    await until('the next ordered delivery', () => other.length > 0 || deliveries.includes('pop next'))
    expect(other).not.toContain('slow')
    async function bodies(): Promise<string[]> {
      const found: string[] = []
      for await (const letter of new DeadLetters(connection, group).list()) found.push(letter.message.body.toString())
      return found.sort()
    }
    await until('the dead letters', async () => (await bodies()).length === 2)
    expect(await bodies()).toEqual(['next', 'slow'])
  })

  test('has the same gRPC route, keeps message groups in their queues, and accepts earlier receipts', async () => {
    const { topic, group, moveAll } = await fixture(4, { messageType: 'FIFO' })
    const client = opened(new GrpcClient(present(cluster.grpc?.split(';')[0], 'a gRPC port')))
    const route = async () => JSON.stringify((await client.call('QueryRoute', { topic: { name: topic } })).reply)
    const send = (body: string) => client.send(message(topic, body, { messageType: 2, messageGroup: 'key' }))
    async function receive() {
      const { messages } = await client.receive(topic, group)
      return messages[0]
    }
    const before = await route()
    expect((await send('before')).code).toBe('OK')
    const first = await until('the first message', receive)
    await moveAll(B)
    expect((await client.settle('AckMessage', group, first)).code).toBe('OK')
    expect((await send('after')).code).toBe('OK')
    const { body, systemProperties } = await until('the second message', receive)
    expect([body.toString(), systemProperties.queueId]).toEqual(['after', first.systemProperties.queueId])
    expect(await route()).toBe(before)
  })

  test('returns a FIFO delivery whose response was lost to the gRPC push consumer that repeats its request', async () => {
    const { topic, group, connection, moveAll } = await fixture(1, { messageType: 'FIFO' })
    const settings = new GroupSettings(connection)
    await settings.create(group)
    await settings.change(group, { consumeMessageOrderly: 'true' })
    const client = opened(new GrpcClient(present(cluster.grpc?.split(';')[0], 'a gRPC port')))
    const { reply } = await client.call('QueryAssignment', { topic: { name: topic }, group: { name: group } })
    const { messageQueue } = present(reply.assignments[0], 'an assignment')
    const request = { messageQueue, autoRenew: true, attemptId: 'attempt' }
    const receive = async () => (await client.receive(topic, group, request)).messages.map(({ body }) => String(body))
    await client.send(message(topic, 'lost', { messageType: 2, messageGroup: 'key' }))
    expect(await receive()).toEqual(['lost'])
    await moveAll(B)
    expect(await receive()).toEqual(['lost'])
  })

  test.each([A, B])('finishes its move when the leader of %s is killed', async (victim) => {
    const { namesrv, topic, group, producer, startMove, arrived } = await fixture(4)
    const padding = Buffer.alloc(50_000, 'x')
    await Promise.all(Array.from({ length: 200 }, () => producer.send({ topic, body: padding })))
    const received = await collect(new PushConsumer({ namesrv, group, from: 'first', ordered: true }), topic)
    const load = keyedLoad(producer, topic, 1)
    const homes = await startMove(B)
    const leader = present(cluster.leader(victim), 'a leader')
    cluster.kill(leader)
    await arrived(homes)
    await cluster.restart(leader)
    const expected = await load.stop()
    await until('all messages', () => received.length >= expected.flat().length + 200, 90_000)
    expect(load.byKey(received)).toEqual(expected)
    await cluster.ready()
  })
})

describe('a static topic', () => {
  test('is made from a topic of one group, with its messages and offsets, but not from one of two', async () => {
    const { namesrv, topic, group, admin, producer, moveAll } = await fixture(0)
    await admin.createTopic({ topic, broker: B, queues: 2 })
    await until('the route', () => admin.route(topic))
    await producer.send({ topic, body: 'before' })
    await expect(admin.createStaticTopic(topic, { queueCount: 1 })).rejects.toThrow('cannot lose any')
    expect((await admin.createStaticTopic(topic)).queues.map(({ brokerName }) => brokerName)).toEqual([B, B])
    await moveAll(A)
    await producer.send({ topic, body: 'after' })
    const received = await collect(new PushConsumer({ namesrv, group, from: 'first' }), topic)
    await until('the messages', () => received.length >= 2)
    expect(received.toSorted()).toEqual(['after', 'before'])

    await admin.createTopic({ topic: `${topic}-spread`, queues: 2 })
    await expect(admin.createStaticTopic(`${topic}-spread`)).rejects.toThrow('cannot be merged')
  })

  test('is deleted in all groups, and starts empty when it is created again', async () => {
    const { topic, admin, producer, moveAll } = await fixture(2)
    await producer.send({ topic, body: 'old' })
    await moveAll(B)
    await expect(admin.createTopic({ topic, queues: 3, broker: A })).rejects.toThrow('is a static topic with 2 queues')
    await admin.deleteTopic(topic)
    expect(await admin.staticTopics({ topic })).toEqual([])
    await admin.createStaticTopic(topic, { queueCount: 2 })
    await until('the route', async () => (await admin.topicStats(topic).catch(() => [])).length === 2)
    expect((await admin.topicStats(topic)).map(({ maxOffset }) => maxOffset)).toEqual([0, 0])
  })
})
