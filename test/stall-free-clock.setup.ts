/**
 * Hides from every user of the system clock in this process the time for which a busy machine does not run it. A stall
 * that the tested code causes by computing is not hidden. With REAL_CLOCK=1, as in a campaign, none is.
 */
import { systemClock } from '../src/lib/clock.ts'
import { stallFreeClock } from './support/stall-free-clock.ts'

/** To a broker, a hidden stall looks like a jump of its wall clock, and the clusters tolerate short stalls. */
const MAX_STALL_MS = 500

function busyMs(): number {
  const { user, system } = process.threadCpuUsage()
  return (user + system) / 1_000
}

// This runs before each test file, and the files share a process.
if (!('isStallFree' in systemClock) && process.env['REAL_CLOCK'] !== '1') {
  Object.assign(systemClock, stallFreeClock({ ...systemClock }, MAX_STALL_MS, busyMs), { isStallFree: true })
}
