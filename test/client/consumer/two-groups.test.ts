/** Clients of two broker groups, one of which may be faulty. */
import { expect, test } from 'vitest'
import { assignmentOf } from '../../../src/client/consumer/assignment.ts'
import { resolveConsumerOptions } from '../../../src/client/consumer/consumer-options.ts'
import { PushConsumer } from '../../../src/client/consumer/push-consumer.ts'
import { ClientCore } from '../../../src/client/core/client-core.ts'
import { Producer } from '../../../src/client/producer/producer.ts'
import { TransactionProducer } from '../../../src/client/producer/transaction-producer.ts'
import { RequestCode } from '../../../src/remoting/codes.ts'
import type { FakeCluster } from '../../support/fake-broker.ts'
import { opened } from '../../support/open.ts'
import { uniformRound } from '../../support/rebalance-round.ts'
import { clusterWithTopic, isSend, producerOf } from '../../support/sending.ts'
import { type SharedNamesrv, sharedNamesrv } from '../../support/shared-namesrv.ts'
import { until } from '../../support/until.ts'

/** Both groups have the topic `T`. */
async function twoGroups(): Promise<SharedNamesrv & { readonly first: FakeCluster; readonly second: FakeCluster }> {
  const shared = await sharedNamesrv(2)
  const [first, second] = shared.groups
  if (first === undefined || second === undefined) expect.unreachable()
  for (const group of [first, second]) group.createTopic('T', 1)
  return { ...shared, first, second }
}

test('a producer avoids an unresponsive broker group', async () => {
  const { namesrv, second } = await twoGroups()
  const producer = new Producer({ namesrv, batch: false, attemptTimeoutMs: 60_000, sendTimeoutMs: 60_000 })
  await producer.start()
  opened({ close: () => producer.close({ signal: AbortSignal.abort() }) })
  await Promise.all(['a', 'b', 'c', 'd'].map((body) => producer.send({ topic: 'T', body })))
  expect(second.bodies('T')).toHaveLength(2)
  second.fault = ({ code }) => (isSend(code) ? 'silence' : undefined)
  const succeeded: boolean[] = []
  await until(
    'ten consecutive successful sends',
    () => {
      const at = succeeded.push(false) - 1
      producer.sendCallback({ topic: 'T', body: `${at}` }, (error) => {
        succeeded[at] = error === undefined
      })
      return succeeded.length > 10 && succeeded.slice(-11, -1).every(Boolean)
    },
    10_000,
  )
})

test('under load, batches go to each broker group in balanced runs', async () => {
  const { namesrv } = await twoGroups()
  const batch = { maxMessages: 256 }
  const producer = opened(new Producer({ namesrv, sendTimeoutMs: 60_000, attemptTimeoutMs: 60_000, batch }))
  await producer.start()
  await producer.send({ topic: 'T', body: 'warm-up' })
  const results = await Promise.all(Array.from({ length: 8_192 }, () => producer.send({ topic: 'T', body: 'x' })))
  const groups = results.map(({ queue }) => queue.brokerName)
  const last = groups.slice(-4_096)
  // These 16 batches form four runs. A batch that has to wait or is retried may go to the other group, and split one.
  expect(last.filter((name, at) => at > 0 && name !== last[at - 1]).length).toBeLessThan(8)
  expect(Math.abs(groups.filter((name) => name === groups[0]).length - 4_096)).toBeLessThanOrEqual(512)
})

test('close commits to a healthy broker group while the other is unresponsive', async () => {
  const { namesrv, first, second } = await twoGroups()
  for (const group of [first, second]) group.put('T', 0, 'x')
  const options = { namesrv, group: 'G', from: 'first', requestTimeoutMs: 10_000, closeTimeoutMs: 100 } as const
  const consumer = opened(new PushConsumer(options))
  let handled = 0
  await consumer.subscribe('T').run(() => {
    handled += 1
  })
  await until('both messages', () => handled === 2)
  second.fault = ({ code }) => (code === RequestCode.UPDATE_CONSUMER_OFFSET ? 'silence' : undefined)
  void consumer.commit().catch(() => undefined)
  first.put('T', 0, 'y')
  await until('the third message', () => handled === 3)
  await consumer.close()
  expect(first.committed('G', 'T', 0)).toBe(2)
})

test('fetches the member list from another broker group after a timeout', async () => {
  const { namesrv, groups } = await twoGroups()
  let silent: FakeCluster | undefined
  for (const group of groups) {
    group.fault = ({ code }) => {
      if (code !== RequestCode.GET_CONSUMER_LIST_BY_GROUP) return undefined
      silent ??= group
      return group === silent ? 'silence' : { code: 0, body: Buffer.from(`{"consumerIdList":["${core.clientId}"]}`) }
    }
  }
  const options = resolveConsumerOptions({ namesrv, group: 'G', requestTimeoutMs: 200 })
  const core = opened(new ClientCore({ options }))
  expect((await assignmentOf(core, options, 'T', uniformRound()))?.queues).toHaveLength(2)
})

test('a transaction does not wait for an unrelated unresponsive broker group', async () => {
  const { namesrv, first, second } = await twoGroups()
  const never = { namesrv, requestTimeoutMs: 60_000, sendTimeoutMs: 60_000, attemptTimeoutMs: 60_000 }
  const producer = new TransactionProducer({ ...never, group: 'G', check: () => 'commit' })
  await producer.start()
  const queue = { topic: 'T', brokerName: first.brokerName, queueId: 0 }
  first.fault = ({ code }) => (code === RequestCode.END_TRANSACTION ? { code: 0 } : undefined)
  second.fault = () => 'silence'
  const { state } = await producer.send({ topic: 'T', body: 'x', queue }, () => 'commit')
  expect([state, [...first.clients.keys()]]).toEqual(['commit', [producer.clientId]])
  second.fault = undefined
  await second.close()
  await producer.close()
})

test('an ordered topic keeps its key mapping while a broker group is down', async () => {
  const fake = await clusterWithTopic()
  fake.orderTopicConf = 'broker-a:4;broker-b:4'
  const producer = await producerOf(fake, { sendTimeoutMs: 300 })
  const queues = await producer.queues('T')
  expect(queues.map(({ brokerName, queueId }) => `${brokerName} ${queueId}`)).toEqual(
    ['broker-a', 'broker-b'].flatMap((name) => [0, 1, 2, 3].map((id) => `${name} ${id}`)),
  )
  for (let n = 0; n < 8; n++) await producer.send({ topic: 'T', body: 'x' })
  // Java's hash of `d` is 100, which selects the fifth of eight queues.
  const sending = producer.send({ topic: 'T', body: 'x', shardingKey: 'd' })
  await expect(sending).rejects.toMatchObject({ code: 'CLIENT_NO_LEADER' })
})
