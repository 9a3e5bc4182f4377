import { expect, test } from 'vitest'
import { Producer, PushConsumer } from '../../../src/client/index.ts'
import { startCluster } from '../../../src/index.ts'
import { opened } from '../../support/open.ts'
import { RecordedLog } from '../../support/recorded-log.ts'
import { until } from '../../support/until.ts'

test('members of a group that subscribe to different topics hear of it, and those that subscribe to the same do not', {
  timeout: 60_000,
}, async () => {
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
  const alike = [await join('office', 'Orders', 'Bills'), await join('office', 'Bills', 'Orders')]
  const apart = [await join('shop', 'Orders'), await join('shop', 'Bills')]
  await until('warnings', () => apart.every(({ warnings }) => warnings.length > 0))
  for (const { warnings } of apart) {
    const fields = { group: 'shop', topics: expect.arrayContaining(['Orders', 'Bills']) }
    expect(warnings).toEqual([{ message: expect.stringContaining('reaches no other'), fields }])
  }
  expect(alike.flatMap(({ texts }) => texts)).toEqual([])
})

test('members of a group that filter a topic differently hear of it, however each writes what all want', {
  timeout: 60_000,
}, async () => {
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
  const alike = [await join('office', 'created || paid'), await join('office', 'paid||created')]
  const apart = [await join('shop', 'created'), await join('shop', 'paid')]
  await until('warnings', () => apart.every(({ warnings }) => warnings.length > 0))
  const fields = { group: 'shop', topics: ['Orders'] }
  for (const { warnings } of apart) {
    expect(warnings).toEqual([{ message: expect.stringContaining('reaches no other'), fields }])
  }
  expect(alike.flatMap(({ texts }) => texts)).toEqual([])
})
