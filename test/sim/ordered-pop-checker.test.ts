import { expect, test } from 'vitest'
import { type Batch, OrderedPopChecker } from '../../sim/node/features/ordered-pop-checker.ts'

const INVISIBLE_MS = 1500
const neverExpired = (): boolean => false

/** Builds a batch popped at `fromMs` with zero latency. */
function batch(fromMs: number, ...offsets: readonly number[]): Batch {
  const untilMs = fromMs + INVISIBLE_MS
  const deliveries = offsets.map((queueOffset) => ({
    queueOffset,
    untilMs,
    ackSentMs: Infinity,
    ackConfirmedMs: Infinity,
  }))
  return { requestedMs: fromMs, respondedMs: fromMs, deliveries }
}

function acknowledge(checker: OrderedPopChecker, { deliveries }: Batch, nowMs: number): void {
  for (const delivery of deliveries) {
    checker.acknowledging(delivery, nowMs)
    checker.acknowledged(delivery, nowMs)
  }
}

test('reports a pop while an earlier message is invisible', () => {
  const checker = new OrderedPopChecker()
  const first = batch(0, 0, 1)
  checker.popped(first)
  checker.popped(batch(1400, 2))
  expect(checker.findViolation(neverExpired)).toBe(
    'two consumers held the queue: queueOffset 0 from 0 to 1500, and queueOffset 2 from 1400 to 2900',
  )
})

test('allows a pop once earlier messages are acknowledged or their invisible time has expired', () => {
  const checker = new OrderedPopChecker()
  const first = batch(0, 0, 1)
  checker.popped(first)
  acknowledge(checker, first, 100)
  checker.popped(batch(200, 2))
  checker.popped(batch(1800, 2))
  expect(checker.findViolation(neverExpired)).toBeUndefined()
})

test('reports a pop that skips an unacknowledged message', () => {
  const checker = new OrderedPopChecker()
  checker.stored({ id: 'o1', queueOffset: 0, ackedMs: 10 })
  checker.popped(batch(20, 1))
  expect(checker.findViolation(neverExpired)).toBe('queueOffset 1 was popped at 20 before 0 was acknowledged')
  expect(checker.findViolation((id) => id === 'o1')).toBeUndefined()
})

test('reports a redelivery after a timely ack, but not after a late one', () => {
  const checker = new OrderedPopChecker()
  const first = batch(0, 0)
  checker.popped(first)
  acknowledge(checker, first, 100)
  checker.popped(batch(1600, 0))
  expect(checker.findViolation(neverExpired)).toBe(
    'queueOffset 0 was popped after 1600 although it was acknowledged at 100',
  )
  const late = new OrderedPopChecker()
  const second = batch(0, 0)
  late.popped(second)
  acknowledge(late, second, 1600)
  late.popped(batch(1700, 0))
  expect(late.findViolation(neverExpired)).toBeUndefined()
})
