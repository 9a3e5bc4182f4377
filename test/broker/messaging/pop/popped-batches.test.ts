import { expect, onTestFinished, test, vi } from 'vitest'
import { PoppedBatches, popChanges } from '../../../../src/broker/messaging/pop/popped-batches.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

const queue = { topic: 'T', group: 'CG', queueId: 3 }

test('finds a moved message without scanning the popped batches of other queues', () => {
  const table = new PoppedBatches({
    clock: new ManualClock(),
    isPopClosed: () => false,
    offsetGrowth: () => 0,
    offsetOf: () => undefined,
    commit: () => {},
  })
  const pop = (queueId: number, start: number): unknown =>
    popChanges.pop({
      ...queue,
      queueId,
      popTimeMs: 1_000,
      invisibleMs: 10,
      from: -1,
      next: start + 2,
      offsets: [start, start + 1],
    })
  for (let at = 0; at < 200; at++) table.apply('apply', [[pop(3, 2 * at), pop(4, 2 * at)]])
  table.apply('apply', [
    [popChanges.move({ key: 'T@CG@3@6@1000', offset: 6, popTimeMs: 2_000, invisibleMs: 50, uncounted: 1 })],
  ])
  const has = vi.spyOn(Set.prototype, 'has')
  onTestFinished(() => has.mockRestore())
  const moved = table.movedTo(queue, 6, 1_000)
  const none = [table.movedTo(queue, 7, 999), table.movedTo(queue, 6, 2_000)]
  const lookups = has.mock.calls.length
  has.mockRestore()
  expect([moved?.popTimeMs, moved?.invisibleMs, none]).toEqual([2_000, 50, [undefined, undefined]])
  expect(lookups).toBeLessThan(10)
  expect([table.inFlight(queue), table.inFlight({ ...queue, queueId: 5 })]).toEqual([400, 0])
})

test('reports the first in-flight offset, from which consumer lag is computed', () => {
  const table = new PoppedBatches({
    clock: new ManualClock(),
    isPopClosed: () => false,
    offsetGrowth: () => 0,
    offsetOf: () => undefined,
    commit: () => {},
  })
  const pop = (start: number): unknown => {
    const taken = { popTimeMs: 1_000, invisibleMs: 10, from: -1, next: start + 2, offsets: [start, start + 1] }
    return popChanges.pop({ ...queue, ...taken })
  }
  expect(table.unacknowledgedOf(queue)?.first).toBeUndefined()
  table.apply('apply', [[pop(6), pop(4), pop(8)]])
  expect(table.unacknowledgedOf(queue)?.first).toBe(4)
  table.apply('apply', [[popChanges.ack({ key: 'T@CG@3@4@1000', offsets: [4] })]])
  expect(table.unacknowledgedOf(queue)?.first).toBe(5)
})
