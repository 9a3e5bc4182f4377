import { performance } from 'node:perf_hooks'
import type { Clock } from '../../src/lib/clock.ts'

/**
 * Timeouts that do not run while the process is stalled. A gap between two readings of `real` counts as at most
 * `maxGapMs`, and a timer reads it more often than that. After a pause of ten seconds, for example, a request with a
 * timeout of three seconds is still waiting, and gets the response that has arrived meanwhile.
 *
 * `busyMs` reads the CPU time of this thread. With it, a gap also counts for as long as the thread has computed in it,
 * so code that blocks the event loop stalls the clock no more than a real one.
 */
export function stallFreeClock(
  real: Clock,
  maxGapMs: number,
  busyMs: () => number = () => 0,
): Pick<Clock, 'monotonicMs' | 'after'> {
  let lastMs = real.monotonicMs()
  let lastBusyMs = busyMs()
  let stalledMs = 0
  /** A system call, which is too slow for every reading. */
  function busySinceLastMs(): number {
    const beforeMs = lastBusyMs
    lastBusyMs = busyMs()
    return lastBusyMs - beforeMs
  }
  function monotonicMs(): number {
    const nowMs = real.monotonicMs()
    const gapMs = nowMs - lastMs
    if (gapMs > maxGapMs) stalledMs += Math.max(0, gapMs - Math.max(maxGapMs, busySinceLastMs()))
    lastMs = nowMs
    return nowMs - stalledMs
  }
  real.every(maxGapMs / 2, () => {
    monotonicMs()
    busySinceLastMs()
  })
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

/**
 * Time that passes only while the process has nothing to do, as on an infinitely fast machine. The event loop is not
 * idle while code runs or a loopback socket has input, and a long wait for the file system is left out. A
 * timeout therefore cannot overtake such work. Other threads and child processes still race with it. A test that
 * polls with `setImmediate` stops this clock; use `until`.
 */
export function idleClock(real: Clock): Pick<Clock, 'monotonicMs' | 'after' | 'every'> {
  let lastIdleMs = 0
  let countedMs = 0
  function idleMs(): number {
    const { idleTime } = performance.nodeTiming
    if (idleTime > lastIdleMs && !process.getActiveResourcesInfo().some((kind) => kind.startsWith('FSReq'))) {
      countedMs += idleTime - lastIdleMs
    }
    lastIdleMs = idleTime
    return countedMs
  }
  // A process can also be stalled while it is idle.
  const clock = stallFreeClock({ ...real, monotonicMs: idleMs }, 50)
  return {
    ...clock,
    every(periodMs, run) {
      const tick = (): void => {
        timer = clock.after(periodMs, tick)
        run()
      }
      let timer = clock.after(periodMs, tick)
      return { cancel: () => timer.cancel() }
    },
  }
}
