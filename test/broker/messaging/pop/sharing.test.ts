import { expect, test } from 'vitest'
import { ForwardedSession } from '../../../../src/broker/foundation/api/context.ts'
import { encodeBatch } from '../../../../src/message/batch.ts'
import { callAsync, type RequestOf } from '../../../../testkit/operations.ts'
import { withTopic } from '../../../gateway/remoting/bindings/topic-harness.ts'

const contextOf = (port: number) => ({ principal: { username: '' }, session: new ForwardedSession('127.0.0.1', port) })

/**
 * Starts a pop on each of these ports, stores `perQueue` messages in each queue, and returns how many each pop gets.
 */
async function burst(ports: readonly number[], perQueue: readonly number[], overrides: Partial<RequestOf<'pop'>> = {}) {
  const harness = withTopic(perQueue.length, { options: { popInflightMessageThreshold: 1_000 } })
  const request = { topic: 'T', group: 'G', queueId: -1, maxCount: 32, invisibleMs: 60_000, ...overrides }
  const counts = ports.map(() => 0)
  for (const [at, port] of ports.entries()) {
    void callAsync(harness.broker, 'pop', contextOf(port), { waitMs: 1_000, ...request }).then(({ queues }) => {
      counts[at] = queues.flatMap(({ offsets }) => offsets).length
    })
    await harness.turn(10)
  }
  // The store announces the messages of an entry after it has indexed all of them.
  harness.log.onStored = () => {}
  for (const [queueId, length] of perQueue.entries()) {
    const body = encodeBatch(Array.from({ length }, () => ({ flag: 0, body: Buffer.from('x'), properties: '' })))
    void callAsync(harness.broker, 'send', contextOf(0), { topic: 'T', queueId, body, isBatch: true, bornMs: 0 })
  }
  await harness.turn(10)
  for (const [queueId, length] of perQueue.entries()) harness.services.arrived('T', queueId, length)
  await harness.turn(100)
  return counts
}

test.each([
  [[20], {}, 5],
  [[14, 14, 14, 14], {}, 14],
  [[20], { queueId: 0 }, 5],
  [[200], { extendedMaxCount: 1_000 }, 50],
  [[3, 3, 3, 3], { ordered: true }, 3],
])('four waiting consumers share a burst of %j with %j', async (perQueue, overrides, share) => {
  expect(await burst([1, 2, 3, 4], perQueue, overrides)).toEqual([share, share, share, share])
})

test('the pops of one consumer do not compete with each other', async () => {
  expect((await burst([1, 1, 1], [20])).sort((a, b) => a - b)).toEqual([0, 0, 20])
})
