import { expect, test } from 'vitest'
import { Counts } from '../../sim/runtime/counts.ts'
import { countCheck, judgeSkippedChecks } from '../../sim/skipped-checks.ts'

/** Each seed reaches the check three times, and a seed with a loss skips it from the second time on. */
function campaign(seeds: number, withLoss: number): () => void {
  const sums = new Counts()
  for (let seed = 0; seed < seeds; seed++) {
    const counts = new Counts()
    for (const isLate of [false, true, true]) countCheck(counts, 'limits', isLate && seed < withLoss)
    countCheck(counts, 'quotas', false)
    sums.addAll(counts.byName)
  }
  return () => judgeSkippedChecks('node', sums.byName)
}

test('a campaign fails if most of its seeds skip a check', () => {
  expect(campaign(20, 10)).not.toThrow()
  expect(campaign(20, 11)).toThrow(/^✗ 11 of 20 node seeds skipped the check of limits;[^\n]+$/)
})

test('a few seeds are not judged', () => {
  expect(campaign(2, 2)).not.toThrow()
})
