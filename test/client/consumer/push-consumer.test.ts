import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { PushConsumer } from '../../../src/client/consumer/push-consumer.ts'
import type { MessageContext, MessageHandler } from '../../../src/client/consumer/message-context.ts'
import type { PushConsumerOptions } from '../../../src/client/consumer/consumer-options.ts'
import type { ReceivedMessage } from '../../../src/client/core/received-message.ts'
import { sleep, systemClock } from '../../../src/lib/clock.ts'
import { compressBody } from '../../../src/message/compression.ts'
import { RaftmqCode, RequestCode } from '../../../src/remoting/codes.ts'
import { FakeCluster } from '../../support/fake-broker.ts'
import { opened } from '../../support/open.ts'
import { clusterWithTopic } from '../../support/sending.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

function consumerOf(fake: FakeCluster, options: Partial<PushConsumerOptions> = {}): PushConsumer {
  const consumer = opened(
    new PushConsumer({
      namesrv: fake.namesrv,
      group: 'G',
      from: 'first',
      closeTimeoutMs: 100,
      ...options,
    }),
  )
  return consumer
}

/** A handler that records messages and can wait for a given count. */
function collector(work?: MessageHandler): {
  handler: MessageHandler
  bodies: string[]
  messages: ReceivedMessage[]
  count(n: number): Promise<void>
} {
  const bodies: string[] = []
  const messages: ReceivedMessage[] = []
  const waiting: { n: number; resolve: () => void }[] = []
  return {
    bodies,
    messages,
    handler(message, context) {
      bodies.push(message.body.toString())
      messages.push(message)
      for (const { n, resolve } of waiting) if (bodies.length >= n) resolve()
      return work?.(message, context)
    },
    count(n) {
      const reached = Promise.withResolvers<void>()
      waiting.push({ n, resolve: () => reached.resolve() })
      if (bodies.length >= n) reached.resolve()
      return reached.promise
    },
  }
}

async function until(holds: () => boolean): Promise<void> {
  while (!holds()) await sleep(systemClock, 5)
}

describe('handler', () => {
  test('receives every message in queue order, with offsets committed on close', async () => {
    const fake = await clusterWithTopic()
    for (let n = 0; n < 40; n++) fake.put('T', n % 4, `${n}`)
    const consumer = consumerOf(fake)
    const received = collector()
    consumer.subscribe('T')
    await consumer.run(received.handler)
    await received.count(40)
    for (let n = 40; n < 60; n++) fake.put('T', n % 4, `${n}`)
    await received.count(60)
    for (const queueId of [0, 1, 2, 3]) {
      const order = received.messages
        .filter((message) => message.queueId === queueId)
        .map((message) => message.queueOffset)
      expect(order).toEqual([...order.keys()])
    }
    await consumer.close()
    expect([0, 1, 2, 3].map((queueId) => fake.committed('G', 'T', queueId))).toEqual([15, 15, 15, 15])
    expect(fake.unregistered).toEqual([consumer.clientId])
  })

  test('receives all message fields', async () => {
    const fake = await clusterWithTopic()
    const properties = 'UNIQ_KEY\u0001ABC\u0002TAGS\u0001red\u0002KEYS\u0001k1 k2\u0002colour\u0001blue\u0002'
    fake.put('T', 1, compressBody(Buffer.from('x'.repeat(9_999)), 'zlib'), properties, { sysFlag: 0x301, flag: 7 })
    const consumer = consumerOf(fake)
    const received = collector()
    await consumer.subscribe('T').run(received.handler)
    await received.count(1)
    const message = received.messages[0]
    expect(message?.body.toString()).toBe('x'.repeat(9_999))
    expect(message).toMatchObject({
      topic: 'T',
      queueId: 1,
      queueOffset: 0,
      brokerName: 'broker-a',
      messageId: 'ABC',
      offsetMessageId: '7F00000100002A9F0000000000000000',
      tag: 'red',
      keys: ['k1', 'k2'],
      flag: 7,
      reconsumeTimes: 0,
      bornTimestampMs: 1_700_000_000_000,
      storeTimestampMs: 1_700_000_000_000,
    })
    expect(message?.property('colour')).toBe('blue')
    expect(message?.properties.get('colour')).toBe('blue')
  })

  test('runs sequentially per queue if ordered, and concurrently by default', async () => {
    for (const ordered of [true, false]) {
      const fake = await clusterWithTopic()
      for (let n = 0; n < 6; n++) fake.put('T', 0, `${n}`)
      let running = 0
      let maxRunning = 0
      const gate = Promise.withResolvers<void>()
      const received = collector(async () => {
        running += 1
        maxRunning = Math.max(maxRunning, running)
        if (!ordered) {
          if (running === 4) gate.resolve()
          await gate.promise
        } else await sleep(systemClock, 10)
        running -= 1
      })
      // With one message per pull, the next one arrives while the previous handler is running.
      const consumer = consumerOf(fake, { ...(ordered && { ordered }), concurrency: 4, pullBatch: 1 })
      await consumer.subscribe('T').run(received.handler)
      await received.count(6)
      expect(maxRunning).toBe(ordered ? 1 : 4)
      await consumer.close()
    }
  })

  test('receives only matching tags, and offsets advance past the rest', async () => {
    const fake = await clusterWithTopic()
    for (let n = 0; n < 10; n++) fake.put('T', 0, `${n}`, `TAGS\u0001${n % 2 === 0 ? 'even' : 'odd'}\u0002`)
    const consumer = consumerOf(fake)
    const received = collector()
    await consumer.subscribe('T', 'even || prime').run(received.handler)
    await received.count(5)
    expect(received.bodies).toEqual(['0', '2', '4', '6', '8'])
    await consumer.close()
    expect(fake.committed('G', 'T', 0)).toBe(10)
  })

  test('a failure redelivers through the retry topic with the original topic name', async () => {
    const fake = await clusterWithTopic()
    fake.put('T', 0, 'bad')
    fake.put('T', 0, 'good')
    const received = collector((message) => {
      if (message.body.toString() === 'bad' && message.reconsumeTimes < 2) throw new Error('not yet')
    })
    const consumer = consumerOf(fake)
    await consumer.subscribe('T').run(received.handler)
    await received.count(4)
    expect(received.bodies.filter((body) => body === 'bad')).toHaveLength(3)
    expect(received.messages.map((message) => message.topic)).toEqual(['T', 'T', 'T', 'T'])
    expect(fake.sentBack).toEqual([
      { group: 'G', offset: 0, delayLevel: 0, maxReconsumeTimes: 16 },
      expect.objectContaining({ group: 'G', delayLevel: 0 }),
    ])
    await consumer.close()
    expect(fake.committed('G', 'T', 0)).toBe(2)
    expect(fake.committed('G', '%RETRY%G', 0)).toBe(2)
  })

  test('can set the redelivery delay', async () => {
    const fake = await clusterWithTopic()
    fake.put('T', 0, 'bad')
    const consumer = consumerOf(fake, { maxReconsumeTimes: 0 })
    await consumer.subscribe('T').run(async (_message: ReceivedMessage, context: MessageContext) => {
      context.delayLevel = 5
      await Promise.reject(new Error('later'))
    })
    await until(() => fake.sentBack.length === 1)
    expect(fake.sentBack).toEqual([{ group: 'G', offset: 0, delayLevel: 5, maxReconsumeTimes: 0 }])
  })

  test('retries locally without committing if send-back fails', async () => {
    const fake = await clusterWithTopic()
    fake.put('T', 0, 'bad')
    fake.fault = (call) => (call.code === RequestCode.CONSUMER_SEND_MSG_BACK ? { code: 1, remark: 'no' } : undefined)
    let fails = 1
    const received = collector(() => {
      if (fails-- > 0) throw new Error('not yet')
    })
    const consumer = consumerOf(fake)
    await consumer.subscribe('T').run(received.handler)
    await received.count(1)
    await consumer.commit()
    expect(fake.committed('G', 'T', 0)).toBe(0)
    await received.count(2)
    await consumer.commit()
    expect(fake.committed('G', 'T', 0)).toBe(1)
  })

  test('a timeout redelivers the message and frees the worker', async () => {
    const fake = await clusterWithTopic()
    fake.put('T', 0, 'slow')
    fake.put('T', 0, 'fast')
    const signals: AbortSignal[] = []
    const received = collector((message, context) => {
      if (message.body.toString() !== 'slow' || message.reconsumeTimes > 0) return undefined
      signals.push(context.signal)
      return new Promise(() => undefined)
    })
    const consumer = consumerOf(fake, { handlerTimeoutMs: 50 })
    await consumer.subscribe('T').run(received.handler)
    await received.count(3)
    expect(signals[0]?.aborted).toBe(true)
    expect([...received.bodies].sort()).toEqual(['fast', 'slow', 'slow'])
  })

  test('a slow handler pauses pulling at the buffer limit', async () => {
    const fake = await clusterWithTopic()
    for (let n = 0; n < 500; n++) fake.put('T', 0, `${n}`)
    const gate = Promise.withResolvers<void>()
    const received = collector(() => gate.promise)
    let pulls = 0
    fake.fault = ({ code, fields }) => {
      if (code === RequestCode.PULL_MESSAGE && fields.get('topic') === 'T' && fields.get('queueId') === '0') pulls++
      return undefined
    }
    const consumer = consumerOf(fake, { maxMessagesPerQueue: 20, pullBatch: 10 })
    await consumer.subscribe('T').run(received.handler)
    await received.count(1)
    await until(() => pulls >= 2)
    await sleep(systemClock, 50)
    expect(pulls).toBe(2)
    gate.resolve()
    await received.count(500)
  })
})

test('pauses pulling at maxSpanPerQueue after an unsettled message', async () => {
  const fake = await clusterWithTopic()
  for (let n = 0; n < 500; n++) fake.put('T', 0, `${n}`)
  const gate = Promise.withResolvers<void>()
  const received = collector((message) => (message.queueOffset === 0 ? gate.promise : undefined))
  const consumer = consumerOf(fake, { maxSpanPerQueue: 40, pullBatch: 10 })
  await consumer.subscribe('T').run(received.handler)
  await received.count(40)
  await consumer.commit()
  expect(received.bodies).toHaveLength(40)
  expect(fake.committed('G', 'T', 0)).toBe(0)
  gate.resolve()
  await received.count(500)
})

describe('initial offset', () => {
  test.each([
    ['first', 'first' as const, ['0', '1', '2', 'new']],
    ['last', 'last' as const, ['new']],
    ['a time', new Date(1_700_000_000_001), ['1', '2', 'new']],
  ])('%s', async (_, from, expected) => {
    const fake = await clusterWithTopic()
    for (let n = 0; n < 3; n++) fake.put('T', 0, `${n}`)
    const consumer = consumerOf(fake, { from })
    const received = collector()
    await consumer.subscribe('T').run(received.handler)
    await until(() => consumer.assigned.length === 5)
    fake.put('T', 0, 'new')
    await received.count(expected.length)
    expect(received.bodies).toEqual(expected)
  })

  test('is ignored if the group has committed offsets', async () => {
    const fake = await clusterWithTopic()
    for (let n = 0; n < 3; n++) fake.put('T', 0, `${n}`)
    fake.offsets.set('G T 0', 2)
    const consumer = consumerOf(fake, { from: 'first' })
    const received = collector()
    await consumer.subscribe('T').run(received.handler)
    await received.count(1)
    expect(received.bodies).toEqual(['2'])
  })
})

describe('iteration', () => {
  test('settles a message on next() and releases the last one when the loop exits', async () => {
    const fake = await clusterWithTopic()
    for (let n = 0; n < 5; n++) fake.put('T', 0, `${n}`)
    const consumer = consumerOf(fake)
    consumer.subscribe('T')
    const bodies: string[] = []
    for await (const message of consumer) {
      bodies.push(message.body.toString())
      if (bodies.length === 3) break
    }
    expect(bodies).toEqual(['0', '1', '2'])
    await consumer.commit()
    expect(fake.committed('G', 'T', 0)).toBe(2)
    for await (const message of consumer) {
      bodies.push(message.body.toString())
      if (bodies.length === 5) break
    }
    expect(bodies).toEqual(['0', '1', '2', '2', '3'])
  })

  test('sends the last message back and commits when the loop exits, if the broker cannot count failures', async () => {
    const fake = await clusterWithTopic()
    fake.fault = ({ code }) => (code === RaftmqCode.CALL_OPERATION ? { code: 3 } : undefined)
    fake.put('T', 0, 'poison')
    for await (const _ of consumerOf(fake).subscribe('T')) break
    expect(fake.sentBack).toMatchObject([{ delayLevel: 0 }])
    expect(fake.committed('G', 'T', 0)).toBe(1)
  })

  test('rejects and redelivers if a message cannot be dead-lettered', async () => {
    const fake = await clusterWithTopic()
    fake.fault = ({ code }) => (code === RequestCode.CONSUMER_SEND_MSG_BACK ? { code: 16 } : undefined)
    fake.put('T', 0, 'poison')
    const consumer = consumerOf(fake, { retryPauseMs: 10 }).subscribe('T')
    let deliveries = 0
    for await (const message of consumer) {
      await expect(consumer.deadLetter(message)).rejects.toMatchObject({ code: 'CLIENT_REJECTED' })
      if (++deliveries === 2) break
    }
    await consumer.commit()
    expect(fake.committed('G', 'T', 0) ?? 0).toBe(0)
  })

  test('ends when the consumer is closed', async () => {
    const fake = await clusterWithTopic()
    const consumer = consumerOf(fake)
    consumer.subscribe('T')
    await consumer.start()
    const iterating = (async () => {
      for await (const message of consumer) throw new Error(`unexpected message: ${message.body.toString()}`)
      return 'ended'
    })()
    await consumer.close()
    expect(await iterating).toBe('ended')
  })

  test('requires a subscription, as does run()', async () => {
    const consumer = consumerOf(await clusterWithTopic())
    await expect(consumer.run(() => undefined)).rejects.toThrow(
      'the consumer has no subscriptions; call subscribe() first',
    )
    expect(() => consumer[Symbol.asyncIterator]()).toThrow('the consumer has no subscriptions; call subscribe() first')
    await consumer.subscribe('T').run(() => undefined)
  })

  test('cannot be combined with a handler', async () => {
    const fake = await clusterWithTopic()
    const consumer = consumerOf(fake).subscribe('T')
    await consumer.run(() => undefined)
    expect(() => consumer[Symbol.asyncIterator]()).toThrow(expect.objectContaining({ code: 'CLIENT_STATE' }))
  })
})

function queuesOf(consumer: PushConsumer): number {
  return consumer.assigned.filter((queue) => queue.topic === 'T').length
}

describe('group members', () => {
  test('divide the queues and take over from a departing member without loss', async () => {
    const fake = await clusterWithTopic()
    const first = consumerOf(fake)
    const second = consumerOf(fake)
    const received = collector()
    await first.subscribe('T').run(received.handler)
    await second.subscribe('T').run(received.handler)
    await until(() => queuesOf(first) === 2 && queuesOf(second) === 2)
    for (let n = 0; n < 40; n++) fake.put('T', n % 4, `${n}`)
    await received.count(40)
    await first.close()
    await until(() => queuesOf(second) === 4)
    for (let n = 40; n < 60; n++) fake.put('T', n % 4, `${n}`)
    await until(() => new Set(received.bodies).size === 60)
    expect(received.bodies).toHaveLength(60)
  })

  test('commit revoked queues, so that the next owner sees no duplicates', async () => {
    const fake = await clusterWithTopic()
    const first = consumerOf(fake)
    const second = consumerOf(fake)
    const received = collector()
    await first.subscribe('T').run(received.handler)
    for (let n = 0; n < 40; n++) fake.put('T', n % 4, `${n}`)
    await received.count(40)
    await second.subscribe('T').run(received.handler)
    await until(() => queuesOf(first) === 2 && queuesOf(second) === 2)
    for (let n = 40; n < 60; n++) fake.put('T', n % 4, `${n}`)
    await until(() => new Set(received.bodies).size === 60)
    expect(received.bodies).toHaveLength(60)
  })

  test('keep their queues and register again after the broker evicts them', async () => {
    const fake = await clusterWithTopic()
    const consumer = consumerOf(fake, { rebalanceIntervalMs: 20 })
    const received = collector()
    await consumer.subscribe('T').run(received.handler)
    await until(() => consumer.assigned.length === 5)
    fake.clients.clear()
    await until(() => fake.clients.has(consumer.clientId))
    expect(consumer.assigned).toHaveLength(5)
  })
})

describe('broadcast', () => {
  test('delivers every message to every member and stores offsets in a file', async () => {
    const directory = temporaryDirectory()
    const fake = await clusterWithTopic()
    for (let n = 0; n < 8; n++) fake.put('T', n % 4, `${n}`)
    const members = ['a', 'b'].map((name) => {
      const offsetFile = join(directory, `${name}.json`)
      return { consumer: consumerOf(fake, { model: 'broadcast', offsetFile }), received: collector(), offsetFile }
    })
    for (const { consumer, received } of members) await consumer.subscribe('T').run(received.handler)
    for (const { consumer, received, offsetFile } of members) {
      await received.count(8)
      await consumer.close()
      expect(JSON.parse(readFileSync(offsetFile, 'utf8'))).toMatchObject({ offsets: { 'T@broker-a@0': 2 } })
    }
    const again = consumerOf(fake, { model: 'broadcast', offsetFile: join(directory, 'a.json') })
    const got = collector()
    await again.subscribe('T').run(got.handler)
    await until(() => again.assigned.length === 4)
    fake.put('T', 0, 'new')
    await got.count(1)
    expect(got.bodies).toEqual(['new'])
  })

  test.each([
    ['until it succeeds', {}, 20, 0],
    ['only as often as maxReconsumeTimes allows', { maxReconsumeTimes: 1 }, 2, 1],
  ])('retries a failed message %s', async (_how, options, deliveries, committed) => {
    const offsetFile = join(temporaryDirectory(), 'offsets.json')
    const fake = await clusterWithTopic()
    fake.put('T', 0, 'failing')
    const consumer = consumerOf(fake, { model: 'broadcast', offsetFile, retryPauseMs: 10, ...options })
    const received = collector(() => Promise.reject(new Error('the database is down')))
    await consumer.subscribe('T').run(received.handler)
    await received.count(deliveries)
    await consumer.close()
    expect(JSON.parse(readFileSync(offsetFile, 'utf8'))).toMatchObject({ offsets: { 'T@broker-a@0': committed } })
  })
})

describe('leader failover', () => {
  test('resumes pulling from the new leader at the same offset', async () => {
    const fake = await clusterWithTopic({ nodes: 2 })
    const [first, second] = fake.nodes
    if (first === undefined || second === undefined) throw new Error('expected two nodes')
    const consumer = consumerOf(fake)
    const received = collector()
    await consumer.subscribe('T').run(received.handler)
    for (let n = 0; n < 20; n++) fake.put('T', n % 4, `${n}`)
    await received.count(20)
    await fake.kill(first)
    systemClock.after(300, () => {
      fake.leader = second
      for (let n = 20; n < 40; n++) fake.put('T', n % 4, `${n}`)
    })
    await received.count(40)
    expect(received.bodies).toHaveLength(40)
    expect(new Set(received.bodies).size).toBe(40)
    await consumer.close()
    expect(fake.committed('G', 'T', 0)).toBe(10)
  })
})

describe('broker requests', () => {
  test('RESET_CONSUMER_CLIENT_OFFSET rewinds, commits and redelivers', async () => {
    const fake = await clusterWithTopic()
    for (let n = 0; n < 5; n++) fake.put('T', 0, `${n}`)
    const consumer = consumerOf(fake)
    const gate = Promise.withResolvers<void>()
    const received = collector(() => (received.bodies.length > 5 ? gate.promise : undefined))
    await consumer.subscribe('T').run(received.handler)
    await received.count(5)
    await consumer.commit()
    expect(fake.committed('G', 'T', 0)).toBe(5)
    const body = Buffer.from('{"offsetTable":{{"brokerName":"broker-a","queueId":0,"topic":"T"}:3}}')
    fake.notifyClients(
      RequestCode.RESET_CONSUMER_CLIENT_OFFSET,
      { topic: 'T', group: 'G', timestamp: 0, isForce: true },
      body,
    )
    await until(() => fake.committed('G', 'T', 0) === 3)
    await received.count(6)
    gate.resolve()
    await received.count(7)
    expect(received.bodies.slice(5)).toEqual(['3', '4'])
  })

  test('GET_CONSUMER_STATUS_FROM_CLIENT and GET_CONSUMER_RUNNING_INFO respond in fastjson format', async () => {
    const fake = await clusterWithTopic()
    fake.put('T', 0, 'x')
    const consumer = consumerOf(fake)
    const received = collector()
    await consumer.subscribe('T').run(received.handler)
    await received.count(1)
    await until(() => consumer.assigned.length === 5)
    const [connection] = fake.connections()
    const status = await connection?.invoke(
      { code: RequestCode.GET_CONSUMER_STATUS_FROM_CLIENT, header: { topic: 'T', group: 'G' } },
      1_000,
    )
    expect(status?.body.toString()).toContain('{"brokerName":"broker-a","queueId":0,"topic":"T"}:1')
    const info = await connection?.invoke(
      { code: RequestCode.GET_CONSUMER_RUNNING_INFO, header: { consumerGroup: 'G', clientId: consumer.clientId } },
      1_000,
    )
    expect(info?.code).toBe(0)
    expect(info?.body.toString()).toMatch(
      /"mqTable":\{\{"brokerName":"broker-a".*"PROP_CONSUME_TYPE":"CONSUME_PASSIVELY"/,
    )
  })

  test('CONSUME_MESSAGE_DIRECTLY runs the handler and reports the result', async () => {
    const fake = await clusterWithTopic()
    fake.put('T', 0, 'x')
    const consumer = consumerOf(fake)
    const received = collector((message) => {
      if (message.queueOffset === 0 && received.bodies.length > 1) throw new Error('not twice')
    })
    await consumer.subscribe('T').run(received.handler)
    await received.count(1)
    const [connection] = fake.connections()
    const result = await connection?.invoke(
      {
        code: RequestCode.CONSUME_MESSAGE_DIRECTLY,
        header: { consumerGroup: 'G', brokerName: 'broker-a' },
        body: fake.topics.get('T')?.queues[0]?.[0],
      },
      1_000,
    )
    expect(JSON.parse(result?.body.toString() ?? '')).toMatchObject({
      consumeResult: 'CR_THROW_EXCEPTION',
      remark: 'not twice',
    })
  })
})

describe('close', () => {
  test('waits for running handlers, then commits', async () => {
    const fake = await clusterWithTopic()
    fake.put('T', 0, 'x')
    const gate = Promise.withResolvers<void>()
    const received = collector(() => gate.promise)
    const consumer = consumerOf(fake, { closeTimeoutMs: 5_000 })
    await consumer.subscribe('T').run(received.handler)
    await received.count(1)
    const closing = consumer.close()
    gate.resolve()
    await closing
    expect(fake.committed('G', 'T', 0)).toBe(1)
  })

  test('aborts a handler after closeTimeoutMs and does not commit its message', async () => {
    const fake = await clusterWithTopic()
    fake.put('T', 0, 'x')
    let signal: AbortSignal | undefined
    const received = collector((_message, context) => {
      signal = context.signal
      return new Promise(() => undefined)
    })
    const consumer = consumerOf(fake, { closeTimeoutMs: 30 })
    await consumer.subscribe('T').run(received.handler)
    await received.count(1)
    await consumer.close()
    expect(signal?.aborted).toBe(true)
    expect(fake.committed('G', 'T', 0)).toBe(0)
  })

  test('is triggered by the run signal', async () => {
    const fake = await clusterWithTopic()
    const consumer = consumerOf(fake)
    const controller = new AbortController()
    await consumer.subscribe('T').run(() => undefined, { signal: controller.signal })
    controller.abort()
    await until(() => fake.unregistered.length === 1)
  })
})

test('start fails without a subscription', async () => {
  const fake = await clusterWithTopic()
  await expect(consumerOf(fake).start()).rejects.toMatchObject({ code: 'CLIENT_STATE' })
})
