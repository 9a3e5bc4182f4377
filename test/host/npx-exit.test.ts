import { expect, test } from 'vitest'
import { whenNpxEnds } from '../../src/host/npx-exit.ts'
import { ManualClock } from '../support/manual-clock.ts'

function begun(script: string | undefined, event = 'npx') {
  const clock = new ManualClock()
  const process = { parent: 7, ends: 0 }
  const environment = { npm_lifecycle_event: event, npm_lifecycle_script: script }
  whenNpxEnds({ environment, parent: () => process.parent, clock }, () => process.ends++)
  clock.advance(5_000)
  expect(process.ends).toBe(0)
  process.parent = 1
  clock.advance(5_000)
  return process.ends
}

test('a server started by npx stops once when the npx shell exits', () => {
  expect([begun("'raftmq'"), begun('raftmq')]).toEqual([1, 1])
})

test('a server not started by npx outlives its parent', () => {
  expect([begun(undefined), begun('my-launcher'), begun('raftmq', 'start')]).toEqual([0, 0, 0])
})
