import { describe, expect, test } from 'vitest'
import { warmUp } from '../../../src/tools/compare/measure-speed.ts'
import { page } from '../../../src/tools/compare/page.ts'
import { planSteps, type Parameters } from '../../../src/tools/compare/plan.ts'
import { recommend } from '../../../src/tools/compare/recommendation.ts'
import type { Comparison, LoadStats, SpeedResult } from '../../../src/tools/compare/results.ts'
import { findViolations, summaries } from '../../../src/tools/compare/summary.ts'
import { lossRows, markdown, medianCell, speedRows } from '../../../src/tools/compare/tables.ts'
import { comparisonOf, parameters } from './results.ts'

/** A comparison in which the first round of the default mode has `changes`. */
function withFirst(changes: (result: SpeedResult) => Partial<SpeedResult>, rounds = 2): Comparison {
  const changed = { ...parameters, rounds }
  const { results, ...rest } = comparisonOf(() => [], planSteps(changed))
  return {
    ...rest,
    parameters: changed,
    results: results.map((one, at) => (at === 0 && one.kind === 'speed' ? { ...one, ...changes(one) } : one)),
  }
}

const firstRow = (comparison: Comparison) => speedRows(summaries(comparison), parameters, medianCell)[1]

describe('a rate that was not sustained', () => {
  test.each([
    ['too few acknowledgements', { acknowledged: 565 }, '113'],
    ['failed sends', { acknowledged: 9000, failed: 1000 }, '1,800'],
    ['failed sends while catching up', { acknowledged: 30_000, failed: 10_000 }, '1,500'],
  ])('because of %s is never quoted as a latency', (_name, stats, reached) => {
    const comparison = withFirst(({ paced }) => ({ paced: paced.map((one) => ({ ...one, ...stats, p50Ms: 42_303 })) }))
    expect(firstRow(comparison)?.slice(2, 4)).toEqual([`not sustained: ${reached}/s`, '–'])
    const { headline, details } = recommend(comparison)
    expect(headline).toContain(`did not sustain 2,000 messages/s in 1 of 2 rounds: it reached ${reached}.`)
    expect(details.join()).not.toContain('sustained the rate')
    expect(page(comparison) + markdown(comparison)).not.toMatch(/42,303|NaN|undefined|Infinity/)
  })
})

const run = async (scores: readonly number[]) => {
  const left = [...scores]
  const rest = { seconds: 1, failed: 0, p50Ms: 1, p99Ms: 1, p999Ms: 1, maxMs: 1, bytesWritten: 0 }
  const next = (): Promise<LoadStats> => Promise.resolve({ ...rest, acknowledged: left.shift() ?? 0 })
  const { intervals, isWarm } = await warmUp(next, ({ acknowledged }) => acknowledged)
  return [intervals.length, isWarm]
}

describe('the warm-up', () => {
  test('lasts until the results stop improving, also through a plateau', async () => {
    expect(await run([100, 100, 100, 100, 100])).toEqual([4, true])
    expect(await run([10, 40, 80, 80, 150, 155, 150, 150])).toEqual([7, true])
  })

  test('is bounded, and a measurement without it is left out', async () => {
    expect(await run(Array.from({ length: 20 }, (_, at) => 2 ** at))).toEqual([12, false])
    const cold = { intervals: [], isWarm: false }
    const comparison = withFirst(() => ({ warmUp: { saturated: cold, paced: cold } }), 1)
    expect(firstRow(comparison)?.slice(1)).toEqual(['not warm', 'not warm', 'not warm', '400 ms'])
    expect(markdown(comparison)).not.toMatch(/NaN|median latency of|Do not choose/)
  })
})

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
