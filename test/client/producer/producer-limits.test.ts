/** Producer in-flight limits, cancellation and shutdown. */
import { getEventListeners } from 'node:events'
import { describe, expect, onTestFinished, test } from 'vitest'
import { type Clock, systemClock } from '../../../src/lib/clock.ts'
import { errorCode } from '../../../src/lib/errors.ts'
import { RequestCode } from '../../../src/remoting/codes.ts'
import type { Call } from '../../../src/remoting/route.ts'
import { stored } from '../../support/fake-fields.ts'
import { FrozenClock } from '../../support/frozen-clock.ts'
import { clusterWithTopic, isSend, producerOf } from '../../support/sending.ts'
import { until } from '../../support/until.ts'

const message = { topic: 'T', body: 'x' }
/** Header fields of a pushed reply, except for its properties. */
const replyHeader = {
  producerGroup: 'P',
  topic: 'T',
  defaultTopic: 'TBW102',
  defaultTopicQueueNums: 4,
  queueId: 0,
  sysFlag: 0,
  bornTimestamp: 0,
  flag: 0,
  bornHost: '127.0.0.1:1',
  storeHost: '127.0.0.1:1',
  storeTimestamp: 0,
}

describe('waitForCapacity', () => {
  test('respects maxInFlightBytes', async () => {
    const fake = await clusterWithTopic()
    const producer = await producerOf(fake, { maxInFlightBytes: 10_000 })
    const sends: Promise<unknown>[] = []
    for (let n = 0; n < 50; n++) {
      await producer.waitForCapacity(1_200)
      sends.push(producer.send({ topic: 'T', body: 'x'.repeat(1_000) }))
    }
    await Promise.all(sends)
    await producer.waitForCapacity()
    expect(producer.inFlight).toBe(0)
  })

  test('admits concurrent waiters one at a time', async () => {
    const producer = await producerOf(await clusterWithTopic(), { maxInFlight: 2 })
    const work = async (): Promise<unknown> => {
      await producer.waitForCapacity()
      return producer.send(message)
    }
    expect(await Promise.all([...Array(20).keys()].map(work))).toHaveLength(20)
  })

  test('resolves when a pending send is aborted', async () => {
    const producer = await producerOf(await clusterWithTopic(), { maxInFlight: 1, batch: { lingerMs: 20 } })
    const controller = new AbortController()
    const sending = producer.send(message, { signal: controller.signal })
    const capacity = producer.waitForCapacity()
    controller.abort()
    await expect(sending).rejects.toMatchObject({ code: 'CLIENT_ABORTED' })
    await capacity
  })
})

test.each([{}, { batch: false }] as const)(
  'retrying an overload in a tight loop does not starve the event loop, %o',
  async (options) => {
    const fake = await clusterWithTopic()
    const producer = await producerOf(fake, { maxInFlight: 3, maxInFlightBytes: 1_000, ...options })
    fake.fault = (call) => (isSend(call.code) ? 'silence' : undefined)
    void producer.send(message).catch(errorCode)
    await until('the send', () => fake.requests.some(isSend))
    for (const attempt of [
      () => producer.sendBatch([message, message, message]),
      () => producer.send({ topic: 'T', body: 'x'.repeat(1_000) }),
    ]) {
      const others: string[] = []
      setImmediate(() => others.push('ran'))
      for (let tries = 0; tries < 1_000 && others.length === 0; tries++) {
        await producer.waitForCapacity(1)
        await expect(attempt()).rejects.toMatchObject({ code: 'CLIENT_OVERLOADED' })
      }
      expect(others).toEqual(['ran'])
    }
  },
)

test('an overload rejects individual messages, not the whole automatic batch', async () => {
  const fake = await clusterWithTopic()
  const producer = await producerOf(fake, { maxInFlightBytes: 1_000 })
  const heavy = { ...message, properties: { weight: 'x'.repeat(200) } }
  const results = await Promise.allSettled([1, 2, 3, 4].map(() => producer.send(heavy)))
  expect(results.map(({ status }) => status)).toEqual(['fulfilled', 'fulfilled', 'fulfilled', 'rejected'])
})

test.each([{}, { batch: false }] as const)(
  'accepts an oversized send if nothing else is in flight, %o',
  async (options) => {
    const producer = await producerOf(await clusterWithTopic(), { maxInFlight: 2, maxInFlightBytes: 1_000, ...options })
    const heavy = { topic: 'T', body: 'x'.repeat(2_000) }
    for (let n = 0; n < 3; n++) {
      await producer.waitForCapacity()
      const results = await Promise.allSettled([producer.send(heavy), producer.send(heavy)])
      expect(results.map(({ status }) => status)).toEqual(['fulfilled', 'rejected'])
    }
    await producer.waitForCapacity()
    expect(await producer.sendBatch([message, message, message])).toHaveLength(3)
  },
)

test.each([{}, { batch: false }] as const)(
  'an explicit batch cannot take the capacity of earlier pending messages, %o',
  async (options) => {
    const fake = await clusterWithTopic()
    fake.createTopic('U')
    const producer = await producerOf(fake, { maxInFlight: 3, ...options })
    const batch = [message, message, message, message]
    const pending = ['one', 'two'].map((body) => producer.send({ topic: 'U', body }))
    const results = await Promise.allSettled([...pending, producer.sendBatch(batch)])
    expect(results.map(({ status }) => status)).toEqual(['fulfilled', 'fulfilled', 'rejected'])
    expect(await producer.sendBatch(batch)).toHaveLength(4)
  },
)

test('completed operations leave no listeners on a shared signal', async () => {
  const { signal } = new AbortController()
  const producer = await producerOf(await clusterWithTopic(), { maxBodyBytes: 100 })
  await producer.send(message, { signal })
  await producer.sendBatch([message], { signal })
  const large = { topic: 'T', body: 'x'.repeat(101) }
  await expect(producer.send(large, { signal })).rejects.toMatchObject({ code: 'CLIENT_MESSAGE_ILLEGAL' })
  const many = Array.from({ length: 20 }, () => message)
  await expect(producer.sendBatch(many, { signal })).rejects.toMatchObject({ code: 'CLIENT_MESSAGE_ILLEGAL' })
  await producer.close({ signal })
  expect(getEventListeners(signal, 'abort')).toEqual([])
})

test('a throwing callback does not block other callbacks or close', async () => {
  const thrown: unknown[] = []
  const previous = process.listeners('uncaughtException')
  process.removeAllListeners('uncaughtException')
  process.on('uncaughtException', (error) => thrown.push(error))
  onTestFinished(() => {
    process.removeAllListeners('uncaughtException')
    for (const listener of previous) process.on('uncaughtException', listener)
  })
  const producer = await producerOf(await clusterWithTopic())
  let calls = 0
  for (let n = 0; n < 3; n++) {
    producer.sendCallback(message, () => {
      calls += 1
      throw new Error(`${n}`)
    })
  }
  await producer.close()
  expect([calls, thrown]).toEqual([3, [0, 1, 2].map((n) => new Error(`${n}`))])
})

describe('a second close', () => {
  test('also waits for in-flight sends', async () => {
    const fake = await clusterWithTopic()
    const held: Call[] = []
    fake.fault = (call) => (isSend(call.code) && held.push(call) > 0 ? 'silence' : undefined)
    const producer = await producerOf(fake)
    const order: string[] = []
    const sending = producer.send(message).then(() => order.push('sent'))
    await until('the send', () => held.length === 1)
    const closing = [producer.close(), producer.close().then(() => order.push('closed'))]
    held[0]?.respond({ code: 0, header: stored(0, 0, '7F00000100002A9F0000000000000000') })
    await Promise.all([sending, ...closing])
    expect(order).toEqual(['sent', 'closed'])
  })

  test('with an aborted signal fails in-flight sends', async () => {
    const fake = await clusterWithTopic()
    fake.fault = (call) => (isSend(call.code) ? 'silence' : undefined)
    const producer = await producerOf(fake)
    const sending = producer.send(message).catch(errorCode)
    await until('the send', () => fake.requests.some(isSend))
    const first = producer.close()
    await producer.close({ signal: AbortSignal.abort() })
    expect(producer.inFlight).toBe(0)
    await first
    expect(await sending).toBe('CLIENT_OUTCOME_UNKNOWN')
  })

  test('with an aborted signal does not wait for unregistration', async () => {
    const fake = await clusterWithTopic()
    fake.fault = ({ code }) => (code === RequestCode.UNREGISTER_CLIENT ? 'silence' : undefined)
    // The clock stands still, so no timeout ends the wait.
    const producer = await producerOf(fake, { clock: new FrozenClock() })
    await producer.send(message)
    const first = producer.close()
    await until('UNREGISTER_CLIENT', () => fake.requests.includes(RequestCode.UNREGISTER_CLIENT))
    let isClosed = false
    void Promise.all([first, producer.close({ signal: AbortSignal.abort() })]).then(() => {
      isClosed = true
    })
    await expect.poll(() => isClosed).toBe(true)
  })
})

describe('request', () => {
  test('is not sent after it has timed out', async () => {
    const fake = await clusterWithTopic()
    const producer = await producerOf(fake)
    await producer.send({ topic: 'T', body: 'before' })
    fake.fault = (call) => (isSend(call.code) ? { code: 14, remark: 'not leader' } : undefined)
    const requesting = producer.request({ topic: 'T', body: 'ask' }, { timeoutMs: 50 })
    await expect(requesting).rejects.toMatchObject({ code: 'CLIENT_NO_REPLY' })
    fake.fault = undefined
    await producer.send({ topic: 'T', body: 'after' })
    await producer.close()
    expect(fake.bodies('T')).toEqual(['before', 'after'])
  })

  test('times out, and is not sent, if registration hangs', async () => {
    const fake = await clusterWithTopic()
    const silent: Call[] = []
    fake.fault = (call) => (call.code === RequestCode.HEART_BEAT && silent.push(call) > 0 ? 'silence' : undefined)
    const producer = await producerOf(fake, { requestTimeoutMs: 60_000 })
    const requesting = producer.request({ topic: 'T', body: 'ask' }, { timeoutMs: 50 })
    await expect(requesting).rejects.toMatchObject({ code: 'CLIENT_NO_REPLY' })
    for (const call of silent) call.respond({ code: 0 })
    await producer.send({ topic: 'T', body: 'after' })
    expect(fake.bodies('T')).toEqual(['after'])
  })

  test('accepts a reply that arrived during a process pause', async () => {
    const fake = await clusterWithTopic()
    const timeouts: (() => void)[] = []
    const clock: Clock = {
      ...systemClock,
      after(delayMs, run) {
        if (delayMs === 4_321) timeouts.push(run)
        return systemClock.after(delayMs, run)
      },
    }
    const producer = await producerOf(fake, { clock })
    const requesting = producer.request({ topic: 'T', body: 'ask' }, { timeoutMs: 4_321 })
    const [requested] = await until('the request', () => fake.drafts('T').length > 0 && fake.drafts('T'))
    const properties = requested?.properties.toString() ?? ''
    const header = { ...replyHeader, properties }
    fake.notifyClients(RequestCode.PUSH_REPLY_MESSAGE_TO_CLIENT, header, Buffer.from('answer'))
    // Fire the timeout after the reply is written but before it is read.
    setImmediate(() => timeouts[0]?.())
    expect((await requesting).body.toString()).toBe('answer')
  })

  test('rejects on abort, and is not sent if already aborted', async () => {
    const fake = await clusterWithTopic()
    const producer = await producerOf(fake)
    const controller = new AbortController()
    const { signal } = controller
    const requesting = producer.request({ topic: 'T', body: 'one' }, { timeoutMs: 60_000, signal })
    await until('the request', () => fake.bodies('T').length === 1)
    controller.abort()
    await expect(requesting).rejects.toMatchObject({ code: 'CLIENT_ABORTED' })
    await expect(producer.request({ topic: 'T', body: 'two' }, { signal })).rejects.toMatchObject({
      code: 'CLIENT_ABORTED',
    })
    await producer.close()
    expect([fake.bodies('T'), getEventListeners(signal, 'abort')]).toEqual([['one'], []])
  })

  test('is not sent if too many requests are pending', async () => {
    const fake = await clusterWithTopic()
    const producer = await producerOf(fake, { maxInFlight: 1 })
    const first = producer.request({ topic: 'T', body: 'one' }, { timeoutMs: 60_000 }).catch(errorCode)
    await until('the first request', () => fake.bodies('T').length === 1 && producer.inFlight === 0)
    await expect(producer.request({ topic: 'T', body: 'two' })).rejects.toMatchObject({ code: 'CLIENT_OVERLOADED' })
    await producer.close()
    expect([await first, fake.bodies('T')]).toEqual(['CLIENT_CLOSED', ['one']])
  })
})

test('rejects an invalid topic every time, despite the validation cache', async () => {
  const producer = await producerOf(await clusterWithTopic())
  const outcomes: unknown[] = []
  for (const topic of ['T', 'a b', 'a b', 'T']) {
    outcomes.push(await producer.send({ topic, body: 'x' }).then(({ status }) => status, errorCode))
  }
  expect(outcomes).toEqual(['SEND_OK', 'CLIENT_MESSAGE_ILLEGAL', 'CLIENT_MESSAGE_ILLEGAL', 'SEND_OK'])
})
