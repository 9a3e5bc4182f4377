import { expect, test, vi } from 'vitest'
import { ManualClock } from '../support/manual-clock.ts'
import { stallFreeClock } from '../support/stall-free-clock.ts'

test('a timeout counts idle time in full, and only the start of a stall', () => {
  const real = new ManualClock()
  const clock = stallFreeClock(real, 50)
  const expire = vi.fn()
  clock.after(3_000, expire)
  const cancelled = clock.after(3_000, expire)
  real.advance(1_000)
  real.stall(10_000)
  cancelled.cancel()
  expect(clock.monotonicMs()).toBe(1_050)
  real.advance(1_949)
  expect(expire).not.toHaveBeenCalled()
  real.advance(1)
  expect(expire).toHaveBeenCalledOnce()
})
