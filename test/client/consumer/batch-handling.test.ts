/** `runBatches`: what a batch contains, and what happens to its messages after a partial failure. */
import { describe, expect, onTestFinished, test } from 'vitest'
import { AdminConnection } from '../../../src/client/admin/base/connection.ts'
import { channels } from '../../../src/client/core/diagnostics.ts'
import {
  Admin,
  type BatchHandler,
  GroupSettings,
  LiteConsumer,
  PopConsumer,
  Producer,
  PushConsumer,
  type PushConsumerOptions,
  type ReceivedMessage,
} from '../../../src/client/index.ts'
import { present } from '../../../src/lib/assert.ts'
import { systemClock } from '../../../src/lib/clock.ts'
import { errorCode } from '../../../src/lib/errors.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { RequestCode } from '../../../src/remoting/codes.ts'
import { FakeCluster } from '../../support/fake-broker.ts'
import { FrozenClock } from '../../support/frozen-clock.ts'
import { opened } from '../../support/open.ts'
import { until } from '../../support/until.ts'
import { startCluster } from '../../support/cluster.ts'
import { PATIENT_SENDS } from '../../support/tolerate-stalls.ts'

const textOf = (messages: readonly ReceivedMessage[]): string => messages.map(({ body }) => body.toString()).join('')
const named = (messages: readonly ReceivedMessage[], body: string): ReceivedMessage =>
  present(
    messages.find((message) => message.body.toString() === body),
    'the message',
  )

/** Consumes a queue with the messages a to e. The broker accepts returned messages unless `refusesReturns` is set. */
async function consume(
  handler: BatchHandler,
  { maxMessages, refusesReturns, ...options }: Partial<PushConsumerOptions> & Extras = {},
) {
  const fake = opened(await FakeCluster.start())
  fake.createTopic('T', 1)
  for (const body of 'abcde') fake.put('T', 0, body, `UNIQ_KEY\u0001${body}\u0002`)
  const batches: string[] = []
  const returned: string[] = []
  fake.fault = ({ code, fields }) => {
    if (code !== RequestCode.CONSUMER_SEND_MSG_BACK) return undefined
    if (refusesReturns === true) return { code: 16, remark: 'no' }
    returned.push(`${fields.get('originMsgId')} ${fields.get('delayLevel')}`)
    return { code: 0 }
  }
  const defaults = { group: 'G', from: 'first', retryPauseMs: 10, commitIntervalMs: 5, log: silentLog } as const
  const consumer = opened(new PushConsumer({ namesrv: fake.namesrv, closeTimeoutMs: 10, ...defaults, ...options }))
  const record: BatchHandler = (messages, context) => {
    batches.push(textOf(messages))
    return handler(messages, context)
  }
  await consumer.subscribe('T').runBatches(record, { maxMessages })
  const committed = (queueOffset = 5): Promise<unknown> =>
    until('the commit', () => fake.committed('G', 'T', 0) === queueOffset)
  return { consumer, batches, returned, committed }
}

interface Extras {
  readonly maxMessages?: number
  readonly refusesReturns?: boolean
}

test('passes the messages that have arrived, in order and up to maxMessages', async () => {
  const { batches, returned, committed } = await consume((messages) => messages.splice(0), { maxMessages: 2 })
  await committed()
  expect([batches, returned]).toEqual([['ab', 'cd', 'e'], []])
})

test('rejects an invalid maxMessages, and a mark for a message of another batch', async () => {
  await expect(consume(() => undefined, { maxMessages: 0 })).rejects.toMatchObject({ code: 'CLIENT_OPTION' })
  const seen: ReceivedMessage[] = []
  const errors: unknown[] = []
  const { committed } = await consume(
    (messages, { ack }) => {
      seen.push(...messages)
      try {
        ack(named(seen, 'a'))
      } catch (error) {
        errors.push(errorCode(error))
      }
    },
    { maxMessages: 3 },
  )
  await committed()
  expect(errors).toEqual(['CLIENT_OPTION'])
})

describe('without order', () => {
  test('a handler that throws fails the messages that it has not acknowledged', async () => {
    const { returned, committed } = await consume(async (messages, context) => {
      for (const body of 'ad') context.ack(named(messages, body))
      context.delayLevel = 2
      throw new Error('simulated failure')
    })
    await committed()
    expect(returned.toSorted()).toEqual(['b 2', 'c 2', 'e 2'])
  })

  test('a handler that returns fails only the messages that it has marked, and each is reported', async () => {
    const events: unknown[] = []
    const listen = (event: unknown): void => void events.push(event)
    channels.consumed.subscribe(listen)
    onTestFinished(() => channels.consumed.unsubscribe(listen))
    const error = new Error('invalid row')
    const { returned, committed } = await consume((messages, { fail }) => fail(named(messages, 'c'), error))
    await committed()
    expect(returned).toEqual(['c 0'])
    expect(events).toMatchObject([0, 1, 2, 3, 4].map((queueOffset) => ({ queueOffset })))
    expect(events.filter((event) => 'error' in Object(event))).toMatchObject([{ queueOffset: 2, error }])
  })

  test('the offset does not pass a failed message that the broker has not taken back', async () => {
    const { batches, committed } = await consume(
      (messages, { fail }) => (messages.length > 1 ? fail(named(messages, 'c')) : new Promise(() => undefined)),
      { refusesReturns: true },
    )
    await until('the local retry', () => batches.length === 2)
    await committed(2)
    expect(batches).toEqual(['abcde', 'c'])
  })

  test('a handler that times out fails the messages that it has not acknowledged by then', async () => {
    const clock = new FrozenClock()
    const { returned, committed } = await consume(
      async (messages, { ack, signal }) => {
        for (const body of 'abc') ack(named(messages, body))
        await new Promise((resolve) => signal.addEventListener('abort', resolve))
      },
      { clock, handlerTimeoutMs: 1 },
    )
    await clock.advanceUntil('the returns', () => returned.length >= 2)
    await clock.advanceThrough(committed())
    expect(returned.toSorted()).toEqual(['d 0', 'e 0'])
  })

  test('timeouts are checked within the margin before a short visibility timeout', () => {
    const periodsMs: number[] = []
    const clock: typeof systemClock = {
      ...systemClock,
      every(periodMs, run) {
        periodsMs.push(periodMs)
        return systemClock.every(periodMs, run)
      },
    }
    opened(new PopConsumer({ namesrv: '127.0.0.1:1', group: 'G', invisibleMs: 2_000, clock, log: silentLog }))
    expect(periodsMs).toContain(250)
  })
})

describe('in order', () => {
  test('redelivers everything from the first failed message, one at a time', async () => {
    const { batches, returned, committed } = await consume(
      (messages, { ack, fail, deliveries }) => {
        if (deliveries === 0) ack(named(messages, 'e'))
        if (deliveries < 2 && textOf(messages).includes('c')) fail(named(messages, 'c'))
      },
      { ordered: true },
    )
    await committed()
    expect([batches, returned]).toEqual([['abcde', 'c', 'c', 'd', 'e'], []])
  })

  test('dead-letters only the message that fails alone', async () => {
    const { batches, returned, committed } = await consume(
      (messages) => {
        if (textOf(messages).includes('d')) throw new Error('simulated failure')
      },
      { ordered: true, maxReconsumeTimes: 1 },
    )
    await committed()
    expect([batches, returned]).toEqual([['abcde', 'a', 'b', 'c', 'd', 'e'], ['d -1']])
  })

  test('a rollback redelivers the uncommitted batches, and a commit covers the whole batch', async () => {
    let calls = 0
    const { batches, committed } = await consume(
      (_, context) => {
        if (++calls === 2) context.rollback()
        if (calls === 4) context.commit()
      },
      { ordered: true, autoCommit: false, maxMessages: 2 },
    )
    await committed(4)
    expect(batches).toEqual(['ab', 'cd', 'ab', 'cd', 'e'])
  })
})

test.each([
  { ordered: false, expected: ['abcde', 'c'] },
  { ordered: true, expected: ['abcde', 'c', 'd', 'e'] },
])('a POP consumer (ordered: $ordered) gets $expected after a partial failure', async ({ ordered, expected }) => {
  const { namesrv } = opened(await startCluster({ nodes: 1 }))
  await opened(new Admin({ namesrv })).createTopic({ topic: 'T', queues: 1 })
  const producer = opened(new Producer({ namesrv, ...PATIENT_SENDS }))
  await producer.start()
  await producer.sendBatch(Array.from('abcde', (body) => ({ topic: 'T', body })))
  const options = { namesrv, group: 'G', from: 'first', ordered, retryPauseMs: 10, log: silentLog } as const
  const batches: string[] = []
  await opened(new PopConsumer(options))
    .subscribe('T')
    .runBatches((messages, context) => {
      context.delayLevel = 1
      if (batches.push(textOf(messages)) === 1) context.fail(named(messages, 'c'))
    })
  await until('the redeliveries', () => batches.length === expected.length)
  expect(batches).toEqual(expected)
})

test('a lite consumer gets one message per lite topic in a batch, and a failure repeats only that message', async () => {
  const { namesrv } = opened(await startCluster({ nodes: 1 }))
  const connection = opened(new AdminConnection({ namesrv }))
  await new Admin(connection).createTopic({ topic: 'T', queues: 1, messageType: 'LITE' })
  await new GroupSettings(connection).bind('G', { topic: 'T', mode: 'wildcard' })
  const producer = opened(new Producer({ namesrv, ...PATIENT_SENDS }))
  await producer.start()
  for (const body of 'aAbBcC') await producer.send({ topic: 'T', liteTopic: body < 'a' ? 'upper' : 'lower', body })
  const batches: string[] = []
  await opened(new LiteConsumer({ namesrv, group: 'G', topic: 'T', log: silentLog })).runBatches(
    (messages, context) => {
      context.delayLevel = 1
      if (batches.push(textOf(messages)) === 1) context.fail(named(messages, 'a'))
    },
  )
  await until('all messages are handled', () => batches.join('').length === 7)
  expect(batches[0]).toMatch(/^(aA|Aa)$/)
  expect(batches.filter((batch) => /[a-c].*[a-c]|[A-C].*[A-C]/.test(batch))).toEqual([])
  expect([/[A-C]/g, /[a-c]/g].map((other) => batches.join('').replaceAll(other, ''))).toEqual(['aabc', 'ABC'])
})
