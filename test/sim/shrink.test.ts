import { expect, test } from 'vitest'
import type { SeedReport, SeedRequest } from '../../sim/seed-run.ts'
import { shrink } from '../../sim/shrink.ts'
import { formatNumbers, parseNumbers } from '../../sim/runtime/step-numbers.ts'

/** Violates `rule` if all `needed` steps are present, and a different rule if step 50 is skipped. */
function failing(needed: readonly number[]): (request: SeedRequest) => Promise<SeedReport> {
  return ({ seed, without = new Set() }) => {
    const hasAllNeeded = needed.every((step) => !without.has(step))
    const rule = without.has(50) ? 'another' : 'rule'
    const violation = hasAllNeeded || rule === 'another' ? { rule, message: '' } : undefined
    return Promise.resolve({
      seed,
      simulatedMs: 0,
      steps: 200,
      leaders: 0,
      commits: 0,
      faults: {},
      hash: '',
      violation,
    })
  }
}

test('shrinks a failing run to the steps needed to violate the same rule', async () => {
  const run = failing([17, 90])
  const request = { seed: 1 }
  const without = await shrink({ run, request, failed: await run(request), runsMax: 1000 })
  const kept = Array.from({ length: 200 }, (_, at) => at + 1).filter((step) => !without.has(step))
  expect(kept).toEqual([17, 50, 90])
})

test('formats and parses step number ranges', () => {
  expect(formatNumbers([12, 3, 1, 2, 10])).toBe('1-3,10,12')
  expect([...parseNumbers('1-3,10,12')]).toEqual([1, 2, 3, 10, 12])
  expect(() => parseNumbers('1-x')).toThrow(RangeError)
})
