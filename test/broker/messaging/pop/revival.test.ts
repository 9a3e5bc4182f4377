import { expect, test } from 'vitest'
import { ForwardedSession } from '../../../../src/broker/foundation/api/context.ts'
import { brokerError } from '../../../../src/broker/foundation/common/errors.ts'
import { callAsync } from '../../../../testkit/operations.ts'
import { wait, withTopic } from '../../../gateway/remoting/bindings/topic-harness.ts'

const context = { principal: { username: '' }, session: new ForwardedSession('127.0.0.1', 1) }

test('a redelivery that is always refused is reported with its message, until it succeeds', async () => {
  const harness = withTopic(1)
  const { broker, tasks, log } = harness
  await callAsync(broker, 'send', context, { topic: 'T', queueId: 0, body: Buffer.from('x'), bornMs: 0 })
  const pop = callAsync(broker, 'pop', context, { topic: 'T', group: 'G', queueId: 0, maxCount: 1, invisibleMs: 1_000 })
  await harness.turn(10)
  await pop
  log.failure = brokerError('BROKER_BUSY', 'no quorum')
  await wait(harness, 20_000)
  expect(tasks.failing()).toEqual([])
  await wait(harness, 20_000)
  expect(tasks.failing()).toMatchObject([
    { task: 'pop-redelivery', subject: 'queue 0 of T at 0, popped by G', reason: 'no quorum', isBug: false },
  ])
  log.failure = undefined
  await wait(harness, 1_000)
  expect(tasks.failing()).toEqual([])
})
