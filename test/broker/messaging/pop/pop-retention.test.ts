import { expect, test } from 'vitest'
import { PopCheckpoints } from '../../../../src/broker/messaging/pop/checkpoints.ts'
import { PopRetention } from '../../../../src/broker/messaging/pop/pop-retention.ts'
import { emptyResult } from '../../../../src/store/index.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

const HOUR_MS = 3_600_000

test.each([
  { isClosed: false, ageMs: 2 * HOUR_MS, isPinned: true },
  { isClosed: true, ageMs: 60_000, isPinned: true },
  { isClosed: true, ageMs: 2 * HOUR_MS, isPinned: false },
])('only an old checkpoint of a closed queue does not pin the log: %o', async ({ isClosed, ageMs, isPinned }) => {
  const clock = new ManualClock()
  const isQueueClosed = (): boolean => isClosed
  const checkpoints = new PopCheckpoints({
    isPopClosed: isQueueClosed,
    offsetOf: () => 0,
    commit() {},
    offsetGrowth: () => 0,
  })
  const popped = { start: 0, popTimeMs: clock.nowMs() - ageMs, invisibleMs: 1_000, isUncounted: false, offsets: [0] }
  checkpoints.restore({ topic: 'tasks', group: 'workers', queueId: 0 }, popped)
  let isRead = false
  const retention = new PopRetention({
    checkpoints,
    isQueueClosed,
    clock,
    corruptMessages: { skipLost: () => expect.fail('nothing is corrupt') },
    store: {
      queueBounds: () => ({ min: 0, max: 1 }),
      localMin: () => 0,
      pull() {
        isRead = true
        return emptyResult('noMessageInQueue', 0, 0, 0)
      },
    },
  })
  await retention.pinnedOffset(false)
  expect(isRead).toBe(isPinned)
})
