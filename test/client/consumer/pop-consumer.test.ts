import { expect, test } from 'vitest'
import { PopConsumer } from '../../../src/client/consumer/pop-consumer.ts'
import type { MessageContext } from '../../../src/client/consumer/message-context.ts'
import { systemClock } from '../../../src/lib/clock.ts'
import { RequestCode, ResponseCode } from '../../../src/remoting/codes.ts'
import { FakeCluster } from '../../support/fake-broker.ts'
import { opened } from '../../support/open.ts'
import { until } from '../../support/until.ts'

/** Connects a POP consumer to a fake cluster that does not implement POP. */
async function connected(handle: (body: string, context: MessageContext) => unknown) {
  const fake = opened(await FakeCluster.start())
  fake.createTopic('T')
  fake.put('T', 0, 'x')
  const consumer = new PopConsumer({ namesrv: fake.namesrv, group: 'G', closeTimeoutMs: 100 })
  opened(consumer)
  await consumer.subscribe('T', 'a || b').run((message, context) => handle(message.body.toString(), context))
  await until('the consumer is connected', () => fake.connections().length > 0)
  const [connection] = fake.connections()
  const header = { consumerGroup: 'G', clientId: consumer.clientId, brokerName: 'broker-a' }
  const sendRequest = (code: number, body?: Buffer) => connection?.invoke({ code, header, body }, 1_000)
  return { sendRequest, record: fake.topics.get('T')?.queues[0]?.[0] }
}

test('responds to GET_CONSUMER_RUNNING_INFO', async () => {
  const { sendRequest } = await connected(() => undefined)
  const info = await sendRequest(RequestCode.GET_CONSUMER_RUNNING_INFO)
  expect(info?.code).toBe(0)
  expect(info?.body.toString()).toContain('"PROP_CONSUME_TYPE":"CONSUME_POP"')
  expect(info?.body.toString()).toContain('"subString":"a || b"')
})

test('handles CONSUME_MESSAGE_DIRECTLY and reports the result', async () => {
  const handled: string[] = []
  const { sendRequest, record } = await connected(async (body, context) => {
    handled.push(body)
    await context.extend(1_000)
    if (handled.length > 1) throw new Error('not twice')
  })
  const first = await sendRequest(RequestCode.CONSUME_MESSAGE_DIRECTLY, record)
  expect(JSON.parse(first?.body.toString() ?? '')).toMatchObject({ consumeResult: 'CR_SUCCESS' })
  const second = await sendRequest(RequestCode.CONSUME_MESSAGE_DIRECTLY, record)
  expect(JSON.parse(second?.body.toString() ?? '')).toMatchObject({
    consumeResult: 'CR_THROW_EXCEPTION',
    remark: 'not twice',
  })
  expect(handled).toEqual(['x', 'x'])
})

test('backs off exponentially on POLLING_FULL', async () => {
  const fake = opened(await FakeCluster.start())
  fake.createTopic('T')
  const requestedAtMs: number[] = []
  fake.fault = ({ code, fields }) => {
    if (code !== RequestCode.POP_MESSAGE || fields.get('topic') !== 'T') return undefined
    requestedAtMs.push(systemClock.monotonicMs())
    return { code: ResponseCode.POLLING_FULL }
  }
  const consumer = opened(new PopConsumer({ namesrv: fake.namesrv, group: 'G', closeTimeoutMs: 100 }))
  await consumer.subscribe('T').run(() => undefined)
  const [first = 0, , third = 0] = await until('three pops', () => requestedAtMs.length >= 3 && requestedAtMs)
  expect(third - first).toBeGreaterThan(500)
})

test('rate-limits empty pops when pollMs is 0', async () => {
  const fake = opened(await FakeCluster.start())
  fake.createTopic('T')
  const requestedAtMs: number[] = []
  fake.fault = ({ code, fields }) => {
    if (code !== RequestCode.POP_MESSAGE || fields.get('topic') !== 'T') return undefined
    requestedAtMs.push(systemClock.monotonicMs())
    return { code: ResponseCode.PULL_NOT_FOUND }
  }
  const consumer = opened(new PopConsumer({ namesrv: fake.namesrv, group: 'G', pollMs: 0, closeTimeoutMs: 100 }))
  await consumer.subscribe('T').run(() => undefined)
  const [first = 0, , , fourth = 0] = await until('four pops', () => requestedAtMs.length >= 4 && requestedAtMs)
  expect(fourth - first).toBeGreaterThan(200)
})

test('schedules the retry of a failed message, and does not acknowledge it', async () => {
  const fake = opened(await FakeCluster.start())
  fake.createTopic('T')
  fake.put('T', 0, 'x')
  const { POP_MESSAGE, CHANGE_MESSAGE_INVISIBLETIME, ACK_MESSAGE, BATCH_ACK_MESSAGE } = RequestCode
  const header = { popTime: 1, invisibleTime: 60_000, reviveQid: 0, startOffsetInfo: '0 0 0', msgOffsetInfo: '0 0 0' }
  const settlements: string[] = []
  let pops = 0
  fake.fault = ({ code, fields }) => {
    if (code === POP_MESSAGE) {
      if (fields.get('topic') !== 'T' || ++pops > 1) return 'silence'
      return { code: 0, header, body: fake.topics.get('T')?.queues[0] }
    }
    if (code === CHANGE_MESSAGE_INVISIBLETIME) settlements.push('retry')
    else if (code === ACK_MESSAGE || code === BATCH_ACK_MESSAGE) settlements.push('ack')
    else return undefined
    return { code: 0, header }
  }
  const consumer = opened(new PopConsumer({ namesrv: fake.namesrv, group: 'G', closeTimeoutMs: 100 }))
  await consumer.subscribe('T').run(() => Promise.reject(new Error('not now')))
  await until('the message is settled', () => settlements.length > 0)
  await consumer.close()
  expect(settlements).toEqual(['retry'])
})

test('acknowledges with the new receipt after a pending extend()', async () => {
  const fake = opened(await FakeCluster.start())
  fake.createTopic('T')
  fake.put('T', 0, 'x')
  const receipts: string[] = []
  let pops = 0
  fake.fault = ({ code, fields }) => {
    const header = {
      popTime: 1_000,
      invisibleTime: 60_000,
      reviveQid: 0,
      startOffsetInfo: '0 0 0',
      msgOffsetInfo: '0 0 0',
    }
    if (code === RequestCode.POP_MESSAGE) {
      if (fields.get('topic') !== 'T' || ++pops > 1) return 'silence'
      return { code: 0, header, body: fake.topics.get('T')?.queues[0] }
    }
    if (code === RequestCode.CHANGE_MESSAGE_INVISIBLETIME) return { code: 0, header: { ...header, popTime: 2_000 } }
    if (code !== RequestCode.ACK_MESSAGE) return undefined
    receipts.push(fields.get('extraInfo') ?? '')
    return { code: 0 }
  }
  const consumer = opened(new PopConsumer({ namesrv: fake.namesrv, group: 'G', closeTimeoutMs: 100 }))
  await consumer.subscribe('T').run((_message, context) => void context.extend(90_000))
  await until('the acknowledgement', () => receipts.length > 0)
  expect(receipts).toEqual(['0 2000 60000 0 0 broker-a 0 0'])
})

test.each([
  [{ concurrency: 20 }, [20]],
  [{ concurrency: 2_501 }, [1_251, 1_250]],
  [{ concurrency: 32_768 }, [8_192, 8_192, 8_192, 8_192]],
  // One for each queue.
  [{ concurrency: 32_768, ordered: true }, [16, 16, 16, 16]],
])('with %o, sends concurrent pops for %o messages', async (options, expected) => {
  const fake = opened(await FakeCluster.start())
  fake.createTopic('T')
  const sizes: number[] = []
  fake.fault = ({ code, fields }) => {
    if (code !== RequestCode.POP_MESSAGE) return undefined
    if (fields.get('topic') === 'T') sizes.push(Number(fields.get('raftmqMaxMsgNums') ?? fields.get('maxMsgNums')))
    return 'silence'
  }
  const consumer = opened(new PopConsumer({ namesrv: fake.namesrv, group: 'G', closeTimeoutMs: 100, ...options }))
  await consumer.subscribe('T').run(() => undefined)
  await until('the pops', () => sizes.length >= expected.length)
  await consumer.close()
  expect(sizes).toEqual(expected)
})
