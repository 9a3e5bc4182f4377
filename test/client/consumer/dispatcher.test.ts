import { AsyncLocalStorage } from 'node:async_hooks'
import { setImmediate as turn } from 'node:timers/promises'
import { expect, onTestFinished, test } from 'vitest'
import { PushConsumer } from '../../../src/client/consumer/push-consumer.ts'
import { channels } from '../../../src/client/core/diagnostics.ts'
import { systemClock } from '../../../src/lib/clock.ts'
import { opened } from '../../support/open.ts'
import { RecordedLog } from '../../support/recorded-log.ts'
import { clusterWithTopic } from '../../support/sending.ts'
import { until } from '../../support/until.ts'

test.each([true, false])('a queue with much to handle does not keep others waiting (in order: %s)', async (ordered) => {
  const fake = await clusterWithTopic()
  for (let n = 0; n < 2_000; n++) fake.put('T', 0, `${n}`)
  fake.put('T', 1, 'other')
  const options = { namesrv: fake.namesrv, group: 'G', from: 'first', closeTimeoutMs: 100 } as const
  const consumer = opened(new PushConsumer({ ...options, concurrency: 1, ordered }))
  const bodies: string[] = []
  await consumer.subscribe('T').run(async ({ body }) => {
    bodies.push(body.toString())
    await turn()
  })
  await until('the message of the other queue', () => bodies.includes('other'))
  expect(bodies.indexOf('other')).toBeLessThan(1_000)
})

test('what an async handler enters into an AsyncLocalStorage is not there when the next message is handled', async () => {
  const fake = await clusterWithTopic()
  for (let n = 0; n < 5; n++) fake.put('T', 0, `${n}`)
  const tenant = new AsyncLocalStorage<string>()
  onTestFinished(() => tenant.disable())
  const consumer = opened(new PushConsumer({ namesrv: fake.namesrv, group: 'G', from: 'first', concurrency: 1 }))
  const found: unknown[] = []
  await consumer.subscribe('T').run(async ({ body }) => {
    found.push(tenant.getStore())
    tenant.enterWith(`tenant of ${body.toString()}`)
    await turn()
  })
  await until('all messages', () => found.length === 5)
  expect(found).toEqual(Array.from({ length: 5 }, () => undefined))
})

test('a consumer that closes says how many handlers it could not wait for', async () => {
  const fake = await clusterWithTopic()
  for (const queueId of [0, 1]) fake.put('T', queueId, 'x')
  const log = new RecordedLog()
  const consumer = new PushConsumer({ namesrv: fake.namesrv, group: 'G', from: 'first', closeTimeoutMs: 30, log })
  let begun = 0
  await consumer.subscribe('T').run(() => new Promise(() => (begun += 1)))
  await until('both messages', () => begun === 2)
  await consumer.close()
  const message = 'handlers did not end within closeTimeoutMs: their messages come again'
  expect(log.warnings).toEqual([{ message, fields: { group: 'G', handlers: 2 } }])
})

test('of handlers that end at once, one after the other, each is timed by itself', async () => {
  const fake = await clusterWithTopic()
  for (let n = 0; n < 3; n++) fake.put('T', 0, `${n}`)
  let aheadMs = 0
  const clock = { ...systemClock, monotonicMs: () => systemClock.monotonicMs() + aheadMs }
  const seconds: number[] = []
  const note = (event: unknown): void => {
    seconds.push(Math.floor(Number(Reflect.get(Object(event), 'durationMs')) / 1_000))
  }
  channels.consumed.subscribe(note)
  onTestFinished(() => channels.consumed.unsubscribe(note))
  const consumer = opened(new PushConsumer({ namesrv: fake.namesrv, group: 'G', from: 'first', clock }))
  await consumer.subscribe('T').run(({ queueOffset }) => {
    if (queueOffset === 0) aheadMs += 2_000
  })
  await until('all messages', () => seconds.length === 3)
  expect(seconds).toEqual([2, 0, 0])
})
