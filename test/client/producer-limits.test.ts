/** What a producer may have in flight, and how what is in flight ends. */
import { getEventListeners } from 'node:events'
import { describe, expect, onTestFinished, test } from 'vitest'
import { type Clock, systemClock } from '../../src/lib/clock.ts'
import { errorCode } from '../../src/lib/errors.ts'
import { RequestCode } from '../../src/remoting/codes.ts'
import type { Call } from '../../src/remoting/route.ts'
import { stored } from '../support/fake-fields.ts'
import { clusterWithTopic, isSend, producerOf } from '../support/sending.ts'
import { until } from '../support/until.ts'

const message = { topic: 'T', body: 'x' }
/** What a broker says of a reply besides its properties. */
const replied = {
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

describe('whoever waits for room', () => {
  test('is taken, whatever the messages weigh', async () => {
    const fake = await clusterWithTopic()
    const producer = await producerOf(fake, { maxInFlightBytes: 10_000 })
    const sends: Promise<unknown>[] = []
    for (let n = 0; n < 50; n++) {
      await producer.whenRoom(1_200)
      sends.push(producer.send({ topic: 'T', body: 'x'.repeat(1_000) }))
    }
    await Promise.all(sends)
    await producer.whenRoom()
    expect(producer.inFlight).toBe(0)
  })

  test('is taken, however many do', async () => {
    const producer = await producerOf(await clusterWithTopic(), { maxInFlight: 2 })
    const work = async (): Promise<unknown> => {
      await producer.whenRoom()
      return producer.send(message)
    }
    expect(await Promise.all([...Array(20).keys()].map(work))).toHaveLength(20)
  })

  test('goes on when those before were given up before they left', async () => {
    const producer = await producerOf(await clusterWithTopic(), { maxInFlight: 1, batch: { lingerMs: 20 } })
    const controller = new AbortController()
    const sending = producer.send(message, { signal: controller.signal })
    const room = producer.whenRoom()
    controller.abort()
    await expect(sending).rejects.toMatchObject({ code: 'CLIENT_ABORTED' })
    await room
  })
})

test.each([{}, { batch: false }] as const)(
  'a program that tries again at once what is too much lets others have their turn, %o',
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
      setImmediate(() => others.push('had their turn'))
      for (let tries = 0; tries < 1_000 && others.length === 0; tries++) {
        await producer.whenRoom(1)
        await expect(attempt()).rejects.toMatchObject({ code: 'CLIENT_OVERLOADED' })
      }
      expect(others).toEqual(['had their turn'])
    }
  },
)

test('what one turn sends is refused message by message where it is too much, not as a whole', async () => {
  const fake = await clusterWithTopic()
  const producer = await producerOf(fake, { maxInFlightBytes: 1_000 })
  const heavy = { ...message, properties: { weight: 'x'.repeat(200) } }
  const results = await Promise.allSettled([1, 2, 3, 4].map(() => producer.send(heavy)))
  expect(results.map(({ status }) => status)).toEqual(['fulfilled', 'fulfilled', 'fulfilled', 'rejected'])
})

test.each([{}, { batch: false }] as const)(
  'what is more than may be in flight goes while nothing else does, %o',
  async (options) => {
    const producer = await producerOf(await clusterWithTopic(), { maxInFlight: 2, maxInFlightBytes: 1_000, ...options })
    const heavy = { topic: 'T', body: 'x'.repeat(2_000) }
    for (let n = 0; n < 3; n++) {
      await producer.whenRoom()
      const results = await Promise.allSettled([producer.send(heavy), producer.send(heavy)])
      expect(results.map(({ status }) => status)).toEqual(['fulfilled', 'rejected'])
    }
    await producer.whenRoom()
    expect(await producer.sendBatch([message, message, message])).toHaveLength(3)
  },
)

test.each([{}, { batch: false }] as const)(
  'what leaves at once pushes out nothing that was taken before it, %o',
  async (options) => {
    const fake = await clusterWithTopic()
    fake.createTopic('U')
    const producer = await producerOf(fake, { maxInFlight: 3, ...options })
    const batch = [message, message, message, message]
    const taken = ['one', 'two'].map((body) => producer.send({ topic: 'U', body }))
    const results = await Promise.allSettled([...taken, producer.sendBatch(batch)])
    expect(results.map(({ status }) => status)).toEqual(['fulfilled', 'fulfilled', 'rejected'])
    expect(await producer.sendBatch(batch)).toHaveLength(4)
  },
)

test('a signal that lives on keeps nothing of what has ended', async () => {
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

test('a callback that throws keeps no other from being called, nor the producer open', async () => {
  const thrown: unknown[] = []
  const previous = process.listeners('uncaughtException')
  process.removeAllListeners('uncaughtException')
  process.on('uncaughtException', (error) => thrown.push(error))
  onTestFinished(() => {
    process.removeAllListeners('uncaughtException')
    for (const listener of previous) process.on('uncaughtException', listener)
  })
  const producer = await producerOf(await clusterWithTopic())
  let called = 0
  for (let n = 0; n < 3; n++) {
    producer.sendCallback(message, () => {
      called += 1
      throw new Error(`${n}`)
    })
  }
  await producer.close()
  expect([called, thrown]).toEqual([3, [0, 1, 2].map((n) => new Error(`${n}`))])
})

describe('a producer that is closed again', () => {
  test('waits for what is in flight, too', async () => {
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

  test('with a signal gives up what the first one waits for', async () => {
    const fake = await clusterWithTopic()
    fake.fault = (call) => (isSend(call.code) ? 'silence' : undefined)
    const producer = await producerOf(fake)
    const sending = producer.send(message).catch(errorCode)
    await until('the send', () => fake.requests.some(isSend))
    const first = producer.close()
    await producer.close({ signal: AbortSignal.abort() })
    expect(producer.inFlight).toBe(0)
    await first
    expect(await sending).toBe('CLIENT_UNDECIDED')
  })

  test('with a signal does not wait for a broker that does not answer its goodbye', async () => {
    const fake = await clusterWithTopic()
    fake.fault = ({ code }) => (code === RequestCode.UNREGISTER_CLIENT ? 'silence' : undefined)
    const producer = await producerOf(fake, { requestTimeoutMs: 60_000 })
    await producer.send(message)
    const first = producer.close()
    await until('the goodbye', () => fake.requests.includes(RequestCode.UNREGISTER_CLIENT))
    await producer.close({ signal: AbortSignal.abort() })
    await first
  })
})

describe('a request', () => {
  test('that nobody waits for any more is not sent later', async () => {
    const fake = await clusterWithTopic()
    const producer = await producerOf(fake)
    await producer.send({ topic: 'T', body: 'before' })
    fake.fault = (call) => (isSend(call.code) ? { code: 14, remark: 'not leader' } : undefined)
    const asking = producer.request({ topic: 'T', body: 'ask' }, { timeoutMs: 50 })
    await expect(asking).rejects.toMatchObject({ code: 'CLIENT_NO_REPLY' })
    fake.fault = undefined
    await producer.send({ topic: 'T', body: 'after' })
    await producer.close()
    expect(fake.bodies('T')).toEqual(['before', 'after'])
  })

  test('waits for a broker that does not answer no longer than for its reply, and is not sent then', async () => {
    const fake = await clusterWithTopic()
    const silent: Call[] = []
    fake.fault = (call) => (call.code === RequestCode.HEART_BEAT && silent.push(call) > 0 ? 'silence' : undefined)
    const producer = await producerOf(fake, { requestTimeoutMs: 60_000 })
    const asking = producer.request({ topic: 'T', body: 'ask' }, { timeoutMs: 50 })
    await expect(asking).rejects.toMatchObject({ code: 'CLIENT_NO_REPLY' })
    for (const call of silent) call.respond({ code: 0 })
    await producer.send({ topic: 'T', body: 'after' })
    expect(fake.bodies('T')).toEqual(['after'])
  })

  test('has the reply that came while the process stood still', async () => {
    const fake = await clusterWithTopic()
    const timesOver: (() => void)[] = []
    const clock: Clock = {
      ...systemClock,
      after(delayMs, run) {
        if (delayMs === 4_321) timesOver.push(run)
        return systemClock.after(delayMs, run)
      },
    }
    const producer = await producerOf(fake, { clock })
    const asking = producer.request({ topic: 'T', body: 'ask' }, { timeoutMs: 4_321 })
    const [asked] = await until('the request', () => fake.drafts('T').length > 0 && fake.drafts('T'))
    const properties = asked?.properties.toString() ?? ''
    const header = { ...replied, properties }
    fake.tellClients(RequestCode.PUSH_REPLY_MESSAGE_TO_CLIENT, header, Buffer.from('answer'))
    // The reply has left, and is not read yet.
    setImmediate(() => timesOver[0]?.())
    expect((await asking).body.toString()).toBe('answer')
  })

  test('ends when its signal fires, and one whose signal has fired is not sent', async () => {
    const fake = await clusterWithTopic()
    const producer = await producerOf(fake)
    const controller = new AbortController()
    const { signal } = controller
    const asking = producer.request({ topic: 'T', body: 'one' }, { timeoutMs: 60_000, signal })
    await until('the request', () => fake.bodies('T').length === 1)
    controller.abort()
    await expect(asking).rejects.toMatchObject({ code: 'CLIENT_ABORTED' })
    await expect(producer.request({ topic: 'T', body: 'two' }, { signal })).rejects.toMatchObject({
      code: 'CLIENT_ABORTED',
    })
    await producer.close()
    expect([fake.bodies('T'), getEventListeners(signal, 'abort')]).toEqual([['one'], []])
  })

  test('that is one too many is not sent', async () => {
    const fake = await clusterWithTopic()
    const producer = await producerOf(fake, { maxInFlight: 1 })
    const first = producer.request({ topic: 'T', body: 'one' }, { timeoutMs: 60_000 }).catch(errorCode)
    await until('the first', () => fake.bodies('T').length === 1 && producer.inFlight === 0)
    await expect(producer.request({ topic: 'T', body: 'two' })).rejects.toMatchObject({ code: 'CLIENT_OVERLOADED' })
    await producer.close()
    expect([await first, fake.bodies('T')]).toEqual(['CLIENT_CLOSED', ['one']])
  })
})

test('an illegal topic is refused each time, whatever was sent before it', async () => {
  const producer = await producerOf(await clusterWithTopic())
  const outcomes: unknown[] = []
  for (const topic of ['T', 'a b', 'a b', 'T']) {
    outcomes.push(await producer.send({ topic, body: 'x' }).then(({ status }) => status, errorCode))
  }
  expect(outcomes).toEqual(['SEND_OK', 'CLIENT_MESSAGE_ILLEGAL', 'CLIENT_MESSAGE_ILLEGAL', 'SEND_OK'])
})
