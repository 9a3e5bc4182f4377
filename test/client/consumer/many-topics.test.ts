import { expect, test, vi } from 'vitest'
import { PushConsumer } from '../../../src/client/consumer/push-consumer.ts'
import { opened } from '../../support/open.ts'
import { clusterWithTopic } from '../../support/sending.ts'
import { until } from '../../support/until.ts'

const TOPICS = Array.from({ length: 40 }, (_, at) => `T${at}`)

test('a leader change restarts each pull once, not once per topic', async () => {
  const fake = await clusterWithTopic({ nodes: 2 })
  const [first, second] = fake.nodes
  if (first === undefined || second === undefined) expect.unreachable()
  const consumer = opened(new PushConsumer({ namesrv: fake.namesrv, group: 'G', closeTimeoutMs: 100 }))
  for (const topic of TOPICS) {
    fake.createTopic(topic, 1)
    consumer.subscribe(topic)
  }
  let handled = 0
  await consumer.run(() => {
    handled += 1
  })
  await until('queues are assigned', () => consumer.assigned.length === TOPICS.length + 1)
  const ends = vi.spyOn(AbortController.prototype, 'abort')
  await fake.kill(first)
  fake.leader = second
  for (const topic of TOPICS) fake.put(topic, 0, 'x')
  await until('a message from each topic', () => handled === TOPICS.length)
  expect(ends.mock.calls.length).toBeLessThan(4 * TOPICS.length)
  ends.mockRestore()
})
