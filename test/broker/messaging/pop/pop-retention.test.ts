import { expect, test } from 'vitest'
import { PoppedBatches } from '../../../../src/broker/messaging/pop/popped-batches.ts'
import { PopRetention } from '../../../../src/broker/messaging/pop/pop-retention.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

const HOUR_MS = 3_600_000

test.each([
  { isClosed: false, ageMs: 2 * HOUR_MS, isPinned: true },
  { isClosed: true, ageMs: 60_000, isPinned: true },
  { isClosed: true, ageMs: 2 * HOUR_MS, isPinned: false },
])('only an old popped batch of a closed queue does not pin the log: %o', async ({ isClosed, ageMs, isPinned }) => {
  const clock = new ManualClock()
  const isQueueClosed = (): boolean => isClosed
  const poppedBatches = new PoppedBatches({
    clock: new ManualClock(),
    isPopClosed: isQueueClosed,
    offsetOf: () => 0,
    commit() {},
    offsetGrowth: () => 0,
  })
  const popped = { start: 0, popTimeMs: clock.nowMs() - ageMs, invisibleMs: 1_000, isUncounted: false, offsets: [0] }
  poppedBatches.restore({ topic: 'tasks', group: 'workers', queueId: 0 }, popped)
  const store = { logical: { read: () => expect.fail('the queue is not a logical one') } }
  const retention = new PopRetention(fakeDeps({ poppedBatches, isQueueClosed, clock, store }))
  const { value } = await retention.holds({ includes: () => true, needsSpace: false }).next()
  expect(value).toEqual(isPinned ? expect.objectContaining({ topic: 'tasks', earlier: [0] }) : undefined)
})
