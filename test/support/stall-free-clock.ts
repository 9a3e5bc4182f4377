import type { Clock } from '../../src/lib/clock.ts'

/**
 * Timeouts that do not run while the process is stalled. A gap between two readings of `real` counts as at most
 * `maxGapMs`, and a timer reads it more often than that. After a pause of ten seconds, for example, a request with a
 * timeout of three seconds is still waiting, and gets the response that has arrived meanwhile.
 */
export function stallFreeClock(real: Clock, maxGapMs: number): Pick<Clock, 'monotonicMs' | 'after'> {
  let lastMs = real.monotonicMs()
  let stalledMs = 0
  function monotonicMs(): number {
    const nowMs = real.monotonicMs()
    stalledMs += Math.max(0, nowMs - lastMs - maxGapMs)
    lastMs = nowMs
    return nowMs - stalledMs
  }
  real.every(maxGapMs / 2, monotonicMs)
  return {
    monotonicMs,
    after(delayMs, run) {
      const dueMs = monotonicMs() + delayMs
      const runIfDue = (): void => {
        const remainingMs = dueMs - monotonicMs()
        // A real timer can fire up to a millisecond early.
        if (remainingMs > 1) timer = real.after(remainingMs, runIfDue)
        else run()
      }
      let timer = real.after(delayMs, runIfDue)
      return { cancel: () => timer.cancel() }
    },
  }
}
