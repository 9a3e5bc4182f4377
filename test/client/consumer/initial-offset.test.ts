import { expect, test } from 'vitest'
import { PullConsumer } from '../../../src/client/consumer/pull-consumer.ts'
import { PushConsumer } from '../../../src/client/consumer/push-consumer.ts'
import { systemClock } from '../../../src/lib/clock.ts'
import { RequestCode, ResponseCode } from '../../../src/remoting/codes.ts'
import { FakeCluster } from '../../support/fake-broker.ts'
import { opened } from '../../support/open.ts'
import { clusterWithTopic } from '../../support/sending.ts'
import { until } from '../../support/until.ts'

/** Store time of each queue's first message in the fake broker; later messages follow at 1 ms intervals. */
const FIRST_STORED_MS = 1_700_000_000_000

test('from: last receives the first message of a topic created after startup', async () => {
  const fake = opened(await FakeCluster.start())
  const consumer = opened(
    new PushConsumer({
      namesrv: fake.namesrv,
      group: 'G',
      from: 'last',
      closeTimeoutMs: 100,
      rebalanceIntervalMs: 50,
      routeRefreshMs: 50,
      clock: { ...systemClock, nowMs: () => FIRST_STORED_MS },
    }),
  )
  const first = Promise.withResolvers<string>()
  await consumer.subscribe('Later').run((message) => first.resolve(message.body.toString()))
  fake.createTopic('Later')
  fake.put('Later', 0, 'the very first')
  expect(await first.promise).toBe('the very first')
})

test('from: last receives a message sent between startup and queue assignment', async () => {
  const fake = await clusterWithTopic()
  fake.put('T', 0, 'old')
  const consumer = opened(new PushConsumer({ namesrv: fake.namesrv, group: 'G', closeTimeoutMs: 100 }))
  const first = Promise.withResolvers<string>()
  await consumer.subscribe('T').run((message) => first.resolve(message.body.toString()))
  fake.put('T', 0, 'new')
  expect(await first.promise).toBe('new')
})

test('from: last commits the initial offset immediately', async () => {
  const fake = await clusterWithTopic()
  fake.put('T', 0, 'old')
  const options = { namesrv: fake.namesrv, group: 'G', commitIntervalMs: 3_600_000, closeTimeoutMs: 100 }
  const consumer = opened(new PushConsumer(options))
  await consumer.subscribe('T').run(() => new Promise(() => undefined))
  await until('queues are assigned', () => consumer.assigned.length === 5)
  expect([0, 1].map((queueId) => fake.committed('G', 'T', queueId))).toEqual([1, 0])
})

test('from: last commits the initial offset even without autoCommit', async () => {
  const fake = await clusterWithTopic()
  const poll = async (): Promise<string[]> => {
    const consumer = opened(new PullConsumer({ namesrv: fake.namesrv, group: 'G', autoCommit: false }).subscribe('T'))
    const messages = await consumer.poll({ timeoutMs: 100 })
    await consumer.close()
    return messages.map(({ body }) => body.toString())
  }
  fake.put('T', 0, 'old')
  expect(await poll()).toEqual([])
  fake.put('T', 0, 'new')
  expect([await poll(), await poll()]).toEqual([['new'], ['new']])
})

test('retries an unreadable offset instead of starting at the end', async () => {
  const fake = await clusterWithTopic()
  for (const body of ['old', 'new']) fake.put('T', 0, body)
  fake.offsets.set('G T 0', 1)
  let isReadable = false
  fake.fault = ({ code, fields }) => {
    if (code !== RequestCode.QUERY_CONSUMER_OFFSET || fields.get('queueId') !== '0' || isReadable) return undefined
    isReadable = true
    return { code: ResponseCode.SERVICE_NOT_AVAILABLE }
  }
  const consumer = opened(new PushConsumer({ namesrv: fake.namesrv, group: 'G', closeTimeoutMs: 100 }))
  const bodies: string[] = []
  await consumer.subscribe('T').run((message) => void bodies.push(message.body.toString()))
  await until('a message arrives', () => bodies.length > 0)
  expect(bodies).toEqual(['new'])
})

test('from: last skips old messages of a queue that was offline at startup', async () => {
  const fake = await clusterWithTopic()
  const clock = { ...systemClock, nowMs: () => FIRST_STORED_MS + 600_002 }
  const options = { namesrv: fake.namesrv, group: 'G', routeRefreshMs: 50, closeTimeoutMs: 100 }
  const consumer = opened(new PushConsumer({ ...options, clock }))
  const bodies: string[] = []
  await consumer.subscribe('T').run((message) => bodies.push(message.body.toString()))
  fake.topics.get('T')?.queues.push([])
  for (const body of ['old', 'old, too', 'new']) fake.put('T', 4, body)
  await until('the new message', () => bodies.includes('new'))
  expect(bodies).toEqual(['new'])
})
