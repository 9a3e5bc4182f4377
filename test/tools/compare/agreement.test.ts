/** Reads a report as a user does, and checks its text against its tables. */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { recommend } from '../../../src/tools/compare/recommendation.ts'
import type { Comparison } from '../../../src/tools/compare/results.ts'
import { modeName, setupName, setupsOf } from '../../../src/tools/compare/setups.ts'
import { summaries } from '../../../src/tools/compare/summary.ts'
import { lossRows, medianCell, speedRows } from '../../../src/tools/compare/tables.ts'
import { comparisonOf, parameters } from './results.ts'

const SETUPS = setupsOf(parameters)
const indexOf = (name: string): number => SETUPS.findIndex((setup) => setupName(setup) === name)
const between = (min: number, max: number) => fc.integer({ min: min * 1e4, max: max * 1e4 }).map((n) => n / 1e4)
const each = <T>(arbitrary: fc.Arbitrary<T>, length: number) =>
  fc.array(arbitrary, { minLength: length, maxLength: length })

/** The modes differ, the machine's speed changes from round to round, and each measurement has its own noise. */
const comparisons = fc
  .record({
    latencyMs: fc.constantFrom(0.3, 9, 90, 900),
    modes: each(between(0.3, 1.3), SETUPS.length),
    rounds: each(between(1, 3), parameters.rounds),
    noise: each(between(0, 1), SETUPS.length * parameters.rounds),
    noisiness: fc.constantFrom(0.02, 0.2, 1),
    losses: each(fc.nat(2_000), SETUPS.length),
    untested: fc.subarray(['kill', 'lag', 'power']),
  })
  .map(({ latencyMs, modes, rounds, noise, noisiness, losses, untested }): Comparison => {
    const base = comparisonOf((name, fault) => {
      const isTested = !untested.includes(fault)
      const lost = isTested && indexOf(name) > 0 ? Math.floor((losses[indexOf(name)] ?? 0) / fault.length) : 0
      return [{ isTested, lost }, { isTested }]
    })
    const results = base.results.map((result) => {
      if (result.kind !== 'speed') return result
      const measurements = result.paced.map((measurement, at) => {
        const mode = modes[indexOf(setupName(measurement.setup))] ?? 1
        const slowness = mode * (rounds[measurement.round - 1] ?? 1) * (1 + noisiness * (noise[at] ?? 0))
        return { ...measurement, p50Ms: latencyMs * slowness, acknowledged: Math.round(2e4 / latencyMs / slowness) }
      })
      return { ...result, paced: measurements, saturated: measurements }
    })
    return { ...base, results }
  })

const numberIn = (text = ''): number => Number(/[\d,.]+/.exec(text)?.[0].replaceAll(',', ''))
const figureAfter = (words: string, text: string): number | undefined =>
  text.includes(words) ? numberIn(text.slice(text.indexOf(words))) : undefined

function expectAgreement(comparison: Comparison): void {
  const { headline, details } = recommend(comparison)
  const [, first = [], ...others] = speedRows(summaries(comparison), parameters, medianCell)
  const [, firstLosses = [], ...losses] = lossRows(summaries(comparison), parameters)
  expect(headline).toContain(`a median latency of ${first[2]} at`)
  const tested = firstLosses.slice(1).filter((cell) => !cell.startsWith('not tested')).length
  expect(figureAfter('lost nothing in', headline) ?? 0).toBe(tested * parameters.kills)
  for (const [at, setup] of SETUPS.slice(1).entries()) {
    const text = details.find((line) => line.toLowerCase().startsWith(modeName(setup))) ?? ''
    for (const [column, words, sign] of [
      [1, 'raised the throughput by', 1],
      [2, 'cut the median latency by', -1],
    ] as const) {
      const cell = others[at]?.[column] ?? ''
      const gain = sign * (numberIn(cell) / numberIn(first[column]) - 1)
      const isMarked = /^[≈?]/.test(cell)
      expect(figureAfter(words, text), `${text} beside ${cell}`).toBe(
        !isMarked && gain > 0 ? Math.round(gain * 100) : undefined,
      )
      if (!isMarked) expect(Math.abs(gain)).toBeGreaterThan(0.149)
      if (text.includes('not measurably faster')) expect(gain).toBeLessThan(0.151)
    }
    const worst = Math.max(...(losses[at] ?? []).slice(1).map((cell) => (/^\d/.test(cell) ? numberIn(cell) : 0)))
    expect(figureAfter('It lost', text) ?? 0).toBe(worst)
  }
}

test('every figure of the advice follows from the tables, and every gain in them is in the advice', async () => {
  await fc.assert(fc.property(comparisons, expectAgreement), { seed: 1, numRuns: 500 })
})
