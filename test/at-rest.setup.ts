/**
 * Run for every test file (`vitest.config.ts`). Files share a process: what one leaves going round with the event loop takes a
 * processor from then on, and makes every turn of the files behind it dearer.
 */
import { setImmediate as nextTurn } from 'node:timers/promises'
import { afterAll, expect } from 'vitest'

/** What is only ending takes a few. */
const TURNS_MAX = 1_000

const waitingForATurn = (): number => process.getActiveResourcesInfo().filter((kind) => kind === 'Immediate').length

afterAll(async () => {
  for (let turns = 0; turns < TURNS_MAX && waitingForATurn() > 0; turns++) await nextTurn()
  expect(waitingForATurn(), 'loops that this file, or one before it, has left running').toBe(0)
})
