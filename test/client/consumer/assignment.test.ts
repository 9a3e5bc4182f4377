import { expect, test } from 'vitest'
import { assignmentOf } from '../../../src/client/consumer/assignment.ts'
import { resolveConsumerOptions } from '../../../src/client/consumer/consumer-options.ts'
import { PushConsumer } from '../../../src/client/consumer/push-consumer.ts'
import { ClientCore } from '../../../src/client/core/client-core.ts'
import { RequestCode } from '../../../src/remoting/codes.ts'
import { FakeCluster } from '../../support/fake-broker.ts'
import { opened } from '../../support/open.ts'
import { uniformRound } from '../../support/rebalance-round.ts'
import { until } from '../../support/until.ts'

test('fetches the member list once per rebalance for all topics', async () => {
  const fake = await FakeCluster.start()
  for (const topic of ['T', 'U', 'V']) fake.createTopic(topic)
  const consumer = new PushConsumer({
    namesrv: fake.namesrv,
    group: 'G',
    rebalanceIntervalMs: 60_000,
    closeTimeoutMs: 100,
  })
  const requested = (): number => fake.requests.filter((code) => code === RequestCode.GET_CONSUMER_LIST_BY_GROUP).length
  await consumer
    .subscribe('T')
    .subscribe('U')
    .subscribe('V')
    .run(() => Promise.resolve())
  await until('all queues', () => consumer.assigned.length === 13)
  const before = requested()
  consumer.unsubscribe('V')
  await until('the queues of two topics', () => consumer.assigned.length === 9)
  expect(requested()).toBe(before + 1)
  await consumer.close()
  await fake.close()
})

test('queries an unresponsive broker only once per rebalance', async () => {
  const fake = opened(await FakeCluster.start())
  for (const topic of ['T', 'U', 'V']) fake.createTopic(topic)
  fake.fault = ({ code }) => (code === RequestCode.GET_CONSUMER_LIST_BY_GROUP ? 'silence' : undefined)
  const options = resolveConsumerOptions({ namesrv: fake.namesrv, group: 'G', requestTimeoutMs: 200 })
  const core = opened(new ClientCore({ options }))
  const round = uniformRound()
  await expect(assignmentOf(core, options, 'T', round)).rejects.toMatchObject({ code: 'CLIENT_TIMEOUT' })
  fake.requests.length = 0
  for (const topic of ['U', 'V']) expect(await assignmentOf(core, options, topic, round)).toBeUndefined()
  expect(fake.requests).toEqual([])
})
