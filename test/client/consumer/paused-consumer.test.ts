import { setImmediate as turn } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { PushConsumer } from '../../../src/client/consumer/push-consumer.ts'
import { opened } from '../../support/open.ts'
import { clusterWithTopic } from '../../support/sending.ts'
import { until } from '../../support/until.ts'

async function withMessages(count: number, ordered: boolean) {
  const fake = await clusterWithTopic()
  for (let n = 0; n < count; n++) fake.put('T', n % 4, `${n}`)
  const options = { namesrv: fake.namesrv, group: 'G', from: 'first', ordered } as const
  return { fake, consumer: opened(new PushConsumer(options).subscribe('T')) }
}

test.each([true, false])('delivers nothing while paused (ordered: %s)', async (ordered) => {
  const { fake, consumer } = await withMessages(12, ordered)
  const handled: string[] = []
  await consumer.run(({ body }) => {
    if (handled.push(body.toString()) === 1) consumer.pause()
  })
  await until('the first message', () => handled.length === 1)
  await until('queues are assigned', () => consumer.assigned.length === 5)
  fake.put('T', 0, 'late')
  for (let turns = 0; turns < 50; turns++) await turn()
  expect(handled).toHaveLength(1)
  consumer.resume()
  await until('the remaining messages', () => handled.length === 13)
})

test('a consumer paused before starting yields its first message after resume', async () => {
  const { consumer } = await withMessages(1, false)
  consumer.pause()
  const loop = consumer[Symbol.asyncIterator]()
  const next = loop.next().then(({ value }) => value?.body.toString())
  await until('queues are assigned', () => consumer.assigned.length === 5)
  for (let turns = 0; turns < 50; turns++) await turn()
  let isDelivered = false
  void next.then(() => {
    isDelivered = true
  })
  await turn()
  expect(isDelivered).toBe(false)
  consumer.resume()
  expect(await next).toBe('0')
  await loop.return?.()
})
