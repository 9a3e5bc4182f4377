/** Samples the delay of the event loop, which all servers in a process share. */
import { performance } from 'node:perf_hooks'
import { systemClock, type Timer } from '../../lib/clock.ts'
import { Histogram } from '../../lib/histogram.ts'

const PERIOD_MS = 100

export const eventLoopDelay = new Histogram()
/** The time since the process started in which the event loop was not waiting for events. */
export const eventLoopBusyMs = (): number => performance.eventLoopUtilization().active
const watchers = new Set<Timer>()
let timer: Timer | undefined

/** Sampling runs until every watcher is cancelled. */
export function watchEventLoop(): Timer {
  const watcher = {
    cancel() {
      if (watchers.delete(watcher) && watchers.size === 0) timer?.cancel()
    },
  }
  if (watchers.add(watcher).size === 1) sample()
  return watcher
}

function sample(): void {
  const dueMs = systemClock.monotonicMs() + PERIOD_MS
  timer = systemClock.after(PERIOD_MS, () => {
    eventLoopDelay.record(Math.max(0, systemClock.monotonicMs() - dueMs))
    sample()
  })
}
