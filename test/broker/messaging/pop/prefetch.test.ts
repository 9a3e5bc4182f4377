import { describe, expect, test } from 'vitest'
import type { PopResult } from '../../../../src/broker/foundation/api/shapes.ts'
import { Session } from '../../../../src/gateway/routing/session.ts'
import { sleep } from '../../../../src/lib/clock.ts'
import { encodeBatch } from '../../../../src/message/batch.ts'
import { EXTRA_POP_QUEUE_IDS } from '../../../../src/message/pop-limits.ts'
import { callAsync, type RequestOf } from '../../../../testkit/operations.ts'
import { withTopic } from '../../../gateway/remoting/bindings/topic-harness.ts'

const QUEUES = 4
const PUSH = { prefetchMaxCount: 256 }
const EXTRA = { queueId: EXTRA_POP_QUEUE_IDS[0] ?? 0 }

async function withBacklog(perQueue: number, queues = QUEUES) {
  const harness = withTopic(queues, { options: { popInflightMessageThreshold: 10_000 } })
  const subscription = { topic: 'T', group: 'G' }
  const consumer = (port: number) => {
    const session = new Session({ remoteHost: '127.0.0.1', remotePort: port })
    const context = { principal: { username: '' }, session }
    const held: PopResult[] = []
    /** The number of messages in each answered pop. */
    const counts: number[] = []
    const pop = async (overrides: Partial<RequestOf<'pop'>> = {}): Promise<void> => {
      const request = { ...subscription, queueId: -1, maxCount: 32, invisibleMs: 600_000, waitMs: 15_000, ...overrides }
      void callAsync(harness.broker, 'pop', context, request).then((result) => {
        held.push(result)
        counts.push(result.queues.flatMap(({ offsets }) => offsets).length)
      })
      await harness.turn(20)
    }
    const ackAll = async (): Promise<void> => {
      const acks = held.splice(0).flatMap(({ queues, popTimeMs }) =>
        queues.map(({ queueId, start, offsets }) => {
          return { ...subscription, queueId, queueOffsets: offsets, receipt: { start, popTimeMs, ordered: false } }
        }),
      )
      void callAsync(harness.broker, 'ackBatch', context, { acks })
      await harness.turn(20)
    }
    const consume = async (rounds: number, overrides: Partial<RequestOf<'pop'>> = {}): Promise<void> => {
      for (let round = 0; round < rounds; round++) await pop(overrides).then(ackAll)
    }
    return { context, counts, pop, ackAll, consume }
  }
  const send = async (queueId: number, length: number): Promise<void> => {
    const body = encodeBatch(Array.from({ length }, () => ({ flag: 0, body: Buffer.from('x'), properties: '' })))
    void callAsync(harness.broker, 'send', consumer(0).context, { topic: 'T', queueId, body, isBatch: true, bornMs: 0 })
    await harness.turn(20)
  }
  const advance = async (ms: number): Promise<void> => {
    harness.clock.advance(ms)
    await harness.turn(20)
  }
  if (perQueue > 0) for (let queueId = 0; queueId < queues; queueId++) await send(queueId, perQueue)
  return { harness, consumer, send, advance }
}

describe('a push consumer', () => {
  test('gets as many messages as it has recently settled, and 32 again once it slows down', async () => {
    const { consumer, advance } = await withBacklog(400)
    const fast = consumer(1)
    await fast.consume(6, PUSH)
    await advance(3_000)
    await fast.pop(PUSH)
    expect(fast.counts).toEqual([32, 32, 64, 128, 256, 256, 32])
  })

  test.each([
    [{ prefetchMaxCount: 50 }, 50],
    [{ maxCount: 5, prefetchMaxCount: 5 }, 5],
    [{}, 32],
  ])('never gets more than it has asked for with %j', async (overrides, count) => {
    const fast = (await withBacklog(100)).consumer(1)
    await fast.consume(5, overrides)
    expect(Math.max(...fast.counts)).toBe(count)
  })

  test('that is slow leaves a backlog to a faster one, until it has settled its messages', async () => {
    const { consumer, advance } = await withBacklog(400)
    const slow = consumer(1)
    const fast = consumer(2)
    await slow.pop(PUSH)
    await fast.consume(1, PUSH)
    await slow.pop(PUSH)
    for (let round = 0; round < 5; round++) await advance(200).then(() => fast.consume(1, PUSH))
    expect(slow.counts).toEqual([32])
    await slow.ackAll()
    expect(slow.counts).toEqual([32, 32])
  })

  test('that is slow passes a new message on to a waiting one, unless that has disconnected', async () => {
    const { consumer, send, advance } = await withBacklog(8)
    const slow = consumer(1)
    const idle = consumer(2)
    await slow.pop(PUSH)
    await slow.pop(PUSH)
    await idle.pop(PUSH)
    await advance(1_000)
    await send(0, 1)
    expect([slow.counts, idle.counts]).toEqual([[32], [1]])
    const gone = consumer(3)
    await gone.pop(PUSH)
    gone.context.session.close()
    await advance(500)
    await send(0, 1)
    expect(slow.counts).toEqual([32, 1])
  })

  test('that is slow also yields to a faster one that is busy, but not once that has stopped', async () => {
    const { consumer, advance } = await withBacklog(400)
    const slow = consumer(1)
    const fast = consumer(2)
    await fast.consume(3, PUSH)
    await fast.pop(PUSH)
    await fast.pop(PUSH)
    await slow.pop(PUSH)
    await slow.pop(PUSH)
    await advance(300)
    expect(slow.counts).toEqual([32])
    await advance(5_000)
    expect(slow.counts).toEqual([32, 32])
  })

  test('is not held back if all consumers are busy, because each may have many threads', async () => {
    const { consumer, advance } = await withBacklog(100)
    const both = [consumer(1), consumer(2)]
    for (let round = 0; round < 3; round++) for (const one of both) await one.pop(PUSH)
    await advance(500)
    for (const { counts } of both) expect(counts).toEqual([32, 32, 32])
  })
})

describe('an extra pop', () => {
  test('takes what the first pop of a fast consumer leaves behind', async () => {
    const { consumer, send } = await withBacklog(32)
    const fast = consumer(1)
    await fast.consume(4)
    await fast.pop(EXTRA)
    await send(0, 100)
    expect(fast.counts).toHaveLength(4)
    await fast.pop()
    await fast.pop(EXTRA)
    expect(fast.counts.slice(4)).toEqual([32, 32, 32])
  })

  test('leaves a consumer that slows down with no more messages than RocketMQ would', async () => {
    const { consumer, advance } = await withBacklog(400)
    const java = consumer(1)
    await java.consume(16)
    const heldCount = (): number => java.counts.slice(16).reduce((sum, count) => sum + count, 0)
    await Promise.all(EXTRA_POP_QUEUE_IDS.map((queueId) => java.pop({ queueId })))
    for (const queueId of EXTRA_POP_QUEUE_IDS) await java.pop({ queueId })
    await java.pop()
    await advance(1_000)
    expect(heldCount()).toBe(128)
    // The pop of queue -1 continues first, and is not limited once the messages of extra pops are settled.
    await java.ackAll()
    await advance(5_000)
    await java.ackAll()
    await advance(5_000)
    const answered = java.counts.length
    for (let pops = 0; pops < 6; pops++) await java.pop()
    expect(java.counts.slice(answered)).toEqual([32, 32, 32, 32, 32, 32])
  })

  // A sender gets one message through for each round trip: a round of replication, and the time of its client.
  test.each([
    [1, 1],
    [4, 1],
    [1, 4],
  ])('lets a consumer take 128 messages per round trip of %i and %i ms', async (roundMs, clientMs) => {
    const { harness, consumer, advance } = await withBacklog(800, 8)
    const { context, consume } = consumer(1)
    await consume(16)
    const subscription = { topic: 'T', group: 'G' }
    let count = 0
    const pop = async (queueId: number): Promise<void> => {
      const request = { ...subscription, queueId, maxCount: 32, invisibleMs: 600_000, waitMs: 15_000 }
      const { queues, popTimeMs } = await callAsync(harness.broker, 'pop', context, request)
      await sleep(harness.clock, clientMs)
      void pop(queueId)
      for (const { queueId: source, start, offsets } of queues) {
        const ack = { ...subscription, queueId: source, receipt: { start, popTimeMs, ordered: false } }
        for (const queueOffset of offsets) void callAsync(harness.broker, 'ack', context, { queueOffset, ...ack })
        count += offsets.length
      }
    }
    harness.log.isHolding = true
    for (const queueId of [-1, ...EXTRA_POP_QUEUE_IDS]) void pop(queueId)
    const rounds: (() => void)[][] = []
    const run = async (roundTrips: number): Promise<number> => {
      count = 0
      for (let ms = 0; ms < roundTrips * (roundMs + clientMs); ms++) {
        await advance(1)
        rounds.push(harness.log.held.splice(0))
        if (rounds.length > roundMs) for (const commit of rounds.shift() ?? []) commit()
        await harness.turn(20)
      }
      return count / roundTrips
    }
    await run(10)
    expect(await run(20)).toBe(128)
  })

  test('gives nothing to an application that has chosen a smaller count', async () => {
    const fast = (await withBacklog(100)).consumer(1)
    await fast.consume(4, { maxCount: 4 })
    await fast.pop({ ...EXTRA, maxCount: 4 })
    await fast.pop({ maxCount: 4 })
    expect(fast.counts).toEqual([4, 4, 4, 4, 4])
  })

  test('gives a slow consumer nothing, and ends at its deadline', async () => {
    const { consumer, advance } = await withBacklog(100)
    const slow = consumer(1)
    for (const queueId of EXTRA_POP_QUEUE_IDS) await slow.pop({ queueId })
    await slow.pop()
    await slow.pop()
    expect(slow.counts).toEqual([32, 32])
    await advance(15_500)
    expect(slow.counts).toEqual([32, 32, ...EXTRA_POP_QUEUE_IDS.map(() => 0)])
  })
})
