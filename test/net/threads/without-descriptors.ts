/** Runs with a low limit on open files. Prints what became of clients that connected when only one was left. */
import { once } from 'node:events'
import { closeSync, openSync } from 'node:fs'
import { devNull } from 'node:os'
import { systemClock } from '../../../src/lib/clock.ts'
import { ask, echoPool } from './echo-pool.ts'

const held: number[] = []
let isScarce = false

function useUpDescriptors(): void {
  try {
    for (;;) held.push(openSync(devNull, 'r'))
  } catch {
    // None is left.
  }
}

const echo = await echoPool({
  count: 1,
  clock: systemClock,
  admits() {
    if (isScarce) useUpDescriptors()
    return true
  },
})
await echo.pool.start()
const first = echo.connect()
await ask(first)
isScarce = true
const during = await ask(echo.connect())
isScarce = false
for (const descriptor of held.splice(0)) closeSync(descriptor)
const last = echo.connect()
await once(last, 'connect')
const answers = { during, before: await ask(first), after: await ask(last), replaced: echo.replaced }
await echo.close()
process.stdout.write(JSON.stringify(answers))
