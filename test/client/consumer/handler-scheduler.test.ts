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

test.each([true, false])('a backlogged queue does not starve others (ordered: %s)', async (ordered) => {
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
  await until('the other queue’s message', () => bodies.includes('other'))
  expect(bodies.indexOf('other')).toBeLessThan(1_000)
})

test('AsyncLocalStorage state does not leak between async handlers', async () => {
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

test('close logs the number of unfinished handlers', async () => {
  const fake = await clusterWithTopic()
  for (const queueId of [0, 1]) fake.put('T', queueId, 'x')
  const log = new RecordedLog()
  const consumer = new PushConsumer({ namesrv: fake.namesrv, group: 'G', from: 'first', closeTimeoutMs: 30, log })
  let started = 0
  await consumer.subscribe('T').run(
    () =>
      new Promise(() => {
        started += 1
      }),
  )
  await until('both messages', () => started === 2)
  await consumer.close()
  const message = 'handlers did not finish within closeTimeoutMs; their messages will be redelivered'
  expect(log.warnings).toEqual([{ message, fields: { group: 'G', handlers: 2 } }])
})

test('times consecutive synchronous handlers individually', async () => {
  const fake = await clusterWithTopic()
  for (let n = 0; n < 3; n++) fake.put('T', 0, `${n}`)
  let aheadMs = 0
  const clock = { ...systemClock, monotonicMs: () => systemClock.monotonicMs() + aheadMs }
  const seconds: number[] = []
  const record = (event: unknown): void => {
    seconds.push(Math.floor(Number(Reflect.get(Object(event), 'durationMs')) / 1_000))
  }
  channels.consumed.subscribe(record)
  onTestFinished(() => channels.consumed.unsubscribe(record))
  const consumer = opened(new PushConsumer({ namesrv: fake.namesrv, group: 'G', from: 'first', clock }))
  await consumer.subscribe('T').run(({ queueOffset }) => {
    if (queueOffset === 0) aheadMs += 2_100
  })
  await until('all messages', () => seconds.length === 3)
  expect(seconds).toEqual([2, 0, 0])
})

test.each([
  { handlerMs: 0, isInOneTurn: true },
  { handlerMs: 1, isInOneTurn: false },
])('yields to the event loop by time, not by count ($handlerMs ms per message)', async ({ handlerMs, isInOneTurn }) => {
  const fake = await clusterWithTopic()
  for (let n = 0; n < 256; n++) fake.put('T', 0, `${n}`)
  let nowMs = systemClock.monotonicMs()
  const clock = { ...systemClock, monotonicMs: () => nowMs }
  const consumer = opened(new PushConsumer({ namesrv: fake.namesrv, group: 'G', from: 'first', concurrency: 1, clock }))
  let handled = 0
  let inFirstTurn = 0
  await consumer.subscribe('T').run(() => {
    if (handled++ === 0) {
      setImmediate(() => {
        inFirstTurn = handled
      })
    }
    nowMs += handlerMs
    return Promise.resolve()
  })
  await until('all messages', () => handled === 256 && inFirstTurn > 0)
  expect(inFirstTurn === 256).toBe(isInOneTurn)
})
