import { expect, test } from 'vitest'
import { PushConsumer } from '../../../src/client/consumer/push-consumer.ts'
import { systemClock } from '../../../src/lib/clock.ts'
import { RequestCode } from '../../../src/remoting/codes.ts'
import { opened } from '../../support/open.ts'
import { clusterWithTopic } from '../../support/sending.ts'
import { until } from '../../support/until.ts'

test('PULL_OFFSET_MOVED for a valid offset resets the queue and discards buffered messages', async () => {
  const fake = await clusterWithTopic()
  for (let n = 0; n < 5; n++) fake.put('T', 0, `${n}`)
  const moved = { nextBeginOffset: 4, minOffset: 0, maxOffset: 5, suggestWhichBrokerId: 0 }
  fake.fault = ({ code, fields }) => {
    const isMoved = code === RequestCode.PULL_MESSAGE && fields.get('queueOffset') === '3'
    return isMoved ? { code: 21, remark: 'OFFSET_RESET', header: moved } : undefined
  }
  const options = { namesrv: fake.namesrv, group: 'G', from: 'first', closeTimeoutMs: 100 } as const
  const consumer = opened(new PushConsumer({ ...options, pullBatch: 3, concurrency: 1 }))
  const gate = Promise.withResolvers<void>()
  const bodies: string[] = []
  await consumer.subscribe('T').run((message) => {
    bodies.push(message.body.toString())
    return gate.promise
  })
  await until('the new offset is committed', () => fake.committed('G', 'T', 0) === 4)
  gate.resolve()
  await until('the last message arrives', () => bodies.includes('4'))
  expect(bodies).toEqual(['0', '4'])
})

test('backs off for a second when a stock slave does not long-poll', async () => {
  const fake = await clusterWithTopic()
  const requestedAtMs: number[] = []
  fake.fault = ({ code, fields }) => {
    if (code !== RequestCode.PULL_MESSAGE || fields.get('topic') !== 'T' || fields.get('queueId') !== '0') {
      return undefined
    }
    requestedAtMs.push(systemClock.monotonicMs())
    const header = { nextBeginOffset: fields.get('queueOffset'), minOffset: 0, maxOffset: 0, suggestWhichBrokerId: 0 }
    return { code: 20, remark: 'OFFSET_OVERFLOW_ONE', header }
  }
  const consumer = opened(new PushConsumer({ namesrv: fake.namesrv, group: 'G', closeTimeoutMs: 100 }))
  await consumer.subscribe('T').run(() => undefined)
  const [first = 0, second = 0] = await until('two pulls', () => requestedAtMs.length >= 2 && requestedAtMs)
  expect(second - first).toBeGreaterThan(900)
})
