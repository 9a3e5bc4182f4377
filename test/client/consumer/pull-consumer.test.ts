import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { AssignedQueues } from '../../../src/client/consumer/assigned-queues.ts'
import { Membership } from '../../../src/client/consumer/membership.ts'
import { OffsetCommits } from '../../../src/client/consumer/offset-commits.ts'
import { PullConsumer } from '../../../src/client/consumer/pull-consumer.ts'
import type { PullConsumerOptions } from '../../../src/client/consumer/pull-options.ts'
import type { MessageQueue } from '../../../src/client/core/message-queue.ts'
import type { ReceivedMessage } from '../../../src/client/core/received-message.ts'
import { RequestCode } from '../../../src/remoting/codes.ts'
import { FakeCluster } from '../../support/fake-broker.ts'
import { until } from '../../support/until.ts'
import { opened } from '../../support/open.ts'

const queue: MessageQueue = { topic: 'T', brokerName: 'broker-a', queueId: 0 }
const second: MessageQueue = { ...queue, queueId: 1 }

/** A topic with two queues; the first holds messages 0, 1, and so on. */
async function clusterWith(count: number): Promise<FakeCluster> {
  const fake = opened(await FakeCluster.start())
  fake.createTopic('T', 2)
  for (let n = 0; n < count; n++) fake.put('T', 0, `${n}`)
  return fake
}

function pullConsumer(fake: FakeCluster, options: Partial<PullConsumerOptions> = {}): PullConsumer {
  const consumer = opened(new PullConsumer({ namesrv: fake.namesrv, group: 'G', from: 'first', ...options }))
  return consumer
}

/** Starts the consumer, and resolves when it has the responses to at least `count` pulls from the first queue. */
async function startAndPull(fake: FakeCluster, consumer: PullConsumer, count: number): Promise<void> {
  let pulls = 0
  fake.fault = ({ code, fields }) => {
    if (code === RequestCode.PULL_MESSAGE && fields.get('topic') === 'T' && fields.get('queueId') === '0') pulls++
    return undefined
  }
  await consumer.start()
  await until(`${count} pulls from the first queue`, () => pulls >= count)
  for (let turn = 0; turn < 50; turn++) await new Promise((resolve) => setImmediate(resolve))
}

const bodies = (messages: readonly ReceivedMessage[]): string[] => messages.map(({ body }) => body.toString())

describe('poll', () => {
  test('returns buffered messages, then waits for more', async () => {
    const fake = await clusterWith(3)
    const consumer = pullConsumer(fake).subscribe('T')
    expect(bodies(await consumer.poll())).toEqual(['0', '1', '2'])
    const next = consumer.poll()
    fake.put('T', 1, 'new')
    expect(bodies(await next)).toEqual(['new'])
  })

  test('honors maxMessages and timeoutMs', async () => {
    const consumer = pullConsumer(await clusterWith(5)).subscribe('T')
    expect(bodies(await consumer.poll({ maxMessages: 2 }))).toEqual(['0', '1'])
    expect(bodies(await consumer.poll())).toEqual(['2', '3', '4'])
    expect(await consumer.poll({ timeoutMs: 20 })).toEqual([])
    expect(await consumer.poll({ timeoutMs: 0 })).toEqual([])
  })

  test('applies the tag filter', async () => {
    const fake = await clusterWith(0)
    for (const tag of ['a', 'b', 'a']) fake.put('T', 0, tag, `TAGS\u0001${tag}\u0002`)
    expect(bodies(await pullConsumer(fake).subscribe('T', 'b').poll())).toEqual(['b'])
  })

  test('rejects on abort and returns no messages on close', async () => {
    const consumer = pullConsumer(await clusterWith(0)).subscribe('T')
    const controller = new AbortController()
    const aborted = consumer.poll({ signal: controller.signal })
    await until('queues are assigned', () => consumer.assigned.length === 2)
    controller.abort()
    await expect(aborted).rejects.toMatchObject({ code: 'CLIENT_ABORTED' })
    const closed = consumer.poll()
    await consumer.close()
    expect(await closed).toEqual([])
    await expect(consumer.poll()).rejects.toMatchObject({ code: 'CLIENT_CLOSED' })
  })

  test('rejects a concurrent poll, a missing subscription and invalid limits', async () => {
    const fake = await clusterWith(0)
    await expect(pullConsumer(fake).poll()).rejects.toMatchObject({
      code: 'CLIENT_STATE',
      message: 'the consumer has no subscriptions; call subscribe() or assign() first',
    })
    const consumer = pullConsumer(fake).subscribe('T')
    const first = consumer.poll({ timeoutMs: 50 })
    await expect(consumer.poll()).rejects.toMatchObject({
      code: 'CLIENT_STATE',
      message: 'another poll is in progress',
    })
    await first
    await expect(consumer.poll({ timeoutMs: -1 })).rejects.toThrow(
      'timeoutMs must be an integer from 0 to 3600000, got -1',
    )
    await expect(consumer.poll({ maxMessages: 0 })).rejects.toThrow(
      'maxMessages must be an integer from 1 to 65536, got 0',
    )
    expect(() => pullConsumer(fake, { pollBatch: 0 })).toThrow('pollBatch must be an integer from 1 to 65536, got 0')
  })

  test('buffers at most maxMessagesPerQueue', async () => {
    const fake = await clusterWith(100)
    const consumer = pullConsumer(fake, { maxMessagesPerQueue: 10, pullBatch: 5 }).subscribe('T')
    await startAndPull(fake, consumer, 2)
    expect(await consumer.poll({ maxMessages: 100 })).toHaveLength(10)
    expect(bodies(await consumer.poll({ maxMessages: 1 }))).toEqual(['10'])
  })
})

test('stops buffering at maxBytesPerQueue, but always buffers one message', async () => {
  const fake = await clusterWith(0)
  for (let n = 0; n < 6; n++) fake.put('T', 0, `${n}`.repeat(2_000))
  const consumer = pullConsumer(fake, { maxBytesPerQueue: 5_000, pullBatch: 1 }).subscribe('T')
  await startAndPull(fake, consumer, 3)
  expect(await consumer.poll({ maxMessages: 100 })).toHaveLength(3)
  const tight = pullConsumer(fake, { group: 'H', maxBytesPerQueue: 1, pullBatch: 1 }).subscribe('T')
  expect(await tight.poll({ maxMessages: 100 })).toHaveLength(1)
})

describe('polled messages', () => {
  test('are consumed at the next poll or commit, and not by close', async () => {
    const fake = await clusterWith(6)
    const consumer = pullConsumer(fake).subscribe('T')
    await consumer.poll({ maxMessages: 2 })
    await consumer.poll({ maxMessages: 1 })
    await until('a commit', async () => {
      await consumer.commit()
      return fake.committed('G', 'T', 0) === 3
    })
    await consumer.poll({ maxMessages: 1 })
    await consumer.poll()
    await consumer.close()
    expect(fake.committed('G', 'T', 0)).toBe(4)
    expect(fake.unregistered).toEqual([consumer.clientId])
    expect(bodies(await pullConsumer(fake).subscribe('T').poll())).toEqual(['4', '5'])
  })

  test('are committed only explicitly without autoCommit', async () => {
    const fake = await clusterWith(4)
    const consumer = pullConsumer(fake, { autoCommit: false, commitIntervalMs: 5 }).subscribe('T')
    await consumer.poll({ maxMessages: 2 })
    await consumer.commit()
    await consumer.poll()
    await consumer.poll({ timeoutMs: 30 })
    await consumer.close()
    expect(fake.committed('G', 'T', 0)).toBe(2)
  })

  test('are redelivered if the loop exits while processing them', async () => {
    const consumer = pullConsumer(await clusterWith(4)).subscribe('T')
    const seen: string[] = []
    for await (const message of consumer) if (seen.push(message.body.toString()) === 2) break
    for await (const message of consumer) if (seen.push(message.body.toString()) === 4) break
    expect(seen).toEqual(['0', '1', '1', '2'])
  })
})

describe('seek and pause', () => {
  test('seeks to an offset, a time, the beginning and the end', async () => {
    const fake = await clusterWith(5)
    const consumer = pullConsumer(fake).subscribe('T')
    await consumer.poll()
    expect(await consumer.seek(queue, 3)).toBe(3)
    expect(bodies(await consumer.poll())).toEqual(['3', '4'])
    expect(await consumer.seekToTime(queue, new Date(1_700_000_000_002))).toBe(2)
    expect(bodies(await consumer.poll())).toEqual(['2', '3', '4'])
    expect(await consumer.seekToBegin(queue)).toBe(0)
    expect(consumer.position(queue)).toBe(0)
    expect(bodies(await consumer.poll({ maxMessages: 1 }))).toEqual(['0'])
    expect(consumer.position(queue)).toBe(1)
    expect(await consumer.seekToEnd(queue)).toBe(5)
    expect(await consumer.poll({ timeoutMs: 20 })).toEqual([])
    await consumer.commit()
    expect(await consumer.committed(queue)).toBe(5)
  })

  test('a seek before assignment overrides the committed offset', async () => {
    const fake = await clusterWith(5)
    fake.offsets.set('G T 0', 1)
    const consumer = pullConsumer(fake).assign([queue])
    await consumer.seek(queue, 4)
    expect(bodies(await consumer.poll())).toEqual(['4'])
  })

  test.each([
    ['assigned', true],
    ['assigned', false],
    ['subscribed', true],
    ['subscribed', false],
  ])('commit stores a seek in a queue that is not read yet (%s, started: %s)', async (kind, isStarted) => {
    const fake = await clusterWith(5)
    const consumer = pullConsumer(fake, { from: 'last' })
    if (kind === 'assigned') consumer.assign([queue])
    else consumer.subscribe('T')
    if (isStarted) await consumer.start()
    await consumer.seek(queue, 2)
    await consumer.commit()
    expect(fake.offsets.get('G T 0')).toBe(2)
  })

  test('commit reports a seek that it cannot store, and ignores one in a queue that is not assigned', async () => {
    const fake = await clusterWith(5)
    const consumer = pullConsumer(fake, { requestTimeoutMs: 2_000 }).assign([queue])
    await consumer.seek(second, 0)
    await consumer.poll({ timeoutMs: 20_000 })
    await consumer.commit()

    const assign = vi.spyOn(AssignedQueues.prototype, 'assign').mockResolvedValue()
    onTestFinished(() => assign.mockRestore())
    await consumer.assign([queue, second]).seek(queue, 1)
    await expect(consumer.commit()).rejects.toThrow('the seek in T@broker-a@1 was not committed')
    expect(fake.offsets.get('G T 0')).toBe(1)
  })

  test('a seek between the creation and the start of a feed is applied', async () => {
    const consumer = pullConsumer(await clusterWith(5)).assign([queue])
    const join = vi.spyOn(Membership.prototype, 'join')
    // The responses that complete the seek and the feed can arrive in the same turn.
    const track = vi.spyOn(OffsetCommits.prototype, 'track').mockImplementationOnce(() => {
      const [membership] = join.mock.contexts
      if (membership instanceof Membership) membership.seek(queue, 4)
    })
    onTestFinished(() => {
      join.mockRestore()
      track.mockRestore()
    })
    expect(bodies(await consumer.poll({ timeoutMs: 20_000 }))).toEqual(['4'])
  })

  test('rejects an out-of-range offset and an invalid date', async () => {
    const consumer = pullConsumer(await clusterWith(5)).assign([queue])
    await expect(consumer.seek(queue, 6)).rejects.toMatchObject({
      code: 'CLIENT_OPTION',
      message: 'queueOffset in T@broker-a@0 must be an integer from 0 to 5, got 6',
    })
    await expect(consumer.seekToTime(queue, new Date('x'))).rejects.toThrow('time must be a valid Date')
  })

  test('a paused queue delivers nothing and keeps its position', async () => {
    const fake = await clusterWith(3)
    fake.put('T', 1, 'other')
    const consumer = pullConsumer(fake).assign([queue, second])
    consumer.pause(queue)
    expect(bodies(await consumer.poll())).toEqual(['other'])
    expect(await consumer.poll({ timeoutMs: 20 })).toEqual([])
    const next = consumer.poll()
    consumer.resume(queue)
    expect(bodies(await next)).toEqual(['0', '1', '2'])
  })
})

describe('assignment', () => {
  test('adding queues keeps the positions of existing ones', async () => {
    const fake = await clusterWith(3)
    fake.put('T', 1, 'other')
    const consumer = pullConsumer(fake)
    const queues = await consumer.queues('T')
    expect(queues).toEqual([queue, second])
    consumer.assign([queue])
    expect(bodies(await consumer.poll())).toEqual(['0', '1', '2'])
    expect(consumer.assigned).toEqual([queue])
    consumer.assign(queues)
    expect(bodies(await consumer.poll())).toEqual(['other'])
  })

  test('assign and subscribe are mutually exclusive', async () => {
    const fake = await clusterWith(0)
    expect(() => pullConsumer(fake).subscribe('T').assign([queue])).toThrow('cannot call assign() after subscribe()')
    expect(() => pullConsumer(fake).assign([queue]).subscribe('T')).toThrow('cannot call subscribe() after assign()')
  })

  test('subscribe divides the queues among the group', async () => {
    const fake = await clusterWith(0)
    const members = [pullConsumer(fake), pullConsumer(fake)]
    for (const member of members) await member.subscribe('T').start()
    await until('each member has one queue', () => members.every((member) => member.assigned.length === 1))
    for (let n = 0; n < 10; n++) fake.put('T', n % 2, `${n}`)
    for (const member of members) {
      const received: ReceivedMessage[] = []
      while (received.length < 5) received.push(...(await member.poll()))
      expect(new Set(received.map(({ queueId }) => queueId)).size).toBe(1)
    }
  })
})
