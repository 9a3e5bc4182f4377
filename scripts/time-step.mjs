// .ci/run loads this into the npm process of a step, because its own counters would mix the steps that run together.
import { recordTime, startStopwatch } from './times.mjs'

const elapsed = startStopwatch()
process.on('exit', () => recordTime(process.env.TIMED_STEP, elapsed()))
