/** Consumer cleanup and resilience. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { getEventListeners } from 'node:events'
import { setImmediate as turn } from 'node:timers/promises'
import { expect, onTestFinished, test } from 'vitest'
import { PopConsumer } from '../../../src/client/consumer/pop-consumer.ts'
import { PushConsumer } from '../../../src/client/consumer/push-consumer.ts'
import { systemClock, type Clock } from '../../../src/lib/clock.ts'
import { isObject } from '../../../src/lib/guards.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { RequestCode } from '../../../src/remoting/codes.ts'
import type { Call } from '../../../src/remoting/route.ts'
import { FakeCluster, type Fault } from '../../support/fake-broker.ts'
import { opened } from '../../support/open.ts'
import { RecordedLog } from '../../support/recorded-log.ts'
import { clusterWithTopic } from '../../support/sending.ts'
import { until } from '../../support/until.ts'

const isCommit = (code: number): boolean => code === RequestCode.UPDATE_CONSUMER_OFFSET

test.each([PushConsumer, PopConsumer])('a closed %o removes its listener from the run signal', async (Consumer) => {
  const { namesrv } = await clusterWithTopic()
  const { signal } = new AbortController()
  const consumer = opened(new Consumer({ namesrv, group: 'G' }))
  await consumer.subscribe('T').run(() => undefined, { signal })
  await consumer.close()
  expect(getEventListeners(signal, 'abort')).toEqual([])
})

test('closing a POP consumer during startup cancels its timers', async () => {
  const timers = new Set<object>()
  const clock: Clock = {
    ...systemClock,
    every(periodMs, run) {
      const timer = systemClock.every(periodMs, run)
      timers.add(timer)
      const cancel = (): void => {
        timers.delete(timer)
        timer.cancel()
      }
      return { cancel }
    },
  }
  const consumer = opened(new PopConsumer({ namesrv: (await clusterWithTopic()).namesrv, group: 'G', clock }))
  const before = timers.size
  const running = consumer.subscribe('T').run(() => undefined)
  while (timers.size === before) await turn()
  await consumer.close()
  await running
  expect(timers.size).toBe(0)
})

test('a connection loss with maxTopics exceeded causes no unhandled rejection', async () => {
  const rejections: unknown[] = []
  const previous = process.listeners('unhandledRejection')
  process.removeAllListeners('unhandledRejection')
  process.on('unhandledRejection', (error) => rejections.push(error))
  onTestFinished(() => {
    process.removeAllListeners('unhandledRejection')
    for (const listener of previous) process.on('unhandledRejection', listener)
  })
  const fake = await clusterWithTopic()
  const consumer = opened(new PushConsumer({ namesrv: fake.namesrv, group: 'G', maxTopics: 1, requestTimeoutMs: 200 }))
  await consumer.subscribe('T').run(() => undefined)
  await until('queues are assigned', () => consumer.assigned.length === 4)
  for (const node of fake.nodes) await fake.kill(node)
  for (let turns = 0; turns < 50; turns++) await turn()
  expect(rejections).toEqual([])
})

test('sends a heartbeat immediately after reconnecting', async () => {
  const fake = await clusterWithTopic()
  const longIntervals = { heartbeatIntervalMs: 100_000, rebalanceIntervalMs: 3_600_000, routeRefreshMs: 3_600_000 }
  const consumer = opened(
    new PushConsumer({ namesrv: fake.namesrv, group: 'G', closeTimeoutMs: 100, ...longIntervals }),
  )
  await consumer.subscribe('T').run(() => undefined)
  await until('queues are assigned', () => consumer.assigned.length === 5)
  fake.clients.clear()
  for (const { server } of fake.nodes) for (const connection of server.connections) connection.close()
  await until('a heartbeat', () => fake.clients.has(consumer.clientId), 5_000)
})

test.each([new Error('no stock'), 'no stock', { status: 503 }, undefined, Object.create(null)])(
  'logs and redelivers when a handler throws %o',
  async (thrown: unknown) => {
    const fake = await clusterWithTopic()
    for (const body of ['a', 'b']) fake.put('T', 0, body)
    const ends: unknown[] = []
    const record = (event: unknown): void => void ends.push(isObject(event) && event['error'] instanceof Error)
    subscribe('raftmq:client:consumed', record)
    onTestFinished(() => void unsubscribe('raftmq:client:consumed', record))
    const log = new RecordedLog()
    const consumer = opened(new PushConsumer({ namesrv: fake.namesrv, group: 'G', from: 'first', log }))
    await consumer.subscribe('T').run(() => {
      throw thrown
    })
    await until('both messages are sent back', () => fake.sentBack.length >= 2)
    await consumer.close()
    expect(log.texts).toEqual(['handler failed; the message will be retried or dead-lettered'])
    expect(new Set(ends)).toEqual(new Set([true]))
  },
)

test('retry delays and commits on many queues cause no listener leak warning', async () => {
  const warned: string[] = []
  const record = ({ name }: Error): void => void warned.push(name)
  process.on('warning', record)
  onTestFinished(() => void process.off('warning', record))
  const fake = opened(await FakeCluster.start())
  fake.createTopic('T', 20)
  for (let queueId = 0; queueId < 20; queueId++) fake.put('T', queueId, 'x')
  const options = { namesrv: fake.namesrv, group: 'G', from: 'first', ordered: true, log: silentLog } as const
  const consumer = opened(new PushConsumer({ ...options, retryPauseMs: 200 }).subscribe('T'))
  const failed = new Set<number>()
  let handled = 0
  await consumer.run(({ queueId }) => {
    if (failed.has(queueId)) handled += 1
    else {
      failed.add(queueId)
      throw new Error('no database')
    }
  })
  await until('all are handled', () => handled === 20)
  await consumer.commit()
  await turn()
  expect(warned).not.toContain('MaxListenersExceededWarning')
})

test('closing an iterator while it waits does not lose the next message', async () => {
  const fake = await clusterWithTopic()
  const consumer = opened(new PushConsumer({ namesrv: fake.namesrv, group: 'G', from: 'first' }).subscribe('T'))
  await consumer.start()
  const left = consumer[Symbol.asyncIterator]()
  const waiting = left.next()
  await left.return?.()
  fake.put('T', 0, 'x')
  expect(await waiting).toEqual({ done: true, value: undefined })
  for await (const { body } of consumer) {
    expect(body.toString()).toBe('x')
    break
  }
})

test('periodic commits do not accumulate while the broker is unresponsive', async () => {
  const fake = await clusterWithTopic()
  let commit: (() => void) | undefined
  const clock: Clock = {
    ...systemClock,
    every(periodMs, run) {
      if (periodMs === 4_321) commit = run
      return systemClock.every(periodMs, run)
    },
  }
  const options = { namesrv: fake.namesrv, group: 'G', from: 'first', requestTimeoutMs: 50, clock } as const
  const consumer = opened(new PushConsumer({ ...options, commitIntervalMs: 4_321 }))
  await consumer.subscribe('T').run(() => undefined)
  await until('queues are assigned', () => consumer.assigned.length === 5)
  fake.fault = ({ code }) => (isCommit(code) ? 'silence' : undefined)
  for (let times = 0; times < 50; times++) commit?.()
  await expect(consumer.commit()).rejects.toMatchObject({ code: 'CLIENT_TIMEOUT' })
  // Five queues, committed by the timer and by the explicit call.
  expect(fake.requests.filter(isCommit).length).toBeLessThanOrEqual(20)
})

test('commits revoked queues concurrently', async () => {
  const fake = await clusterWithTopic()
  const options = { namesrv: fake.namesrv, group: 'G', from: 'first', closeTimeoutMs: 100 } as const
  const consumer = opened(new PushConsumer(options))
  await consumer.subscribe('T').run(() => undefined)
  await until('queues are assigned', () => consumer.assigned.length === 5)
  const held: Call[] = []
  fake.fault = (call) => (isCommit(call.code) && held.push(call) > 0 ? 'silence' : undefined)
  consumer.unsubscribe('T')
  await until('a commit for each queue', () => held.length === 4, 2_000)
  fake.fault = undefined
  for (const call of held) call.respond({ code: 0 })
})

/** A consumer that commits frequently, with a clock that the test can advance. */
async function committingConsumer(fault?: Fault) {
  const fake = await clusterWithTopic()
  let clockOffsetMs = 0
  const clock: Clock = { ...systemClock, monotonicMs: () => systemClock.monotonicMs() + clockOffsetMs }
  const log = new RecordedLog()
  fake.fault = fault
  const options = { namesrv: fake.namesrv, group: 'G', from: 'first', commitIntervalMs: 20, clock, log } as const
  const consumer = opened(new PushConsumer(options).subscribe('T'))
  await consumer.run(() => undefined)
  const commits = (): number => fake.requests.filter(isCommit).length
  const moreCommits = async (times: number): Promise<void> => {
    const before = commits()
    await until('more commits', () => commits() > before + times)
  }
  return {
    fake,
    log,
    consumer,
    moreCommits,
    advanceClock: (ms: number) => {
      clockOffsetMs += ms
    },
  }
}

const rejectCommits: Fault = ({ code }) => (isCommit(code) ? { code: 1, remark: 'no' } : undefined)

test('warns once when commits fail persistently', async () => {
  const { log, moreCommits, advanceClock } = await committingConsumer(rejectCommits)
  await moreCommits(20)
  expect(log.texts).toEqual([])
  advanceClock(10_000)
  await until('a warning', () => log.texts.length > 0)
  await moreCommits(20)
  expect(log.warnings).toEqual([
    {
      message: 'failed to commit offsets; retrying',
      fields: expect.objectContaining({ group: 'G', forSeconds: 10 }),
    },
  ])
})

test('resets the commit failure streak when the failing queue is revoked', async () => {
  const { fake, log, consumer, moreCommits, advanceClock } = await committingConsumer()
  await until('queues are assigned', () => consumer.assigned.length === 5)
  await consumer.commit()
  fake.fault = rejectCommits
  fake.put('T', 0, 'x')
  await moreCommits(1)
  consumer.unsubscribe('T')
  await until('T is unassigned', () => consumer.assigned.length === 1)
  await consumer.commit()
  advanceClock(10_000)
  fake.put('%RETRY%G', 0, 'x')
  await moreCommits(3)
  expect(log.texts).toEqual([])
})
