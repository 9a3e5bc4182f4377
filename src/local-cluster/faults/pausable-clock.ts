/** Suspends the timers of a node that shares its process with others. Time itself keeps running, as under SIGSTOP. */
import type { Clock, Timer } from '../../lib/clock.ts'

export interface PausableClock extends Clock {
  /** Callbacks that become due while paused run once when the pause ends. */
  setPaused(isPaused: boolean): void
}

export function pausableClock(clock: Clock): PausableClock {
  const overdue = new Set<() => void>()
  let isPaused = false
  const gated = (run: () => void): (() => void) => {
    const fire = (): void => (isPaused ? void overdue.add(fire) : run())
    return fire
  }
  const timer = (start: (fire: () => void) => Timer, run: () => void): Timer => {
    const fire = gated(run)
    const started = start(fire)
    return {
      cancel() {
        started.cancel()
        overdue.delete(fire)
      },
    }
  }
  return {
    ...clock,
    after: (delayMs, run) => timer((fire) => clock.after(delayMs, fire), run),
    every: (periodMs, run) => timer((fire) => clock.every(periodMs, fire), run),
    endOfTurn: (run) => clock.endOfTurn(gated(run)),
    setPaused(value) {
      isPaused = value
      for (const fire of overdue) {
        if (isPaused) return
        overdue.delete(fire)
        fire()
      }
    },
  }
}
