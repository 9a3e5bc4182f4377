/** Memory retention of in-flight messages and reuse of pooled request buffers. */
import { expect, test } from 'vitest'
import { sendMembers } from '../../../src/client/producer/batch-send.ts'
import { EncodedBatch } from '../../../src/client/producer/encoded-batch.ts'
import { resolveProducerOptions } from '../../../src/client/producer/producer-options.ts'
import type { SendRequest } from '../../../src/client/producer/send-request.ts'
import { errorCode } from '../../../src/lib/errors.ts'
import { RaftmqCode, RequestCode, ResponseCode } from '../../../src/remoting/codes.ts'
import { collectGarbage } from '../../support/collect-garbage.ts'
import { storeParts } from '../../support/fake-parts.ts'
import { clusterWithTopic, isSend, producerOf } from '../../support/sending.ts'
import { until } from '../../support/until.ts'

const isAborted = (n: number): boolean => n % 7 === 0
const many = (name: string): string[] => Array.from({ length: 64 }, (_, n) => `${name}${n}`.padEnd(400, name))
const ignore = (): void => undefined

/** Bodies large enough to be written separately from the frame header. */
const bodiesOf = (name: string): string[] => ['1', '2', '3'].map((n) => `${name}${n}`.padEnd(2_000, name))

test.each(['send', 'sendCallback'] as const)('%s does not retain the messages of a batch', async (method) => {
  const fake = await clusterWithTopic()
  const producer = await producerOf(fake, { batch: { lingerMs: 60_000 } })
  const input = [1, 2, 3, 4].map(() => {
    const body = Buffer.alloc(100)
    if (method === 'send') producer.send({ topic: 'T', body }).catch(ignore)
    else producer.sendCallback({ topic: 'T', body }, ignore)
    return new WeakRef(body)
  })
  // V8 itself can hold an object through one collection, such as for a compilation in the background.
  await until('the bodies are collected', async () => {
    await collectGarbage()
    return input.every((body) => body.deref() === undefined)
  })
  expect(producer.inFlight).toBe(4)
})

test('a batched message is copied when it is sent, also if it is the first of its batch', async () => {
  const fake = await clusterWithTopic()
  const producer = await producerOf(fake)
  const body = Buffer.alloc(1)
  await Promise.all(['a', 'b', 'c'].map((text) => producer.send({ topic: 'T', body: body.fill(text) })))
  expect(fake.bodies('T')).toEqual(['a', 'b', 'c'])
})

test('a batch grows until it reaches maxBytes, and each message gets its own plain result', async () => {
  const fake = await clusterWithTopic()
  const producer = await producerOf(fake)
  const queue = { topic: 'T', brokerName: 'broker-a', queueId: 0 }
  const bodies = Array.from({ length: 1_000 }, (_, n) => `${n}`.padEnd(128))
  const results = await Promise.all(bodies.map((body) => producer.send({ topic: 'T', body, queue, tag: 'größe' })))
  expect(fake.requests.filter(isSend)).toHaveLength(2)
  expect(fake.bodies('T')).toEqual(bodies)
  expect(fake.drafts('T').map(({ properties }) => properties.toString())).toEqual(
    results.map(({ messageId }) => `UNIQ_KEY\u0001${messageId}\u0002TAGS\u0001größe\u0002`),
  )
  expect(new Set(results.map(({ offsetMessageId }) => /^[\dA-F]{32}$/.exec(offsetMessageId)?.[0])).size).toBe(1_000)
  expect(results.map(({ queueOffset }) => queueOffset)).toEqual([...bodies.keys()])
  expect(structuredClone(results[999])).toStrictEqual({ ...results[999], status: 'SEND_OK', queueOffset: 999, queue })
})

test('keeps batches short if their messages are listed in light message queues', async () => {
  const fake = await clusterWithTopic()
  const producer = await producerOf(fake)
  const message = { topic: 'T', body: 'x', shardingKey: 'k', properties: { INNER_MULTI_DISPATCH: '%LMQ%a' } }
  await Promise.all(Array.from({ length: 600 }, () => producer.send(message)))
  expect(fake.requests.filter(isSend)).toHaveLength(3)
})

test.each([false, true])('leaves aborted messages out of a split batch (rejected: %s)', async (isRejected) => {
  const fake = await clusterWithTopic()
  if (isRejected) fake.fault = ({ code }) => (code === RequestCode.SEND_BATCH_MESSAGE ? { code: 13 } : undefined)
  const producer = await producerOf(fake)
  const controller = new AbortController()
  const sends = Array.from({ length: 100 }, (_, n) =>
    producer
      .send({ topic: 'T', body: `body ${n};` }, isAborted(n) ? { signal: controller.signal } : undefined)
      .then(
        ({ queue, queueOffset }) => fake.topics.get('T')?.queues[queue.queueId]?.[queueOffset]?.includes(`body ${n};`),
        errorCode,
      ),
  )
  controller.abort()
  expect(producer.inFlight).toBe(85)
  expect(await Promise.all(sends)).toEqual(sends.map((_, n) => !isAborted(n) || 'CLIENT_ABORTED'))
  expect([fake.bodies('T').length, producer.inFlight]).toEqual([85, 0])
})

test('the buffer of a split batch is not reused while one of its parts awaits a retry', async () => {
  const fake = await clusterWithTopic()
  let rejections = 1
  fake.fault = (call) => (isSend(call.code) && rejections-- > 0 ? { code: ResponseCode.SYSTEM_BUSY } : undefined)
  const producer = await producerOf(fake)
  const waiting = many('a').map((body) => producer.send({ topic: 'T', body }))
  await Promise.race(waiting)
  for (const name of ['b', 'c']) await Promise.all(many(name).map((body) => producer.send({ topic: 'T', body })))
  await Promise.all(waiting)
  expect(fake.bodies('T').toSorted()).toEqual(['a', 'b', 'c'].flatMap(many).toSorted())
})

test('resends the messages of a rejected batch with all their fields', async () => {
  const fake = await clusterWithTopic()
  fake.fault = (call) => (call.code === RequestCode.SEND_BATCH_MESSAGE ? { code: 13, remark: 'no' } : undefined)
  const producer = await producerOf(fake)
  const [first] = await Promise.all(
    bodiesOf('a').map((body) => producer.send({ topic: 'T', body, flag: -7, tag: 'größe', keys: 'k' })),
  )
  expect(fake.bodies('T').toSorted()).toEqual(bodiesOf('a'))
  expect(fake.draftAt(0)?.flag).toBe(-7)
  expect(fake.draftAt(0)?.properties.toString()).toBe(
    `UNIQ_KEY\u0001${first?.messageId}\u0002KEYS\u0001k\u0002TAGS\u0001größe\u0002`,
  )
})

test('other sends do not overwrite the buffer of a batch awaiting retry', async () => {
  const fake = await clusterWithTopic()
  let rejections = 1
  fake.fault = (call) => (isSend(call.code) && rejections-- > 0 ? { code: ResponseCode.SYSTEM_BUSY } : undefined)
  const one = await producerOf(fake)
  const other = await producerOf(fake)
  const waiting = Promise.all(bodiesOf('a').map((body) => one.send({ topic: 'T', body })))
  await until('the busy response', () => rejections === 0)
  for (const name of ['b', 'c']) await Promise.all(bodiesOf(name).map((body) => other.send({ topic: 'T', body })))
  await waiting
  expect(fake.bodies('T').toSorted()).toEqual(['a', 'b', 'c'].flatMap(bodiesOf))
})

test('multi-queue requests in the same turn use separate buffers', async () => {
  const fake = await clusterWithTopic()
  const topics = ['U0', 'U1', 'U2', 'U3', 'U4', 'U5']
  for (const topic of topics) fake.createTopic(topic, 1)
  fake.fault = (call) => (call.code === RaftmqCode.SEND_TO_MANY_QUEUES ? storeParts(fake, call) : undefined)
  const producer = await producerOf(fake, { batch: { maxBytes: 7_000 } })
  const turns = ['a', 'c', 'e'].map((name) => [...bodiesOf(name), ...bodiesOf(name.toUpperCase())])
  for (const bodies of turns) {
    fake.requests.length = 0
    await Promise.all(bodies.map((body, at) => producer.send({ topic: topics[at] ?? '', body })))
  }
  expect(fake.requests.filter((code) => code === RaftmqCode.SEND_TO_MANY_QUEUES)).toHaveLength(2)
  expect(topics.map((topic) => fake.bodies(topic))).toEqual(topics.map((_, at) => turns.map((bodies) => bodies[at])))
})

test.each([
  { hadUnknownOutcome: false, behavior: 'is reused once the batch is stored' },
  { hadUnknownOutcome: true, behavior: 'is not reused if an attempt got no response' },
])('a batch buffer $behavior', ({ hadUnknownOutcome }) => {
  let respond: (() => void) | undefined
  const requests: SendRequest[] = []
  const queue = { topic: 'T', brokerName: 'a', queueId: 0 }
  for (const name of ['a', 'b']) {
    const members = bodiesOf(name).map((body) => ({
      messageId: name,
      body: Buffer.from(body),
      properties: '',
      sysFlag: 0,
      flag: 0,
    }))
    sendMembers(
      {
        options: resolveProducerOptions({ namesrv: '127.0.0.1:1' }),
        sender: {
          cancel() {},
          send(request, done) {
            requests.push(request)
            respond = () =>
              done(undefined, {
                status: 'SEND_OK',
                messageId: name,
                offsetMessageId: '',
                queue,
                queueOffset: 0,
                mayBeDuplicate: false,
              })
            return { hadUnknownOutcome }
          },
        },
      },
      { topic: 'T' },
      EncodedBatch.of(members).whole(),
      () => undefined,
    )
    respond?.()
  }
  expect(requests[0]?.body.includes('a1')).toBe(hadUnknownOutcome)
})
