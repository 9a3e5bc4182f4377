import { expect, test } from 'vitest'
import { RemovalChecker, checkRejection } from '../../testkit/checkers/removals.ts'

const policy = { maxAgeMs: 60_000, isBuiltInAge: false, wasDiskFull: false }

/** Two messages that were sent at time 0. Only `billing` has consumed the first. */
function checker(): RemovalChecker {
  const made = new RemovalChecker('orders', ['billing', 'shipping'])
  made.consumed('a', 'billing')
  made.acknowledged('a', 0, 0)
  made.acknowledged('b', 0, 1)
  return made
}

const owedB = ['b of orders to billing', 'b of orders to shipping']

test('a removal is justified only by the true age of the message', () => {
  const removals = checker()
  expect(() => checker().checkMinimum(1, policy, 58_000)).toThrow('a was removed from orders, but it is 58000 ms old')
  removals.checkMinimum(1, policy, 60_000)
  expect(removals.undelivered).toEqual(owedB)
})

test('a purge justifies only the removal of what it names', () => {
  const removals = checker()
  removals.purge(1)
  removals.checkMinimum(1, policy, 0)
  expect(removals.undelivered).toEqual(owedB)
  expect(() => removals.checkMinimum(2, policy, 0)).toThrow('b was removed')
})

test('a full disk excuses no delivery', () => {
  const removals = checker()
  removals.checkMinimum(1, { ...policy, wasDiskFull: true }, 0)
  expect(removals.undelivered).toEqual(['a of orders to shipping', ...owedB])
})

test('a message that was not removed must be at its queue offset', () => {
  const stored = new Map(['a', 'other'].entries())
  expect(() => checker().checkStored(stored)).toThrow('b is missing from orders at 1')
})

test('only live data justifies a lasting rejection for lack of space', () => {
  const lasting = { capacityBytes: 1_000, rejectedForMs: 10_000 }
  expect(() => checkRejection({ ...lasting, liveBytes: 10 })).toThrow('only 10 of 1000 bytes must be kept')
  expect(() => checkRejection({ ...lasting, liveBytes: 800 })).not.toThrow()
})

test.each([
  [false, 60_000, ['a of orders to shipping', ...owedB]],
  [true, 30_000, ['a of orders to shipping', ...owedB]],
  [true, 60_000, ['b of orders to billing']],
])('the built-in age excuses only a group that is away: full disk %s, away for %i ms', (wasDiskFull, awayMs, owed) => {
  const removals = checker()
  removals.stayedAway('shipping', awayMs)
  removals.checkMinimum(2, { ...policy, isBuiltInAge: true, wasDiskFull }, 60_000)
  expect(removals.undelivered).toEqual(owed)
})
