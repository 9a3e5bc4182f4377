import { describe, expect, test } from 'vitest'
import { page } from '../../../src/tools/compare/page.ts'
import { planSteps, type Parameters } from '../../../src/tools/compare/plan.ts'
import type { Comparison } from '../../../src/tools/compare/results.ts'
import { findViolations, summaries } from '../../../src/tools/compare/summary.ts'
import { lossRows, markdown } from '../../../src/tools/compare/tables.ts'
import { comparisonOf, parameters } from './results.ts'

describe('the report of a running group', () => {
  const bounds = { maxUnflushedMs: 500, maxUnreplicatedMs: 3_000 }
  const running = { broker: 'broker-a', bounds, faults: ['kill'], simulated: [] } as const
  const declared = [
    { term: 2, maxBytes: 1, isUnclean: false, acknowledgedFromMs: null, acknowledgedUntilMs: null, found: null },
  ]
  const reportOf = (changed: Parameters): Comparison => ({
    ...comparisonOf(
      (setup) => (setup.endsWith('async') ? [{ lost: 7, oldestLostMs: 2_000, declared }] : []),
      planSteps(changed),
    ),
    parameters: changed,
  })

  test("has the four modes and leader kills, and judges losses by the group's own bounds", () => {
    const comparison = reportOf({ ...parameters, running })
    const rows = lossRows(summaries(comparison), comparison.parameters)
    expect(rows.map((row) => row[1])).toEqual([
      'leader killed',
      '0 (bound 0)',
      '0 (bound 0)',
      '7 (bound 6,000)',
      '7 (bound 6,000)',
    ])
    expect(findViolations(summaries(comparison))).toEqual([])
    expect(page(comparison)).not.toMatch(/injected|this machine|Power loss|NaN|undefined/)
  })

  test('says which faults were simulated, and shows no number for those that the target does not have', () => {
    const comparison = reportOf({ ...parameters, running: { ...running, faults: ['kill', 'lag'], simulated: ['lag'] } })
    const [head, , asyncFlush] = lossRows(summaries(comparison), comparison.parameters)
    expect(head.slice(1)).toEqual(['leader killed', 'killed with lag (simulated)', 'disk stalled', 'power loss'])
    expect(asyncFlush?.slice(2)).toEqual(['0 (bound 0)', 'not tested (bound 0)', 'not tested (bound 1,000)'])
    expect(markdown(comparison)).not.toContain('happened to lose nothing')
    expect(page(comparison)).toContain('loss not tested, may lose 1,000')
  })

  test('claims nothing about losses without faults', () => {
    const comparison = reportOf({ ...parameters, running, kills: 0 })
    expect(page(comparison) + markdown(comparison)).not.toMatch(/lost nothing|lose nothing in|guarantees|lost 0|NaN/)
  })
})
