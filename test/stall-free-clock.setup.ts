/** Hides the stalls of a busy machine from every client, server and wait that uses the system clock in this process. */
import { systemClock } from '../src/lib/clock.ts'
import { stallFreeClock } from './support/stall-free-clock.ts'

/** To a broker, a hidden stall looks like a jump of its wall clock, and the clusters tolerate short stalls. */
const MAX_STALL_MS = 500

// This runs before each test file, and the files share a process.
if (!('isStallFree' in systemClock)) {
  Object.assign(systemClock, stallFreeClock({ ...systemClock }, MAX_STALL_MS), { isStallFree: true })
}
