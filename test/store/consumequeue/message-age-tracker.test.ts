import { expect, test } from 'vitest'
import { MessageAgeTracker } from '../../../src/store/consumequeue/message-age-tracker.ts'

test('messages of a queue that grows all the time are known to be as old as they are, but for a little, up to the longest time', () => {
  const seen = new MessageAgeTracker(3_200)
  for (let nowMs = 0; nowMs <= 10_000; nowMs += 10) seen.look(nowMs / 10 + 1, nowMs)
  for (let queueOffset = 0; queueOffset <= 1_000; queueOffset++) {
    const realMs = 10_000 - 10 * queueOffset
    const ageMs = seen.ageMs(queueOffset, 10_000)
    expect(ageMs).toBeLessThanOrEqual(realMs)
    expect(ageMs).toBeGreaterThanOrEqual(Math.min(realMs, 3_200) - 100)
  }
})
