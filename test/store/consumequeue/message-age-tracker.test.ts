import { expect, test } from 'vitest'
import { MessageAgeTracker } from '../../../src/store/consumequeue/message-age-tracker.ts'

test('tracks message ages in a growing queue within one sampling step, up to the longest age', () => {
  const tracker = new MessageAgeTracker(3_200)
  for (let nowMs = 0; nowMs <= 10_000; nowMs += 10) tracker.observe(nowMs / 10 + 1, nowMs)
  for (let queueOffset = 0; queueOffset <= 1_000; queueOffset++) {
    const realMs = 10_000 - 10 * queueOffset
    const ageMs = tracker.ageMs(queueOffset, 10_000)
    expect(ageMs).toBeLessThanOrEqual(realMs)
    expect(ageMs).toBeGreaterThanOrEqual(Math.min(realMs, 3_200) - 100)
  }
})
