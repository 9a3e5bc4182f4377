import { describe, expect, test } from 'vitest'
import { PopConsumer } from '../../../src/client/consumer/pop-consumer.ts'
import { PullConsumer } from '../../../src/client/consumer/pull-consumer.ts'
import { PushConsumer } from '../../../src/client/consumer/push-consumer.ts'
import { RollingSum, TopicRates } from '../../../src/client/core/topic-rates.ts'
import { ConsumerRunningInfo } from '../../../src/remoting/bodies/client.ts'
import { RequestCode } from '../../../src/remoting/codes.ts'
import { FakeCluster } from '../../support/fake-broker.ts'
import { opened } from '../../support/open.ts'
import { until } from '../../support/until.ts'

const topicOf = async (fake: FakeCluster): Promise<unknown> => {
  const [connection] = fake.connections()
  const header = { consumerGroup: 'G', clientId: 'any' }
  const response = await connection?.invoke({ code: RequestCode.GET_CONSUMER_RUNNING_INFO, header }, 1_000)
  return ConsumerRunningInfo.decode(response?.body ?? Buffer.alloc(0)).statusTable.get('T')
}
const clusterWithMessages = async (): Promise<FakeCluster> => {
  const fake = opened(await FakeCluster.start())
  fake.createTopic('T', 1)
  for (const body of ['a', 'b']) fake.put('T', 0, body)
  return fake
}

describe('RollingSum', () => {
  test('expires old values bucket by bucket', () => {
    const sum = new RollingSum(60_000)
    for (const nowMs of [0, 4_999, 30_000]) sum.add(1, nowMs)
    expect([30_000, 59_999, 60_000, 89_999, 90_000, 1e9].map((nowMs) => sum.total(nowMs))).toEqual([3, 3, 1, 1, 0, 0])
    sum.add(5, 1e9)
    expect(sum.total(1e9)).toBe(5)
  })

  test('averages over the elapsed time until the window is full', () => {
    const sum = new RollingSum(60_000)
    for (let second = 0; second < 200; second++) sum.add(10, 1_000_000 + second * 1_000)
    expect(sum.perSecond(1_200_000)).toBeCloseTo(10, 0)
    const recent = new RollingSum(60_000)
    recent.add(10, 1_000_000)
    recent.add(10, 1_001_000)
    expect(recent.perSecond(1_002_000)).toBe(10)
  })
})

test('computes the fields of RocketMQ’s ConsumeStatus', () => {
  const rates = new TopicRates()
  rates.pulled(30, { startMs: 2, nowMs: 6 })
  rates.pulled(10, { startMs: 4, nowMs: 6 })
  rates.consumed({ startMs: -4, nowMs: 6 })
  rates.failed({ startMs: -14, nowMs: 6 })
  expect(rates.status(10_006)).toEqual({
    pullRT: 3,
    pullTPS: 4,
    consumeRT: 15,
    consumeOKTPS: 0.1,
    consumeFailedTPS: 0.1,
    consumeFailedMsgs: 1,
  })
  expect(rates.status(600_000)).toMatchObject({ pullTPS: 0, consumeFailedTPS: 0, consumeFailedMsgs: 1 })
})

describe('GET_CONSUMER_RUNNING_INFO', () => {
  test('reports the pull, consume and failure rates of a push consumer', async () => {
    const fake = await clusterWithMessages()
    let handled = 0
    const consumer = opened(new PushConsumer({ namesrv: fake.namesrv, group: 'G', from: 'first' })).subscribe('T')
    await consumer.run((message) => {
      handled += 1
      if (message.body.toString() === 'b') throw new Error('no')
    })
    await until('both', () => handled >= 2)
    expect(await topicOf(fake)).toMatchObject({
      pullTPS: 2,
      consumeOKTPS: 1,
      consumeFailedTPS: 1,
      consumeFailedMsgs: 1,
    })
  })

  test('reports the rates of a pull consumer', async () => {
    const fake = await clusterWithMessages()
    const consumer = opened(new PullConsumer({ namesrv: fake.namesrv, group: 'G', from: 'first' })).subscribe('T')
    expect(await consumer.poll()).toHaveLength(2)
    await consumer.commit()
    expect(await topicOf(fake)).toMatchObject({ pullTPS: 2, consumeOKTPS: 2, consumeFailedTPS: 0 })
  })

  test('reports the queues of a POP consumer', async () => {
    const fake = await clusterWithMessages()
    await opened(new PopConsumer({ namesrv: fake.namesrv, group: 'G' }).subscribe('T')).run(() => undefined)
    await until('the consumer is connected', () => fake.connections().length > 0)
    const [connection] = fake.connections()
    const header = { consumerGroup: 'G', clientId: 'any' }
    const response = await connection?.invoke({ code: RequestCode.GET_CONSUMER_RUNNING_INFO, header }, 1_000)
    const { mqPopTable } = ConsumerRunningInfo.decode(response?.body ?? Buffer.alloc(0))
    expect(mqPopTable).toMatchObject([
      [
        { topic: 'T', queueId: -1 },
        { waitAckCount: 0, droped: false },
      ],
    ])
  })
})
