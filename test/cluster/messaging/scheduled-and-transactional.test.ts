import { describe, expect, test } from 'vitest'
import type { Cluster, StartClusterOptions } from '../../../src/index.ts'
import {
  PushConsumer,
  TransactionProducer,
  type ReceivedMessage,
  type TransactionState,
} from '../../../src/client/index.ts'
import { opened } from '../../support/open.ts'
import { until } from '../../support/until.ts'
import { leaderOf } from '../support/cluster-state.ts'
import { startCluster } from '../../support/cluster.ts'

const start = async (options: StartClusterOptions = {}): Promise<Cluster> => opened(await startCluster(options))

/** Collects all messages of the topic. */
async function listen(
  cluster: Cluster,
  topic: string,
): Promise<{ readonly received: ReceivedMessage[]; close(): Promise<void> }> {
  const received: ReceivedMessage[] = []
  const consumer = new PushConsumer({ namesrv: cluster.namesrv, group: `${topic}-readers`, from: 'first' })
  consumer.subscribe(topic)
  await consumer.run((message) => {
    received.push(message)
  })
  return { received, close: () => consumer.close() }
}

const unknown = (): TransactionState => 'unknown'

const bodies = (messages: readonly ReceivedMessage[]): string[] => messages.map(({ body }) => body.toString()).sort()

describe('transactions', () => {
  test("end exactly once, by the producer's decision or a check-back, across a failover", async () => {
    const properties = { transactionCheckInterval: '1000', transactionTimeOut: '500' }
    const cluster = await start({ properties })
    const checked: string[] = []
    const producer = new TransactionProducer({
      namesrv: cluster.namesrv,
      group: 'payments',
      check: (message) => {
        checked.push(message.body.toString())
        return message.body.toString().startsWith('drop') ? 'rollback' : 'commit'
      },
    })
    await producer.start()
    const transact = async (body: string, state: TransactionState): Promise<void> => {
      await producer.send({ topic: 'paid', body }, () => state)
    }
    await transact('first', 'commit')
    const listener = await listen(cluster, 'paid')
    await transact('rolled back', 'rollback')
    for (let at = 0; at < 10; at++) {
      await transact(`keep ${at}`, 'unknown')
      await transact(`drop ${at}`, 'unknown')
    }
    await until('the first check-back', () => checked.length > 0)
    cluster.kill(leaderOf(cluster))
    await transact('after the failover', 'commit')
    const expected = ['after the failover', 'first', ...Array.from({ length: 10 }, (_, at) => `keep ${at}`)]
    await until('all committed messages', () => new Set(bodies(listener.received)).size === expected.length)
    expect([...new Set(bodies(listener.received))]).toEqual(expected.toSorted())
    const stored = new Set(listener.received.map(({ queueId, queueOffset }) => `${queueId}/${queueOffset}`))
    expect(stored.size).toBe(expected.length)
    await listener.close()
    await producer.close()
  })

  test('are delivered immediately after a commit in async replication too', async () => {
    const cluster = await start({ replication: 'async' })
    const producer = new TransactionProducer({ namesrv: cluster.namesrv, group: 'payments', check: unknown })
    await producer.start()
    const expected = Array.from({ length: 50 }, (_, at) => `paid ${at}`)
    for (const body of expected) await producer.send({ topic: 'paid', body }, () => 'commit')
    const listener = await listen(cluster, 'paid')
    // Check-backs return `unknown`, so only the commits can deliver these.
    await until('all are delivered', () => listener.received.length >= expected.length)
    expect(bodies(listener.received)).toEqual(expected.toSorted())
    await listener.close()
    await producer.close()
  })
})
