/** Which requests count as having waited too long in socket buffers. */
import { expect, test } from 'vitest'
import { InputWait, InputWaits } from '../../src/net/input-wait.ts'
import { ManualClock } from '../support/manual-clock.ts'

const FULL_READ_BYTES = 65_536

/** `fallBehind` defers one read per 100 ms, and ends while the last one is deferred. */
function connection(maxMs = 800) {
  const clock = new ManualClock()
  const wait = new InputWait(new InputWaits(clock, () => maxMs))
  const fallBehind = (forMs: number, bytes = FULL_READ_BYTES): void => {
    for (let ms = 0; ms < forMs; ms += 100) {
      wait.resumed()
      wait.paused()
      wait.consumed(bytes)
      clock.advance(100)
    }
  }
  clock.advance(60_000)
  return { clock, wait, fallBehind, agoMs: (ms: number) => clock.nowMs() - ms }
}

test('an old request is overdue once its connection has been behind for the limit', () => {
  const { wait, fallBehind, agoMs } = connection()
  expect(wait.isOverdue(agoMs(0))).toBe(false)
  fallBehind(800)
  expect(wait.isOverdue(agoMs(5_000))).toBe(false)
  fallBehind(100)
  expect([wait.isOverdue(agoMs(900)), wait.isOverdue(0), wait.isOverdue(Number.NaN)]).toEqual([true, true, true])
})

test('a connection that is always behind is served while its requests are recent, and so are the retries among them', () => {
  const { wait, fallBehind, agoMs } = connection()
  fallBehind(10_000)
  expect([wait.isOverdue(agoMs(50)), wait.isOverdue(agoMs(9_000))]).toEqual([false, false])
  fallBehind(800)
  expect(wait.isOverdue(agoMs(9_000))).toBe(true)
})

test('a client whose clock is ahead is still refused when its requests wait longer and longer', () => {
  const { wait, fallBehind, agoMs } = connection()
  fallBehind(1_000)
  const bornMs = agoMs(-3_600_000)
  expect(wait.isOverdue(bornMs)).toBe(false)
  fallBehind(1_000)
  expect(wait.isOverdue(bornMs + 100)).toBe(true)
})

test.each([2_000, 3_600_000])(
  'a client whose clock is %i ms behind is refused only when its requests wait',
  (behindMs) => {
    const { wait, fallBehind, agoMs } = connection()
    expect([wait.needsTimestamp, wait.isOverdue(agoMs(behindMs)), wait.needsTimestamp]).toEqual([true, false, false])
    fallBehind(10_000)
    expect(wait.isOverdue(agoMs(behindMs + 50))).toBe(false)
    fallBehind(1_000)
    expect(wait.isOverdue(agoMs(behindMs + 900))).toBe(true)
  },
)

test('follows the clock of a client that is set back, and does not take a retry for that', () => {
  const { clock, wait, agoMs } = connection()
  const behindAfter = (delayMs: number, ageMs: number): number => {
    clock.advance(delayMs)
    wait.isOverdue(agoMs(ageMs))
    return wait.clockBehindMs()
  }
  expect([behindAfter(0, -60_000), behindAfter(6_000, 10), behindAfter(1_000, 2_500)]).toEqual([-60_000, 10, 10])
})

test('a timestamp in the future does not make the recent requests of other clients on the connection overdue', () => {
  const { wait, fallBehind, agoMs } = connection()
  fallBehind(1_000)
  expect(wait.isOverdue(agoMs(-3_600_000), 'a')).toBe(false)
  fallBehind(1_000)
  expect([wait.isOverdue(agoMs(900), 'b'), wait.isOverdue(agoMs(50), 'b')]).toEqual([true, false])
})

test('a light client whose clock is behind is served although its input is deferred in every turn', () => {
  const { wait, fallBehind, agoMs } = connection()
  fallBehind(10_000, 1_000)
  expect(wait.isOverdue(agoMs(3_600_000))).toBe(false)
})

test('a connection has caught up only when the event loop has found no more input', () => {
  const { clock, wait, fallBehind } = connection()
  fallBehind(1_000)
  wait.resumed()
  clock.turn()
  expect(wait.isBehind).toBe(true)
  clock.advance(1)
  expect(wait.isBehind).toBe(false)
  fallBehind(500)
  expect(wait.isBehind).toBe(false)
})

test('no request is overdue without a limit', () => {
  const { wait, fallBehind } = connection(Infinity)
  fallBehind(10_000)
  expect(wait.isOverdue(0)).toBe(false)
})

test('input that stays queued is a backlog once a full read of it has been consumed', () => {
  const { clock, wait } = connection()
  wait.paused()
  wait.consumed(1_000)
  clock.advance(1_000)
  expect(wait.backlogMs).toBe(0)
  wait.consumed(FULL_READ_BYTES)
  expect(wait.backlogMs).toBe(1_000)
})
