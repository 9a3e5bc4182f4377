import { expect, test } from 'vitest'
import { runCoreSeed } from '../../sim/core/run-seed.ts'
import { checkActivity, twice } from '../../sim/self-test.ts'

test('the self-test accepts a deterministic seed, and rejects one that depends on an earlier run', async () => {
  expect((await twice('core', runCoreSeed)({ seed: 7 })).violation).toBeUndefined()
  let seed = 7
  const drifting = twice('core', (request) => runCoreSeed({ ...request, seed: seed++ }))
  expect((await drifting({ seed })).violation?.rule).toBe('determinism')
})

test('the self-test rejects seeds without entries or elections', () => {
  expect(() => checkActivity('node', { seeds: 2, commits: 101, leaders: 5 })).not.toThrow()
  expect(() => checkActivity('node', { seeds: 2, commits: 100, leaders: 5 })).toThrow('only 100 entries')
  expect(() => checkActivity('node', { seeds: 2, commits: 101, leaders: 4 })).toThrow('4 leaders')
})
