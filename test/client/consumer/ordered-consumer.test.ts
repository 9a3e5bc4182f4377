import { describe, expect, test } from 'vitest'
import { PushConsumer } from '../../../src/client/consumer/push-consumer.ts'
import type { PushConsumerOptions } from '../../../src/client/consumer/consumer-options.ts'
import { systemClock, type Clock } from '../../../src/lib/clock.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { RequestCode, ResponseCode } from '../../../src/remoting/codes.ts'
import { FakeCluster } from '../../support/fake-broker.ts'
import { FrozenClock } from '../../support/frozen-clock.ts'
import { until } from '../../support/until.ts'
import { opened } from '../../support/open.ts'

/** A cluster with one queue that contains `bodies`. */
async function clusterWith(...bodies: string[]): Promise<FakeCluster> {
  const fake = opened(await FakeCluster.start())
  fake.createTopic('T', 1)
  for (const body of bodies) fake.put('T', 0, body)
  return fake
}

function orderedConsumer(fake: FakeCluster, options: Partial<PushConsumerOptions> = {}): PushConsumer {
  const consumer = new PushConsumer({
    namesrv: fake.namesrv,
    group: 'G',
    from: 'first',
    ordered: true,
    retryPauseMs: 10,
    rebalanceIntervalMs: 60_000,
    closeTimeoutMs: 100,
    ...options,
  })
  opened(consumer)
  return consumer.subscribe('T')
}

describe('ordered consumption', () => {
  test.each([
    ['keeps', 'ignores', false],
    ['releases', 'obeys', true],
  ])('close %s the lock of a handler that %s its signal', async (_verb, _how, obeys) => {
    const fake = await clusterWith('a')
    const unlocked: string[] = []
    fake.fault = ({ code, body }) => {
      if (code === RequestCode.UNLOCK_BATCH_MQ) unlocked.push(body.toString())
      return undefined
    }
    const consumer = orderedConsumer(fake)
    const started = Promise.withResolvers<void>()
    await consumer.run((_message, { signal }) => {
      started.resolve()
      return new Promise((resolve) => obeys && signal.addEventListener('abort', resolve))
    })
    await started.promise
    await consumer.close()
    expect(unlocked.some((body) => body.includes('"topic":"T"'))).toBe(obeys)
  })

  test('handles a queue sequentially while holding its lock', async () => {
    const fake = await clusterWith('a', 'b', 'c', 'd')
    const handled: string[] = []
    let running = 0
    const consumer = orderedConsumer(fake, { pullBatch: 1 })
    await consumer.run(async (message) => {
      running += 1
      expect(running).toBe(1)
      expect(fake.locks.clientOf.get('G T 0')).toBe(consumer.clientId)
      await new Promise(setImmediate)
      handled.push(message.body.toString())
      running -= 1
    })
    await until('all are handled', () => handled.length === 4)
    expect(handled).toEqual(['a', 'b', 'c', 'd'])
  })

  test('retries a failed message before any later one', async () => {
    const fake = await clusterWith('a', 'b', 'c')
    const tries: [string, number][] = []
    await orderedConsumer(fake).run((message, { deliveries }) => {
      tries.push([message.body.toString(), deliveries])
      if (message.body.toString() === 'b' && deliveries < 2) throw new Error('not yet')
    })
    await until('the last message is handled', () => tries.length === 5)
    expect(tries).toEqual([
      ['a', 0],
      ['b', 0],
      ['b', 1],
      ['b', 2],
      ['c', 0],
    ])
    expect(fake.sentBack).toEqual([])
  })

  test('dead-letters a message after maxReconsumeTimes and continues', async () => {
    const fake = await clusterWith('bad', 'good')
    const handled: string[] = []
    const consumer = orderedConsumer(fake, { maxReconsumeTimes: 2 })
    await consumer.run((message) => {
      handled.push(message.body.toString())
      if (message.body.toString() === 'bad') throw new Error('never')
    })
    await until('the valid message', () => handled.includes('good'))
    expect(handled).toEqual(['bad', 'bad', 'bad', 'good'])
    expect(fake.bodies('%DLQ%G')).toEqual(['bad'])
    await consumer.close()
    expect(fake.committed('G', 'T', 0)).toBe(2)
  })

  test.each(['handler', 'loop'])('dead-letters a corrupt body in a %s', async (mode) => {
    const fake = await clusterWith()
    fake.put('T', 0, 'not zstd', '', { sysFlag: 0x201 })
    fake.put('T', 0, 'good')
    const handled: string[] = []
    const consumer = orderedConsumer(fake)
    const readOne = async (): Promise<void> => {
      for await (const message of consumer) if (handled.push(message.body.toString()) > 0) return
    }
    if (mode === 'loop') {
      await expect(readOne()).rejects.toMatchObject({ code: 'MESSAGE_BAD_COMPRESSION' })
      await readOne()
    } else await consumer.run((message) => void handled.push(message.body.toString()))
    await until('the valid message', () => handled.includes('good'))
    expect(fake.bodies('%DLQ%G')).toEqual(['not zstd'])
  })

  test('dead-letters immediately on a negative delayLevel', async () => {
    const fake = await clusterWith('bad', 'good')
    const handled: string[] = []
    await orderedConsumer(fake).run((message, context) => {
      handled.push(message.body.toString())
      context.delayLevel = -1
      if (message.body.toString() === 'bad') throw new Error('hopeless')
    })
    await until('the valid message', () => handled.length === 2)
    expect(fake.bodies('%DLQ%G')).toEqual(['bad'])
  })

  test('handles other queues during a retry delay, even with concurrency 1', async () => {
    const fake = await clusterWith('bad')
    fake.createTopic('U', 1)
    for (let n = 0; n < 5; n++) fake.put('U', 0, `${n}`)
    const handled: string[] = []
    const consumer = orderedConsumer(fake, { concurrency: 1, retryPauseMs: 30_000 }).subscribe('U')
    await consumer.run((message) => {
      handled.push(message.body.toString())
      if (message.body.toString() === 'bad') throw new Error('not now')
    })
    await until('the remaining messages', () => handled.length === 6)
    expect(handled.filter((body) => body !== 'bad')).toEqual(['0', '1', '2', '3', '4'])
  })

  test('finishes the in-flight message before continuing at a reset offset', async () => {
    const fake = await clusterWith('a', 'b', 'c')
    const handled: string[] = []
    const gate = Promise.withResolvers<void>()
    let running = 0
    const consumer = orderedConsumer(fake)
    await consumer.run(async (message) => {
      running += 1
      expect(running).toBe(1)
      handled.push(message.body.toString())
      if (handled.length === 2) await gate.promise
      running -= 1
    })
    await until('the second message is in flight', () => handled.length === 2)
    const body = Buffer.from('{"offsetTable":{{"brokerName":"broker-a","queueId":0,"topic":"T"}:0}}')
    const header = { topic: 'T', group: 'G', timestamp: 0, isForce: true }
    fake.notifyClients(RequestCode.RESET_CONSUMER_CLIENT_OFFSET, header, body)
    await until('the offset is committed', () => fake.committed('G', 'T', 0) === 0)
    expect(handled).toEqual(['a', 'b'])
    gate.resolve()
    await until('all messages are redelivered', () => handled.length === 5)
    expect(handled).toEqual(['a', 'b', 'a', 'b', 'c'])
    expect(fake.locks.clientOf.get('G T 0')).toBe(consumer.clientId)
  })

  test('a handler timeout aborts the signal but keeps the queue blocked', async () => {
    const fake = await clusterWith('slow', 'next')
    const done = Promise.withResolvers<void>()
    const handled: string[] = []
    let signal: AbortSignal | undefined
    await orderedConsumer(fake, { handlerTimeoutMs: 20 }).run(async (message, context) => {
      handled.push(message.body.toString())
      signal ??= context.signal
      if (message.body.toString() === 'slow') await done.promise
    })
    await until('the signal', () => signal?.aborted === true)
    expect(handled).toEqual(['slow'])
    done.resolve()
    await until('the next message', () => handled.length === 2)
    expect(fake.sentBack).toEqual([])
  })

  test('supports iteration', async () => {
    const fake = await clusterWith('a', 'b', 'c')
    const bodies: string[] = []
    for await (const message of orderedConsumer(fake)) if (bodies.push(message.body.toString()) === 3) break
    expect(bodies).toEqual(['a', 'b', 'c'])
  })
})

describe('ordered consumption with manual commit', () => {
  const manual = { autoCommit: false, commitIntervalMs: 5 }

  test('commits only up to the last context.commit()', async () => {
    const fake = await clusterWith('a', 'b', 'commit', 'd')
    const handled: string[] = []
    const consumer = orderedConsumer(fake, manual)
    await consumer.run((message, context) => {
      handled.push(message.body.toString())
      if (message.body.toString() === 'commit') context.commit()
    })
    await until('all are handled', () => handled.length === 4)
    await until('the commit is stored', () => fake.committed('G', 'T', 0) === 3)
    await consumer.close()
    expect(fake.committed('G', 'T', 0)).toBe(3)
    const next: string[] = []
    await orderedConsumer(fake, manual).run((message) => next.push(message.body.toString()))
    await until('the remaining message', () => next.length === 1)
    expect(next).toEqual(['d'])
  })

  test('rollback redelivers uncommitted messages in order without counting a failure', async () => {
    const fake = await clusterWith('a', 'b', 'c', 'd')
    const handled: string[] = []
    let isBroken = true
    const consumer = orderedConsumer(fake, { ...manual, maxReconsumeTimes: 0 })
    await consumer.run((message, context) => {
      const body = message.body.toString()
      handled.push(`${body}${context.deliveries}`)
      if (body === 'a' || body === 'd') context.commit()
      if (body !== 'c' || !isBroken) return
      isBroken = false
      context.rollback()
      throw new Error('the transaction was rolled back')
    })
    await until('the last message', () => handled.includes('d0'))
    expect(handled).toEqual(['a0', 'b0', 'c0', 'b0', 'c0', 'd0'])
    await until('all messages are committed', () => fake.committed('G', 'T', 0) === 4)
    expect(fake.sentBack).toEqual([])
  })

  test('ignores commit() if the handler throws, and retries only that message', async () => {
    const fake = await clusterWith('a', 'b')
    const handled: string[] = []
    let beforeLast: number | undefined
    await orderedConsumer(fake, manual).run((message, context) => {
      handled.push(message.body.toString())
      if (message.body.toString() === 'a') return
      context.commit()
      if (context.deliveries === 0) throw new Error('not yet')
      beforeLast = fake.committed('G', 'T', 0)
    })
    await until('both messages are committed', () => fake.committed('G', 'T', 0) === 2)
    expect([handled, beforeLast ?? 0]).toEqual([['a', 'b', 'b'], 0])
  })

  test('warns when the buffer is full of uncommitted messages, and resumes after a commit', async () => {
    const fake = await clusterWith('a', 'b', 'c', 'd')
    const warnings: string[] = []
    const log = { ...silentLog, warn: (_about: object, text: string) => void warnings.push(text) }
    const handled: string[] = []
    const consumer = orderedConsumer(fake, { ...manual, log, maxMessagesPerQueue: 2, pullBatch: 2 })
    await consumer.run((message) => handled.push(message.body.toString()))
    await until('the warning', () => warnings.length > 0)
    expect([handled, warnings]).toEqual([
      ['a', 'b'],
      ['buffer is full of uncommitted messages; pulling is paused until commit() is called'],
    ])
    await consumer.commit()
    expect(fake.committed('G', 'T', 0)).toBe(2)
    await until('the remaining messages', () => handled.length === 4)
  })

  test('commits the messages that an iterator has moved past', async () => {
    const fake = await clusterWith('a', 'b', 'c')
    const consumer = orderedConsumer(fake, manual)
    for await (const message of consumer) {
      if (message.body.toString() !== 'c') continue
      expect(fake.committed('G', 'T', 0) ?? 0).toBe(0)
      await consumer.commit()
      break
    }
    expect(fake.committed('G', 'T', 0)).toBe(2)
  })
})

describe('queue locks', () => {
  test('waits for a lock held by another member', async () => {
    const fake = await clusterWith('a')
    fake.locks.clientOf.set('G T 0', 'other-member')
    const handled: string[] = []
    const clock = new FrozenClock()
    const consumer = orderedConsumer(fake, { clock })
    await consumer.run((message) => handled.push(message.body.toString()))
    await clock.advanceUntil('the retry topic is assigned', () => consumer.assigned.length === 1)
    expect(handled).toEqual([])
    fake.locks.clientOf.delete('G T 0')
    await clock.advanceUntil('the message', () => handled.length === 1)
  })

  test('losing the lock aborts the handler, skips the commit and resumes at the other member’s offset', async () => {
    const fake = await clusterWith('a', 'b', 'c')
    const handled: string[] = []
    const reasons: unknown[] = []
    const clock = new FrozenClock()
    const consumer = orderedConsumer(fake, { clock, commitIntervalMs: 600_000 })
    await consumer.run(async (message, { signal }) => {
      handled.push(message.body.toString())
      if (message.body.toString() !== 'b') return
      await new Promise((resolve) => signal.addEventListener('abort', resolve, { once: true }))
      reasons.push(signal.reason)
    })
    await clock.advanceUntil('the second message', () => handled.length === 2)
    fake.locks.clientOf.set('G T 0', 'other-member')
    await clock.advanceUntil('the handler is aborted', () => reasons.length === 1)
    expect(reasons).toMatchObject([{ code: 'CLIENT_QUEUE_LOST' }])
    expect(fake.committed('G', 'T', 0)).toBeUndefined()
    fake.offsets.set('G T 0', 2)
    fake.locks.clientOf.delete('G T 0')
    await clock.advanceUntil('the remaining message', () => handled.length === 3)
    expect(handled).toEqual(['a', 'b', 'c'])
  })

  test('releases the lock to a new member only after the handler finishes and commits', async () => {
    const fake = await clusterWith()
    fake.createTopic('T', 2)
    for (let n = 0; n < 8; n++) fake.put('T', n % 2, `${n}`)
    const running = new Map<number, number>()
    const handled: string[] = []
    const gate = Promise.withResolvers<void>()
    const handler = async (message: { queueId: number; body: Buffer; storedTopic: string }): Promise<void> => {
      const { queueId } = message
      running.set(queueId, (running.get(queueId) ?? 0) + 1)
      expect(running.get(queueId)).toBe(1)
      await gate.promise
      handled.push(message.body.toString())
      running.set(queueId, 0)
    }
    const clock = new FrozenClock()
    const first = orderedConsumer(fake, { clock })
    await first.run(handler)
    await clock.advanceUntil('both queues have a message in flight', () => running.size === 2)
    const second = orderedConsumer(fake, { clock })
    await second.run(handler)
    await clock.advanceUntil(
      'one queue is revoked',
      () => first.assigned.filter(({ topic }) => topic === 'T').length === 1,
    )
    expect([...fake.locks.clientOf.values()].filter((client) => client === second.clientId).length).toBeLessThan(2)
    gate.resolve()
    await clock.advanceUntil('the second member starts', () => second.assigned.some(({ topic }) => topic === 'T'))
    await clock.advanceUntil('all are handled', () => handled.length === 8)
    expect(handled.filter((body) => Number(body) % 2 === 0)).toEqual(['0', '2', '4', '6'])
    expect(handled.filter((body) => Number(body) % 2 === 1)).toEqual(['1', '3', '5', '7'])
  })

  test('keeps renewing while close waits for a handler', async () => {
    const fake = await clusterWith('slow')
    const done = Promise.withResolvers<void>()
    const handled: string[] = []
    const clock = new FrozenClock()
    const consumer = orderedConsumer(fake, { clock, closeTimeoutMs: 120_000 })
    await consumer.run((message) => {
      handled.push(message.body.toString())
      return done.promise
    })
    await until('the message is in flight', () => handled.length === 1)
    const closing = consumer.close()
    const renewals = (): number => fake.requests.filter((code) => code === RequestCode.LOCK_BATCH_MQ).length
    const before = renewals()
    await clock.advanceUntil('two more renewals', () => renewals() >= before + 2)
    done.resolve()
    await closing
    expect([fake.locks.clientOf.size, fake.committed('G', 'T', 0)]).toEqual([0, 1])
  })

  test('commit() renews a lock that has expired locally, and fails if that is impossible', async () => {
    const fake = await clusterWith('a')
    let skippedMs = 0
    const clock: Clock = { ...systemClock, monotonicMs: () => systemClock.monotonicMs() + skippedMs }
    const done = Promise.withResolvers<void>()
    let calls = 0
    const consumer = orderedConsumer(fake, { clock, commitIntervalMs: 600_000 })
    await consumer.run(() => {
      calls++
      return done.promise
    })
    await until('the message is in flight', () => calls === 1)
    fake.fault = ({ code }) => (code === RequestCode.LOCK_BATCH_MQ ? { code: ResponseCode.NO_PERMISSION } : undefined)
    skippedMs = 31_000
    done.resolve()
    await new Promise(setImmediate)

    await expect(consumer.commit()).rejects.toMatchObject({ code: 'CLIENT_QUEUE_LOST' })
    expect(fake.committed('G', 'T', 0)).not.toBe(1)
    fake.fault = undefined
    await consumer.commit()
    expect(fake.committed('G', 'T', 0)).toBe(1)
  })

  test('releases locks on close', async () => {
    const fake = await clusterWith('a')
    const consumer = orderedConsumer(fake)
    await consumer.run(() => undefined)
    await until('the lock', () => fake.locks.clientOf.has('G T 0'))
    await consumer.close()
    expect(fake.locks.clientOf.size).toBe(0)
  })

  test('does not lock without ordered', async () => {
    const fake = await clusterWith('a')
    const handled: string[] = []
    await orderedConsumer(fake, { ordered: false }).run((message) => handled.push(message.body.toString()))
    await until('the message', () => handled.length === 1)
    expect(fake.locks.clientOf.size).toBe(0)
  })
})
