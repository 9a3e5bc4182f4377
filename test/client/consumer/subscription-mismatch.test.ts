import { expect, test } from 'vitest'
import { Producer, PushConsumer } from '../../../src/client/index.ts'
import { opened } from '../../support/open.ts'
import { RecordedLog } from '../../support/recorded-log.ts'
import { until } from '../../support/until.ts'
import { startCluster } from '../../support/cluster.ts'

test('warns only members that subscribe to different topics', async () => {
  const { namesrv } = opened(await startCluster({ nodes: 1 }))
  const producer = opened(new Producer({ namesrv }))
  await producer.start()
  for (const topic of ['Orders', 'Bills']) await producer.send({ topic, body: 'x' })
  const join = async (group: string, ...topics: readonly string[]): Promise<RecordedLog> => {
    const log = new RecordedLog()
    const consumer = opened(new PushConsumer({ namesrv, group, log, heartbeatIntervalMs: 100, closeTimeoutMs: 100 }))
    for (const topic of topics) consumer.subscribe(topic)
    await consumer.run(() => undefined)
    return log
  }
  const matching = [await join('office', 'Orders', 'Bills'), await join('office', 'Bills', 'Orders')]
  const mismatched = [await join('shop', 'Orders'), await join('shop', 'Bills')]
  await until('warnings', () => mismatched.every(({ warnings }) => warnings.length > 0))
  for (const { warnings } of mismatched) {
    const fields = { group: 'shop', topics: expect.arrayContaining(['Orders', 'Bills']) }
    expect(warnings).toEqual([{ message: expect.stringContaining('different subscriptions'), fields }])
  }
  expect(matching.flatMap(({ texts }) => texts)).toEqual([])
})

test('warns about different filters, but not about equivalent ones', async () => {
  const { namesrv } = opened(await startCluster({ nodes: 1 }))
  const producer = opened(new Producer({ namesrv }))
  await producer.start()
  await producer.send({ topic: 'Orders', body: 'x' })
  const join = async (group: string, filter: string): Promise<RecordedLog> => {
    const log = new RecordedLog()
    const consumer = opened(new PushConsumer({ namesrv, group, log, heartbeatIntervalMs: 100, closeTimeoutMs: 100 }))
    await consumer.subscribe('Orders', filter).run(() => undefined)
    return log
  }
  const matching = [await join('office', 'created || paid'), await join('office', 'paid||created')]
  const mismatched = [await join('shop', 'created'), await join('shop', 'paid')]
  await until('warnings', () => mismatched.every(({ warnings }) => warnings.length > 0))
  const fields = { group: 'shop', topics: ['Orders'] }
  for (const { warnings } of mismatched) {
    expect(warnings).toEqual([{ message: expect.stringContaining('different subscriptions'), fields }])
  }
  expect(matching.flatMap(({ texts }) => texts)).toEqual([])
})
