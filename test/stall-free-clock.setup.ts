/** Hides the stalls of a busy machine from every client, server and wait that uses the system clock in this process. */
import { systemClock } from '../src/lib/clock.ts'
import { stallFreeClock } from './support/stall-free-clock.ts'

// This runs before each test file, and the files share a process.
if (!('isStallFree' in systemClock)) {
  const maxGapMs = Number(process.env['MAX_STALL_MS'])
  Object.assign(systemClock, stallFreeClock({ ...systemClock }, maxGapMs), { isStallFree: true })
}
