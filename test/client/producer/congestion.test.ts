/** How a producer backs off from an overloaded broker. */
import { describe, expect, test } from 'vitest'
import { Congestion, RETRIES_MAX, WINDOW_MIN } from '../../../src/client/producer/congestion.ts'
import type { Producer } from '../../../src/client/producer/producer.ts'
import { type Clock, systemClock } from '../../../src/lib/clock.ts'
import { errorCode } from '../../../src/lib/errors.ts'
import { ResponseCode } from '../../../src/remoting/codes.ts'
import type { Call } from '../../../src/remoting/route.ts'
import { clusterWithTopic, isSend, producerOf } from '../../support/sending.ts'
import { until } from '../../support/until.ts'

const busy = { code: ResponseCode.SYSTEM_BUSY, remark: 'busy' }

/** Starts attempts until the window is full, and returns their number. */
function fill(congestion: Congestion, max = 100_000): number {
  let attempts = 0
  for (; attempts < max && congestion.isWindowOpen; attempts++) congestion.started()
  return attempts
}

function spend(congestion: Congestion, nowMs: number): number {
  let retries = 0
  for (; congestion.mayRetry(nowMs); retries++) congestion.retried()
  return retries
}

describe('Congestion', () => {
  test.each([
    ['busy', 10, 500],
    ['stored', 1_600, 500],
    ['timedOut', 3_000, WINDOW_MIN],
    ['stored', 1_400, 100_000],
    ['other', 3_000, 100_000],
  ] as const)('after 1,000 attempts that end as %s in %i ms, allows %i', (end, nowMs, window) => {
    const congestion = new Congestion(3_000)
    fill(congestion, 1_000)
    for (let n = 0; n < 1_000; n++) congestion.ended(end, 0, nowMs, false)
    expect(fill(congestion)).toBe(window)
  })

  test('doubles the window in each fast round trip', () => {
    const congestion = new Congestion(3_000)
    congestion.started()
    congestion.ended('timedOut', 0, 3_000, false)
    const windows = [3_000, 3_010, 3_020].map((startMs) => {
      const window = fill(congestion)
      for (let n = 0; n < window; n++) congestion.ended('stored', startMs, startMs + 10, false)
      return window
    })
    expect(windows).toEqual([16, 32, 64])
  })

  test('refills the retry budget with time, stored attempts and retries that succeed', () => {
    const congestion = new Congestion(3_000)
    expect([spend(congestion, 0), spend(congestion, 1_000)]).toEqual([RETRIES_MAX, 10])
    for (let n = 0; n < 25; n++) {
      congestion.started()
      congestion.ended('stored', 1_000, 1_000, n < 3)
    }
    expect([spend(congestion, 1_000), spend(congestion, 1e9)]).toEqual([5, RETRIES_MAX])
  })
})

const sendAll = (producer: Producer, count: number): Promise<unknown>[] =>
  Array.from({ length: count }, (_, n) =>
    producer.send({ topic: 'T', body: `${n}` }).then(({ status }) => status, errorCode),
  )

/** A clock whose monotonic time the test can move forward. */
function skewedClock(): Clock & { skewMs: number } {
  const clock = { ...systemClock, skewMs: 0, monotonicMs: (): number => systemClock.monotonicMs() + clock.skewMs }
  return clock
}

test('a broker that stays busy gets only the budgeted retries, and no outcome is unknown', async () => {
  const fake = await clusterWithTopic()
  fake.fault = ({ code }) => (isSend(code) ? busy : undefined)
  const clock = skewedClock()
  const producer = await producerOf(fake, { clock, batch: false, sendTimeoutMs: 600_000, attemptTimeoutMs: 600_000 })
  const startMs = clock.monotonicMs()
  const outcomes = sendAll(producer, 1_000)
  const retries = (): number => fake.requests.filter(isSend).length - 1_000
  await until('retries beyond the initial budget', () => retries() > RETRIES_MAX + 3)
  expect(retries()).toBeLessThanOrEqual(RETRIES_MAX + (clock.monotonicMs() - startMs) / 100)
  clock.skewMs = 400_000
  await until('most sends have failed', () => producer.inFlight < 500)
  clock.skewMs = 600_000
  expect(new Set(await Promise.all(outcomes))).toEqual(new Set(['CLIENT_BUSY']))
})

test('a failover to a leader that is busy at first loses none of thousands of sends', async () => {
  const fake = await clusterWithTopic({ nodes: 2 })
  const [first, second] = fake.nodes
  if (first === undefined || second === undefined) throw new Error('expected two nodes')
  const producer = await producerOf(fake, { batch: false, sendTimeoutMs: 600_000, attemptTimeoutMs: 60_000 })
  let held = 0
  let refusals = 3_000
  fake.fault = ({ code }, node) => {
    if (!isSend(code)) return undefined
    if (node === first) return ++held > 0 ? 'silence' : undefined
    return refusals-- > 0 ? busy : undefined
  }
  const outcomes = sendAll(producer, 3_000)
  await until('the sends', () => held === 3_000)
  await fake.kill(first)
  fake.leader = second
  expect(new Set(await Promise.all(outcomes))).toEqual(new Set(['SEND_OK']))
  expect(fake.bodies('T')).toHaveLength(3_000)
})

test('sends that wait for a congested leader go to its successor', async () => {
  const fake = await clusterWithTopic({ nodes: 2 })
  const [first, second] = fake.nodes
  const producer = await producerOf(fake, { batch: false, sendTimeoutMs: 600_000, attemptTimeoutMs: 60_000 })
  let received = 0
  fake.fault = ({ code }, node) => (isSend(code) && node === first ? (++received === 1 ? busy : 'silence') : undefined)
  const refused = sendAll(producer, 1)
  await until('the retry', () => received === 2)
  const outcomes = sendAll(producer, 100)
  await until('a full window', () => received > WINDOW_MIN)
  fake.leader = second
  expect(new Set(await Promise.all([...refused, ...outcomes]))).toEqual(new Set(['SEND_OK']))
  expect(received).toBe(1 + WINDOW_MIN)
})

test('a send that was refused slowly is not retried with too little time for an answer', async () => {
  const fake = await clusterWithTopic()
  const clock = skewedClock()
  fake.fault = ({ code }) => {
    if (!isSend(code) || clock.skewMs > 0) return undefined
    clock.skewMs = 40_000
    return busy
  }
  const producer = await producerOf(fake, { clock, sendTimeoutMs: 110_000, attemptTimeoutMs: 100_000 })
  expect(await Promise.all(sendAll(producer, 1))).toEqual(['CLIENT_BUSY'])
})

test('a send whose deadline passes before it is written is not written', async () => {
  const fake = await clusterWithTopic()
  const clock = skewedClock()
  const producer = await producerOf(fake, { clock, batch: { maxMessages: 2 } })
  await producer.send({ topic: 'T', body: 'before' })
  const outcomes = sendAll(producer, 2)
  clock.skewMs = 10_000
  expect(await Promise.all(outcomes)).toEqual(['CLIENT_OVERLOADED', 'CLIENT_OVERLOADED'])
  expect(fake.bodies('T')).toEqual(['before'])
})

test('sends that waited for a congested broker are not written just before their deadline, even after waiting for a route', async () => {
  const fake = await clusterWithTopic()
  const clock = skewedClock()
  const producer = await producerOf(fake, { clock, batch: false, sendTimeoutMs: 600_000, attemptTimeoutMs: 200_000 })
  const calls: Call[] = []
  fake.fault = (call) => (isSend(call.code) ? (calls.push(call) === 1 ? busy : 'silence') : undefined)
  const written = sendAll(producer, 1)
  await until('the retry', () => calls.length === 2)
  written.push(...sendAll(producer, WINDOW_MIN - 1))
  await until('a full window', () => calls.length > WINDOW_MIN)
  const waiting = sendAll(producer, 100)
  fake.fault = undefined
  clock.skewMs = 500_000
  // Like a timeout, the first response makes the producer avoid the broker for a moment. The others empty the window.
  for (const [at, call] of calls.slice(1).entries()) {
    call.respond({ code: at === 0 ? ResponseCode.SERVICE_NOT_AVAILABLE : ResponseCode.MESSAGE_ILLEGAL })
  }
  expect(new Set(await Promise.all(waiting))).toEqual(new Set(['CLIENT_OVERLOADED']))
  await Promise.all(written)
})
