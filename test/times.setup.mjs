/** Records the wall and CPU time of each test file for `.ci/run`, with its imports and its child processes. */
import { relative, sep } from 'node:path'
import { afterAll, expect } from 'vitest'
import { root } from '../scripts/steps.mjs'
import { recordTime, startStopwatch } from '../scripts/times.mjs'

const elapsed = startStopwatch()
const name = relative(root, expect.getState().testPath).replaceAll(sep, '/')

afterAll(() => recordTime(name, elapsed()))
