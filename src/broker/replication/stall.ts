/** A periodic timer for timeout checks that tolerates process pauses. */
import type { Clock, Timer } from '../../lib/clock.ts'

/** A gap of this many periods between ticks means that the process was paused. */
const STALL_PERIODS = 3

/**
 * Like `clock.every`, but skips the first tick after a pause, so that I/O completed in the meantime is processed before
 * anything times out. Two late ticks in a row indicate a busy process, so the second one runs.
 */
export function everyUnlessStalled(clock: Clock, periodMs: number, run: () => void): Timer {
  let lastMs = clock.monotonicMs()
  let wasStalled = false
  return clock.every(periodMs, () => {
    const nowMs = clock.monotonicMs()
    wasStalled = nowMs - lastMs > STALL_PERIODS * periodMs && !wasStalled
    lastMs = nowMs
    if (!wasStalled) run()
  })
}
