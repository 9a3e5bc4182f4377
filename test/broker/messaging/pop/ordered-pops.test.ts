import { expect, test } from 'vitest'
import { OrderedPops, orderChanges } from '../../../../src/broker/messaging/pop/ordered-pops.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

test("rejects a deposed leader's ordered pop while the next leader's pop blocks the queue", () => {
  const ordered = new OrderedPops({
    clock: new ManualClock(),
    isPopClosed: () => false,
    offsetGrowth: () => 0,
    offsetOf: () => 6,
    commit: () => undefined,
  })
  const queue = { topic: 'T', group: 'G', queueId: 0 }
  const apply = (popTimeMs: number, attemptId = ''): unknown => {
    const taken = { popTimeMs, invisibleMs: 1_500, from: 6, offsets: [6, 7], attemptId }
    const [kind, ...rest] = orderChanges.pop({ ...queue, ...taken })
    return ordered.change(kind, rest)
  }
  expect(apply(1_000)).toEqual([0, 0])
  expect(apply(1_001)).toBe(false)
  // Once the messages are visible again, any consumer can pop them.
  expect(apply(2_500, 'x')).toEqual([1, 1])
  // A retry of the same attempt does not count as another delivery.
  expect(apply(2_501, 'x')).toEqual([1, 1])
})
