import { expect, test } from 'vitest'
import { Producer, PullConsumer, PushConsumer } from '../../../src/client/index.ts'
import { sharedCluster } from '../../support/cluster.ts'
import { opened } from '../../support/open.ts'
import { RecordedLog } from '../../support/recorded-log.ts'
import { until } from '../../support/until.ts'

const cluster = sharedCluster({ nodes: 1 })

test('warns about different subscriptions only if a member cannot pass queues', async () => {
  const options = { namesrv: cluster.namesrv, heartbeatIntervalMs: 100 }
  const producer = opened(new Producer(options))
  await producer.start()
  const { queue } = await producer.send({ topic: 'Orders', body: 'x' })
  const join = async (group: string, filter: string): Promise<RecordedLog> => {
    const log = new RecordedLog()
    const consumer = opened(new PushConsumer({ ...options, group, log, closeTimeoutMs: 100 }))
    await consumer.subscribe('Orders', filter).run(() => undefined)
    return log
  }
  const joinAssigned = (group: string, filter: string): Promise<void> =>
    opened(new PullConsumer({ ...options, group }).assign([queue], filter)).start()
  const quiet = [await join('office', 'created'), await join('office', 'paid'), await join('bank', 'created || paid')]
  await joinAssigned('bank', 'paid||created')
  const { warnings } = await join('shop', 'created')
  await joinAssigned('shop', 'paid')
  await until('a warning', () => warnings.length > 0)
  const fields = { group: 'shop', topics: ['Orders'] }
  expect(warnings).toEqual([{ message: expect.stringContaining('different subscriptions'), fields }])
  expect(quiet.flatMap(({ texts }) => texts)).toEqual([])
})
