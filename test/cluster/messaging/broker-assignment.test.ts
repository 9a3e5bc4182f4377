import { expect, test } from 'vitest'
import { AdminConnection, Producer, PushConsumer, setRequestMode } from '../../../src/client/index.ts'
import { opened } from '../../support/open.ts'
import { until } from '../../support/until.ts'
import { startCluster } from '../../support/cluster.ts'

test('consumers follow broker-side assignment and switch between PULL and POP', async () => {
  const cluster = opened(await startCluster({ nodes: 1 }))
  const { namesrv } = cluster
  const producer = opened(new Producer({ namesrv, group: 'p' }))
  await producer.start()
  await producer.send({ topic: 'T', body: 'first' })
  const admin = opened(new AdminConnection({ namesrv }))
  const handled: string[] = []
  const consumers = [1, 2].map(() =>
    opened(new PushConsumer({ namesrv, group: 'g', from: 'first', clientRebalance: false, rebalanceIntervalMs: 200 })),
  )
  for (const consumer of consumers) {
    await consumer.subscribe('T').run((message, context) => {
      const body = message.body.toString()
      handled.push(body)
      context.delayLevel = 1
      if (body === 'again' && context.deliveries === 0) throw new Error('simulated failure')
    })
  }
  // Delivery is at least once: a queue's new owner may start before the previous owner has committed.
  const times = (body: string): number => handled.filter((one) => one === body).length
  const expectShares = async (description: string, ...wanted: readonly string[]): Promise<void> => {
    await until(description, () => {
      const shares = consumers.map(({ assigned }) => {
        const ids = assigned.filter(({ topic }) => topic === 'T').map(({ queueId }) => `${queueId}`)
        return ids.toSorted().join(' ')
      })
      return shares.toSorted().join() === wanted.join()
    })
  }
  await expectShares('each consumer pulls half of the queues', '0 1', '2 3')
  await until('the first message', () => times('first') > 0)

  await setRequestMode(admin, { group: 'g', topic: 'T', mode: 'POP' })
  await expectShares('both consumers pop from all queues', '-1', '-1')
  for (const body of ['popped', 'again']) await producer.send({ topic: 'T', body })
  await until('both messages and one redelivery', () => times('popped') > 0 && times('again') > 1)

  await setRequestMode(admin, { group: 'g', topic: 'T', mode: 'PULL' })
  await expectShares('each consumer pulls half of the queues again', '0 1', '2 3')
  await producer.send({ topic: 'T', body: 'last' })
  await until('the last message', () => times('last') > 0)
  expect(new Set(handled)).toEqual(new Set(['first', 'popped', 'again', 'last']))
  for (const consumer of consumers) await consumer.close()
})
