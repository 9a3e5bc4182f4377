/** Makes the timeouts of the system clock in this process independent of the speed of the machine. */
import { systemClock } from '../src/lib/clock.ts'
import { idleClock } from './support/stall-free-clock.ts'

// This runs before each test file, and the files share a process.
if (!('isIdle' in systemClock)) Object.assign(systemClock, idleClock({ ...systemClock }), { isIdle: true })
