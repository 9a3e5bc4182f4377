/** What a producer keeps of messages on their way, and the memory that its requests share (decision 21). */
import { expect, test } from 'vitest'
import { sendMembers } from '../../../src/client/producer/batch-send.ts'
import { resolveProducerOptions } from '../../../src/client/producer/producer-options.ts'
import type { SendRequest } from '../../../src/client/producer/send-request.ts'
import { RaftmqCode, RequestCode, ResponseCode } from '../../../src/remoting/codes.ts'
import { collectGarbage } from '../../support/collect-garbage.ts'
import { storeParts } from '../../support/fake-parts.ts'
import { clusterWithTopic, isSend, producerOf } from '../../support/sending.ts'
import { until } from '../../support/until.ts'

/** Together too large to be copied behind a header. */
const bodiesOf = (name: string): string[] => ['1', '2', '3'].map((n) => `${name}${n}`.padEnd(2_000, name))

test('the bodies that a program gave are not kept while their batch waits for its answer', async () => {
  const fake = await clusterWithTopic()
  fake.fault = (call) => (isSend(call.code) ? 'silence' : undefined)
  const producer = await producerOf(fake)
  const given = [1, 2, 3, 4].map(() => {
    const body = Buffer.alloc(100)
    producer.sendCallback({ topic: 'T', body }, () => undefined)
    return new WeakRef(body)
  })
  await until('the batch', () => fake.requests.some(isSend))
  await collectGarbage()
  // The first message says where all go.
  expect(given.slice(1).filter((body) => body.deref() !== undefined)).toEqual([])
  expect(producer.inFlight).toBe(4)
})

test('the messages of a refused batch leave by themselves with all that they had', async () => {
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

test('a batch that waits for a busy broker is what it was, whatever others send meanwhile', async () => {
  const fake = await clusterWithTopic()
  let refusals = 1
  fake.fault = (call) => (isSend(call.code) && refusals-- > 0 ? { code: ResponseCode.SYSTEM_BUSY } : undefined)
  const [one, other] = [await producerOf(fake), await producerOf(fake)]
  const waiting = Promise.all(bodiesOf('a').map((body) => one.send({ topic: 'T', body })))
  await until('the refusal', () => refusals === 0)
  for (const name of ['b', 'c']) await Promise.all(bodiesOf(name).map((body) => other.send({ topic: 'T', body })))
  await waiting
  expect(fake.bodies('T').toSorted()).toEqual(['a', 'b', 'c'].flatMap(bodiesOf))
})

test('requests of many parts that are made in one turn are each their own', async () => {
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
  { mayBeTwice: false, what: 'takes the next once it is stored' },
  { mayBeTwice: true, what: 'stays as it is where an attempt was never answered, and may wait in a socket' },
])('the memory of a batch $what', ({ mayBeTwice }) => {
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
          giveUp() {},
          send(request, done): undefined {
            requests.push(request)
            done(undefined, {
              status: 'SEND_OK',
              messageId: name,
              offsetMessageId: '',
              queue,
              queueOffset: 0,
              mayBeTwice,
            })
          },
        },
      },
      { first: { topic: 'T', body: name }, members },
      () => undefined,
    )
  }
  expect(requests[0]?.body.includes('a1')).toBe(mayBeTwice)
})
