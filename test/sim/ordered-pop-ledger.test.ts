import { expect, test } from 'vitest'
import { type Batch, OrderedPopLedger } from '../../sim/node/features/ordered-pop-ledger.ts'

const HELD_MS = 1500
const none = (): boolean => false

/** Builds a batch popped at `fromMs` with zero latency. */
function batch(fromMs: number, ...offsets: readonly number[]): Batch {
  const untilMs = fromMs + HELD_MS
  const taken = offsets.map((queueOffset) => ({ queueOffset, untilMs, askedDoneMs: Infinity, doneMs: Infinity }))
  return { fromMs, askedMs: fromMs, answeredMs: fromMs, taken }
}

function done(ledger: OrderedPopLedger, { taken }: Batch, nowMs: number): void {
  for (const one of taken) {
    ledger.acknowledging(one, nowMs)
    ledger.acknowledged(one, nowMs)
  }
}

test('reports a pop while an earlier message is invisible', () => {
  const ledger = new OrderedPopLedger()
  const first = batch(0, 0, 1)
  ledger.popped(first)
  ledger.popped(batch(1400, 2))
  expect(ledger.broken(none)).toBe('queueOffset 2 was popped at 1400 while 0 was invisible from 0 to 1500')
})

test('allows a pop once earlier messages are acknowledged or their invisible time has expired', () => {
  const ledger = new OrderedPopLedger()
  const first = batch(0, 0, 1)
  ledger.popped(first)
  done(ledger, first, 100)
  ledger.popped(batch(200, 2))
  ledger.popped(batch(1800, 2))
  expect(ledger.broken(none)).toBeUndefined()
})

test('reports a pop that skips an unacknowledged message', () => {
  const ledger = new OrderedPopLedger()
  ledger.stored({ id: 'o1', queueOffset: 0, ackedMs: 10 })
  ledger.popped(batch(20, 1))
  expect(ledger.broken(none)).toBe('queueOffset 1 was popped at 20 before 0 was acknowledged')
  expect(ledger.broken((id) => id === 'o1')).toBeUndefined()
})

test('reports a redelivery after a timely ack, but not after a late one', () => {
  const ledger = new OrderedPopLedger()
  const first = batch(0, 0)
  ledger.popped(first)
  done(ledger, first, 100)
  ledger.popped(batch(1600, 0))
  expect(ledger.broken(none)).toBe('queueOffset 0 was popped after 1600 although it was acknowledged at 100')
  const late = new OrderedPopLedger()
  const second = batch(0, 0)
  late.popped(second)
  done(late, second, 1600)
  late.popped(batch(1700, 0))
  expect(late.broken(none)).toBeUndefined()
})
