import { expect, test } from 'vitest'
import type { Timer } from '../../../src/lib/clock.ts'
import { retryUntilSuccess } from '../../../src/tools/load/retry-until.ts'
import { ManualClock } from '../../support/manual-clock.ts'

/** A clock whose timers fire immediately. */
class InstantClock extends ManualClock {
  override after(delayMs: number, run: () => void): Timer {
    const timer = super.after(delayMs, run)
    queueMicrotask(() => this.advance(delayMs))
    return timer
  }
}

test('retries for at most ten seconds while there is no leader', async () => {
  const clock = new InstantClock()
  const leaderFrom = (fromMs: number) => (): Promise<string> =>
    clock.monotonicMs() < fromMs ? Promise.reject(new Error('no leader')) : Promise.resolve('n1')
  expect(await retryUntilSuccess(clock, leaderFrom(3_000))).toBe('n1')
  await expect(retryUntilSuccess(clock, leaderFrom(Infinity))).rejects.toThrow('no leader')
  expect(clock.monotonicMs()).toBeGreaterThan(13_000)
  expect(clock.monotonicMs()).toBeLessThan(14_000)
})
