import { expect, test } from 'vitest'
import type { Timer } from '../../../src/lib/clock.ts'
import { untilAnswered } from '../../../src/tools/load/retry-until.ts'
import { ManualClock } from '../../support/manual-clock.ts'

/** Whoever waits by it has waited. */
class HastyClock extends ManualClock {
  override after(delayMs: number, run: () => void): Timer {
    const timer = super.after(delayMs, run)
    queueMicrotask(() => this.advance(delayMs))
    return timer
  }
}

test('a question is asked again while nobody leads, and for ten seconds at most', async () => {
  const clock = new HastyClock()
  const leadsFromMs = (fromMs: number) => (): Promise<string> =>
    clock.monotonicMs() < fromMs ? Promise.reject(new Error('nobody leads')) : Promise.resolve('n1')
  expect(await untilAnswered(clock, leadsFromMs(3_000))).toBe('n1')
  await expect(untilAnswered(clock, leadsFromMs(Infinity))).rejects.toThrow('nobody leads')
  expect(clock.monotonicMs()).toBeGreaterThan(13_000)
  expect(clock.monotonicMs()).toBeLessThan(14_000)
})
