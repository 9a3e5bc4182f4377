/** Sends to several queues in one turn share a SEND_TO_MANY_QUEUES request if the broker supports it. */
import { expect, test } from 'vitest'
import { Producer } from '../../../src/client/producer/producer.ts'
import type { ProducerOptions } from '../../../src/client/producer/producer-options.ts'
import { systemClock } from '../../../src/lib/clock.ts'
import { seededRandom } from '../../../src/lib/prng.ts'
import type { SendPart } from '../../../src/message/send-parts.ts'
import { RaftmqCode, RequestCode } from '../../../src/remoting/codes.ts'
import type { Call, Reply } from '../../../src/remoting/route.ts'
import { FakeCluster } from '../../support/fake-broker.ts'
import { storeParts } from '../../support/fake-parts.ts'
import { opened } from '../../support/open.ts'

const MANY = RaftmqCode.SEND_TO_MANY_QUEUES
const { SEND_MESSAGE_V2: ONE, SEND_BATCH_MESSAGE: BATCH } = RequestCode
const TOPICS = ['T', 'U', 'V', 'W']

async function cluster(): Promise<FakeCluster> {
  const fake = opened(await FakeCluster.start())
  for (const topic of TOPICS) fake.createTopic(topic, 1)
  return fake
}

/** A producer with cached routes and a completed capability probe. */
async function producerOf(fake: FakeCluster, options: Partial<ProducerOptions> = {}): Promise<Producer> {
  const producer = new Producer({ namesrv: fake.namesrv, group: 'P', ...options })
  await producer.start()
  opened({ close: () => producer.close({ signal: AbortSignal.abort() }) })
  for (let turn = 0; turn < 2; turn++) await sendAll(producer, `warm ${turn}`)
  fake.requests.length = 0
  return producer
}

function sendAll(producer: Producer, body: string): Promise<unknown> {
  return Promise.all(TOPICS.map((topic) => producer.send({ topic, body })))
}

/** Enables multi-queue requests. `override` can replace the default response. */
function enableMultiQueue(
  fake: FakeCluster,
  override: (call: Call) => Reply | 'silence' | 'disconnect' | undefined = () => undefined,
): void {
  fake.fault = (call) => (call.code === MANY ? (override(call) ?? storeParts(fake, call)) : undefined)
}

const SENDS: readonly number[] = [MANY, ONE, BATCH]
const sends = (fake: FakeCluster): number[] => fake.requests.filter((code) => SENDS.includes(code))

test('combines sends to several topics into one request, with a result per message', async () => {
  const fake = await cluster()
  enableMultiQueue(fake)
  const producer = await producerOf(fake)
  const results = await Promise.all(
    ['T', 'U', 'T', 'V'].map((topic, n) => producer.send({ topic, body: `b${n}`, tag: 'A' })),
  )
  expect(sends(fake)).toEqual([MANY])
  expect(results.map(({ queue, queueOffset, status }) => [queue.topic, queueOffset, status])).toEqual([
    ['T', 2, 'SEND_OK'],
    ['U', 2, 'SEND_OK'],
    ['T', 3, 'SEND_OK'],
    ['V', 2, 'SEND_OK'],
  ])
  expect(fake.bodies('T').slice(2)).toEqual(['b0', 'b2'])
  for (const { offsetMessageId, messageId } of results) {
    const draft = fake.draftAt(Number.parseInt(offsetMessageId.slice(-16), 16))
    expect(draft?.properties.toString()).toBe(`UNIQ_KEY\u0001${messageId}\u0002TAGS\u0001A\u0002`)
  }
})

test('spreads a burst evenly over a topic’s queues in one request', async () => {
  const fake = await cluster()
  fake.createTopic('Jobs', 4)
  enableMultiQueue(fake)
  const producer = await producerOf(fake)
  await producer.send({ topic: 'Jobs', body: 'first' })
  fake.requests.length = 0
  const results = await Promise.all(
    Array.from({ length: 200 }, (_, n) => producer.send({ topic: 'Jobs', body: `${n}` })),
  )
  expect(sends(fake)).toEqual([MANY])
  const queueIds = results.map(({ queue }) => queue.queueId)
  expect([0, 1, 2, 3].map((id) => queueIds.filter((queueId) => queueId === id).length)).toEqual([50, 50, 50, 50])
  // Messages with the same key stay in one queue, in order.
  const ordered = await Promise.all(
    Array.from({ length: 200 }, (_, n) => producer.send({ topic: 'Jobs', body: `${n}`, shardingKey: 'k' })),
  )
  expect(new Set(ordered.map(({ queue }) => queue.queueId)).size).toBe(1)
  expect(ordered.map(({ queueOffset }) => queueOffset)).toEqual(
    ordered.map((_, n) => (ordered[0]?.queueOffset ?? 0) + n),
  )
})

test('falls back to single sends without broker support, and probes once per connection', async () => {
  const fake = await cluster()
  const producer = new Producer({ namesrv: fake.namesrv })
  await producer.start()
  opened({ close: () => producer.close({ signal: AbortSignal.abort() }) })
  for (let turn = 0; turn < 4; turn++) await sendAll(producer, `${turn}`)
  expect(fake.requests.filter((code) => code === MANY)).toHaveLength(1)
  expect(fake.requests.filter((code) => code === ONE)).toHaveLength(16)
  // After a reconnect, the address may belong to a different broker.
  let isDisconnected = false
  fake.fault = (call) => {
    if (call.code === MANY) return storeParts(fake, call)
    if (call.code !== ONE || isDisconnected) return undefined
    isDisconnected = true
    return 'disconnect'
  }
  for (let turn = 0; turn < 4; turn++) await sendAll(producer, `again ${turn}`)
  expect(sends(fake).at(-1)).toBe(MANY)
})

test('is not used with batch: false or for a single message', async () => {
  const fake = await cluster()
  enableMultiQueue(fake)
  const plain = await producerOf(fake, { batch: false })
  await sendAll(plain, 'x')
  expect(sends(fake)).toEqual([ONE, ONE, ONE, ONE])
  const producer = await producerOf(fake)
  await producer.send({ topic: 'T', body: 'alone' })
  expect(sends(fake)).toEqual([ONE])
})

test('a rejected part fails alone', async () => {
  const fake = await cluster()
  const producer = await (enableMultiQueue(fake), producerOf(fake, { retries: 0 }))
  enableMultiQueue(fake, (call) =>
    storeParts(fake, call, ({ topic }) => (topic === 'U' ? { code: 16, remark: 'part rejected' } : undefined)),
  )
  const settled = await Promise.allSettled(TOPICS.map((topic) => producer.send({ topic, body: 'x' })))
  expect(settled.map(({ status }) => status)).toEqual(['fulfilled', 'rejected', 'fulfilled', 'fulfilled'])
  expect(settled[1]).toMatchObject({
    reason: { code: 'CLIENT_REJECTED', message: expect.stringContaining('part rejected') },
  })
})

test('retries only the part that was busy', async () => {
  const fake = await cluster()
  enableMultiQueue(fake)
  const producer = await producerOf(fake)
  let rejections = 1
  const reject = ({ topic }: SendPart) => (topic === 'V' && rejections-- > 0 ? { code: 2, remark: 'busy' } : undefined)
  enableMultiQueue(fake, (call) => storeParts(fake, call, reject))
  await sendAll(producer, 'x')
  for (const topic of TOPICS) expect(fake.bodies(topic).filter((body) => body === 'x')).toHaveLength(1)
})

test.each([
  ['busy', 2],
  ['no longer the leader', 14],
])('retries without duplicates if the broker is %s', async (_what, code) => {
  const fake = await cluster()
  enableMultiQueue(fake)
  const producer = await producerOf(fake)
  let rejections = 1
  enableMultiQueue(fake, () => (rejections-- > 0 ? { code, remark: 'no' } : undefined))
  const results = await Promise.all(TOPICS.map((topic) => producer.send({ topic, body: 'x' })))
  expect(results.every(({ mayBeDuplicate }) => !mayBeDuplicate)).toBe(true)
  for (const topic of TOPICS) expect(fake.bodies(topic).filter((body) => body === 'x')).toHaveLength(1)
})

test('retries the parts of a busy request together, even on a slow machine', async () => {
  const fake = await cluster()
  enableMultiQueue(fake)
  let draws = 0
  const random = { ...seededRandom(1), next: () => (draws++ % 2) * 0.9 }
  // While the response is processed, each clock read advances time by 20 ms.
  let aheadMs = 0
  let stepMs = 0
  const monotonicMs = (): number => {
    aheadMs += stepMs
    return systemClock.monotonicMs() + aheadMs
  }
  const clock = { ...systemClock, monotonicMs }
  const producer = await producerOf(fake, { random, clock, sendTimeoutMs: 60_000 })
  enableMultiQueue(fake, () => {
    stepMs = sends(fake).length === 1 ? 20 : 0
    return stepMs > 0 ? { code: 2, remark: 'busy' } : undefined
  })
  await sendAll(producer, 'x')
  expect(sends(fake)).toEqual([MANY, MANY])
})

test.each([
  ['is lost', 'disconnect'],
  ['is malformed', { code: 0, header: { storeHost: '7F00000100002A9F' }, body: Buffer.from('noise') }],
  ['has no store host', { code: 0 }],
] as const)('every outcome is unknown if the response %s', async (_what, override) => {
  const fake = await cluster()
  enableMultiQueue(fake)
  const producer = await producerOf(fake, { retryUnknownOutcome: false })
  enableMultiQueue(fake, () => override)
  for (const sent of await Promise.allSettled(TOPICS.map((topic) => producer.send({ topic, body: 'x' })))) {
    expect(sent).toMatchObject({ reason: { code: 'CLIENT_OUTCOME_UNKNOWN' } })
  }
})

test('falls back without duplicates when the broker stops supporting it', async () => {
  const fake = await cluster()
  enableMultiQueue(fake)
  const producer = await producerOf(fake)
  fake.fault = undefined
  await sendAll(producer, 'x')
  await sendAll(producer, 'y')
  expect(sends(fake)).toEqual([MANY, ...Array<number>(8).fill(ONE)])
  for (const topic of TOPICS) expect(fake.bodies(topic).slice(2)).toEqual(['x', 'y'])
})

test('preserves queue order when some messages are sent individually', async () => {
  const fake = await cluster()
  enableMultiQueue(fake)
  const producer = await producerOf(fake)
  const messages = [
    { topic: 'T', body: '0' },
    { topic: 'U', body: 'u' },
    { topic: 'T', body: '1' },
    { topic: 'T', body: '2', properties: { WAIT: 'false' } },
    { topic: 'T', body: '3' },
    { topic: 'V', body: 'v' },
  ]
  await Promise.all([
    ...messages.map((message) => producer.send(message)),
    producer.sendOneway({ topic: 'T', body: '4' }),
  ])
  await expect.poll(() => fake.bodies('T').slice(2)).toEqual(['0', '1', '2', '3', '4'])
  expect(sends(fake)).toContain(MANY)
})

test('limits the request size to batch.maxBytes', async () => {
  const fake = await cluster()
  const sizes: number[] = []
  enableMultiQueue(fake, (call) => void sizes.push(call.body.length))
  const producer = await producerOf(fake, { batch: { maxBytes: 2_000 } })
  sizes.length = 0
  await sendAll(producer, 'x'.repeat(600))
  expect(sizes.length).toBeGreaterThan(1)
  expect(Math.max(...sizes)).toBeLessThanOrEqual(2_000)
})
