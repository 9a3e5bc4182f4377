/** What consumers leave behind, and what they survive. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { getEventListeners } from 'node:events'
import { setImmediate as turn } from 'node:timers/promises'
import { expect, onTestFinished, test } from 'vitest'
import { PopConsumer } from '../../../src/client/consumer/pop-consumer.ts'
import { PushConsumer } from '../../../src/client/consumer/push-consumer.ts'
import { field } from '../../../src/client/core/java-json.ts'
import { systemClock, type Clock } from '../../../src/lib/clock.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { RequestCode } from '../../../src/remoting/codes.ts'
import type { Call } from '../../../src/remoting/route.ts'
import { FakeCluster, type Fault } from '../../support/fake-broker.ts'
import { opened } from '../../support/open.ts'
import { RecordedLog } from '../../support/recorded-log.ts'
import { clusterWithTopic } from '../../support/sending.ts'
import { until } from '../../support/until.ts'

const isCommit = (code: number): boolean => code === RequestCode.UPDATE_CONSUMER_OFFSET

test.each([PushConsumer, PopConsumer])('a signal that lives on keeps no %o that was closed', async (Consumer) => {
  const { namesrv } = await clusterWithTopic()
  const { signal } = new AbortController()
  const consumer = opened(new Consumer({ namesrv, group: 'G' }))
  await consumer.subscribe('T').run(() => undefined, { signal })
  await consumer.close()
  expect(getEventListeners(signal, 'abort')).toEqual([])
})

test('a pop consumer that is closed while it starts looks for topics no more', async () => {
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

test('a consumer of more topics than it may have loses its connection, and no promise is left alone', async () => {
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
  await until('its queues', () => consumer.assigned.length === 4)
  for (const node of fake.nodes) await fake.kill(node)
  for (let turns = 0; turns < 50; turns++) await turn()
  expect(rejections).toEqual([])
})

test('a consumer whose connection broke says at once that it is back, before others have its queues for long', async () => {
  const fake = await clusterWithTopic()
  const seldom = { heartbeatIntervalMs: 100_000, rebalanceIntervalMs: 3_600_000, routeRefreshMs: 3_600_000 }
  const consumer = opened(new PushConsumer({ namesrv: fake.namesrv, group: 'G', closeTimeoutMs: 100, ...seldom }))
  await consumer.subscribe('T').run(() => undefined)
  await until('its queues', () => consumer.assigned.length === 5)
  fake.clients.clear()
  for (const { server } of fake.nodes) for (const connection of server.connections) connection.close()
  await until('a heartbeat', () => fake.clients.has(consumer.clientId), 5_000)
})

test.each([new Error('no stock'), 'no stock', { status: 503 }, undefined, Object.create(null)])(
  'a handler may throw whatever it likes, as %o: that is said, and its message comes again',
  async (thrown: unknown) => {
    const fake = await clusterWithTopic()
    for (const body of ['a', 'b']) fake.put('T', 0, body)
    const ends: unknown[] = []
    const note = (event: unknown): void => void ends.push(field(event, 'error') instanceof Error)
    subscribe('raftmq:client:consumed', note)
    onTestFinished(() => void unsubscribe('raftmq:client:consumed', note))
    const log = new RecordedLog()
    const consumer = opened(new PushConsumer({ namesrv: fake.namesrv, group: 'G', from: 'first', log }))
    await consumer.subscribe('T').run(() => {
      throw thrown
    })
    await until('both come again', () => fake.sentBack.length >= 2)
    await consumer.close()
    expect(log.texts).toEqual(['a handler failed: its message comes again, or goes to the dead letters'])
    expect(new Set(ends)).toEqual(new Set([true]))
  },
)

test('a consumer of many queues has Node warn of no leak, neither while all of them pause nor when it stores their places', async () => {
  const warned: string[] = []
  const note = ({ name }: Error): void => void warned.push(name)
  process.on('warning', note)
  onTestFinished(() => void process.off('warning', note))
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

test('an iteration that is left while it waits for a message takes none, and the next one has it', async () => {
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

test('commits do not pile up while a broker does not answer them', async () => {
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
  await until('its queues', () => consumer.assigned.length === 5)
  fake.fault = ({ code }) => (isCommit(code) ? 'silence' : undefined)
  for (let times = 0; times < 50; times++) commit?.()
  await expect(consumer.commit()).rejects.toMatchObject({ code: 'CLIENT_TIMEOUT' })
  // Of five queues, once by the interval and once by the program.
  expect(fake.requests.filter(isCommit).length).toBeLessThanOrEqual(20)
})

test('queues that are given up together are stored together', async () => {
  const fake = await clusterWithTopic()
  const options = { namesrv: fake.namesrv, group: 'G', from: 'first', closeTimeoutMs: 100 } as const
  const consumer = opened(new PushConsumer(options))
  await consumer.subscribe('T').run(() => undefined)
  await until('its queues', () => consumer.assigned.length === 5)
  const held: Call[] = []
  fake.fault = (call) => (isCommit(call.code) && held.push(call) > 0 ? 'silence' : undefined)
  consumer.unsubscribe('T')
  await until('a commit of each', () => held.length === 4, 2_000)
  fake.fault = undefined
  for (const call of held) call.respond({ code: 0 })
})

/** A consumer that stores its places often, and warns by a clock that a test sets forward. */
async function storing(fault?: Fault) {
  const fake = await clusterWithTopic()
  let laterMs = 0
  const clock: Clock = { ...systemClock, monotonicMs: () => systemClock.monotonicMs() + laterMs }
  const log = new RecordedLog()
  fake.fault = fault
  const options = { namesrv: fake.namesrv, group: 'G', from: 'first', commitIntervalMs: 20, clock, log } as const
  const consumer = opened(new PushConsumer(options).subscribe('T'))
  await consumer.run(() => undefined)
  const commits = (): number => fake.requests.filter(isCommit).length
  const commitsMore = async (times: number): Promise<void> => {
    const before = commits()
    await until('more commits', () => commits() > before + times)
  }
  return { fake, log, consumer, commitsMore, passLater: (ms: number) => (laterMs += ms) }
}

const refuseCommits: Fault = ({ code }) => (isCommit(code) ? { code: 1, remark: 'no' } : undefined)

test('a consumer that cannot store how far it is for long warns of it, once', async () => {
  const { log, commitsMore, passLater } = await storing(refuseCommits)
  await commitsMore(20)
  expect(log.texts).toEqual([])
  passLater(10_000)
  await until('a warning', () => log.texts.length > 0)
  await commitsMore(20)
  expect(log.warnings).toEqual([
    {
      message: 'storing how far queues are consumed fails, and is tried again',
      fields: expect.objectContaining({ group: 'G', forSeconds: 10 }),
    },
  ])
})

test('a consumer that could not store the place of a queue which others have since warns of nothing later', async () => {
  const { fake, log, consumer, commitsMore, passLater } = await storing()
  await until('its queues', () => consumer.assigned.length === 5)
  await consumer.commit()
  fake.fault = refuseCommits
  fake.put('T', 0, 'x')
  await commitsMore(1)
  consumer.unsubscribe('T')
  await until('nothing of T', () => consumer.assigned.length === 1)
  await consumer.commit()
  passLater(10_000)
  fake.put('%RETRY%G', 0, 'x')
  await commitsMore(3)
  expect(log.texts).toEqual([])
})
