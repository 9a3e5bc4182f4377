import { expect, test } from 'vitest'
import { assignmentOf } from '../../../src/client/consumer/assignment.ts'
import { resolveConsumerOptions } from '../../../src/client/consumer/consumer-options.ts'
import { PushConsumer } from '../../../src/client/consumer/push-consumer.ts'
import { ClientCore } from '../../../src/client/core/client-core.ts'
import { RequestCode } from '../../../src/remoting/codes.ts'
import { FakeCluster } from '../../support/fake-broker.ts'
import { opened } from '../../support/open.ts'
import { uniformRound } from '../../support/rebalance-round.ts'

test('fetches the member list once per rebalance for all topics', async () => {
  const fake = opened(await FakeCluster.start())
  for (const topic of ['T', 'U', 'V']) fake.createTopic(topic)
  // Further rounds may follow at any time, so the requests cannot be counted. One answer must be enough.
  let requested = 0
  fake.fault = ({ code }) =>
    code === RequestCode.GET_CONSUMER_LIST_BY_GROUP && ++requested > 1 ? 'silence' : undefined
  const consumer = opened(new PushConsumer({ namesrv: fake.namesrv, group: 'G', closeTimeoutMs: 100 }))
  for (const topic of ['T', 'U', 'V']) consumer.subscribe(topic)
  await consumer.run(() => Promise.resolve())
  await expect.poll(() => consumer.assigned.map(({ topic }) => topic).join('')).toContain('TTTTUUUUVVVV')
})

test('queries an unresponsive broker only once per rebalance', async () => {
  const fake = opened(await FakeCluster.start())
  for (const topic of ['T', 'U', 'V']) fake.createTopic(topic)
  fake.fault = ({ code }) => (code === RequestCode.GET_CONSUMER_LIST_BY_GROUP ? 'silence' : undefined)
  const options = resolveConsumerOptions({ namesrv: fake.namesrv, group: 'G', requestTimeoutMs: 200 })
  const core = opened(new ClientCore({ options }))
  const round = uniformRound()
  await expect(assignmentOf(core, options, 'T', round)).rejects.toMatchObject({ code: 'CLIENT_TIMEOUT' })
  for (const topic of ['U', 'V']) expect(await assignmentOf(core, options, topic, round)).toBeUndefined()
  await expect
    .poll(() => fake.requests.filter((code) => code === RequestCode.GET_CONSUMER_LIST_BY_GROUP))
    .toHaveLength(1)
})
