/** The rate and the duration of a comparison, in simulated time. */
import { setImmediate as turn } from 'node:timers/promises'
import { describe, expect, test } from 'vitest'
import { sleep } from '../../../src/lib/clock.ts'
import { page } from '../../../src/tools/compare/page.ts'
import { FULL, type Parameters, planSteps, QUICK, type Step } from '../../../src/tools/compare/plan.ts'
import { recommend } from '../../../src/tools/compare/recommendation.ts'
import type { Comparison } from '../../../src/tools/compare/results.ts'
import { runSteps, type StepContext } from '../../../src/tools/compare/run.ts'
import type { Setup } from '../../../src/tools/compare/setups.ts'
import { summaries } from '../../../src/tools/compare/summary.ts'
import { lossRows, markdown } from '../../../src/tools/compare/tables.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { type Background, Machine } from './machine.ts'
import { comparisonOf } from './results.ts'

const capacity = ({ flush, replication }: Setup): number => (flush === 'async' && replication === 'sync' ? 868 : 5_254)

describe('the rate', () => {
  test('is one that the slowest mode sustains', async () => {
    const comparison = await new Machine({ capacity }).compare()
    expect(comparison.parameters.ratePerSecond).toBe(210)
    expect(page(comparison)).toContain('median send latency at 210 messages/s')
  })

  test('is kept if it is given', async () => {
    const { parameters } = await new Machine({
      capacity,
      parameters: { ratePerSecond: 700, isRateGiven: true },
    }).compare()
    expect(parameters.ratePerSecond).toBe(700)
  })

  test('makes the run inconclusive within seconds if it is given and a mode cannot carry it', async () => {
    const machine = new Machine({ capacity, parameters: { isRateGiven: true } })
    await expect(machine.compare()).rejects.toMatchObject({
      code: 'COMPARE_RATE',
      message: expect.stringMatching(/^inconclusive: in async flush with sync replication, .* 868 .* 2,000/),
    })
    expect(machine.nowMs).toBeLessThan(7_000)
  })
})

const roundsOf = (comparison: Comparison) =>
  summaries(comparison).map(({ p50Ms, acksPerSecond }) => [p50Ms.length, acksPerSecond.length])

const cold: Background = () => (atSeconds) => Math.max(1, 11 - atSeconds)

describe('a speed step', () => {
  const deadlines = { plannedMs: 81_000, latestMs: 153_000 }

  test('does not record the warm-up', async () => {
    const [sync] = summaries(await new Machine({ background: cold }).compare())
    expect(new Set(sync?.p50Ms)).toEqual(new Set([10]))
  })

  test.each([
    ['all rounds on an idle machine', 50, [24, 8], deadlines.plannedMs],
    ['fewer rounds on a busy machine', 400, [15, 8], deadlines.plannedMs],
    ['just enough rounds for advice on a very busy machine', 2_000, [8, 1], deadlines.latestMs],
    ['the latency even on an overloaded machine', 6_000, [3, 0], deadlines.latestMs],
  ])('measures %s', async (_name, switchMs, rounds, endMs) => {
    const machine = new Machine({ switchMs, deadlines })
    expect(roundsOf(await machine.compare())).toEqual([rounds, rounds, rounds, rounds])
    expect(machine.nowMs).toBeLessThanOrEqual(endMs)
  })

  test('says which rounds it has left out', async () => {
    const { details } = recommend(await new Machine({ switchMs: 2_000, deadlines }).compare())
    expect(details[0]).toBe(
      'Left out to keep to the time limit: 16 of 24 latency rounds; 7 of 8 throughput rounds. To measure more, raise --minutes.',
    )
  })
})

const empty = (parameters: Parameters): Comparison => ({ ...comparisonOf(() => [], []), parameters })

/** Runs a comparison with a limit of three minutes, whose speed steps choose a rate of 210. */
async function run(initial: Comparison, secondsOf: (step: Step) => number) {
  const clock = new ManualClock()
  const contexts: StepContext[] = []
  const saved: Comparison[] = []
  const { signal } = new AbortController()
  const deps = { clock, signal, minutes: 3, save: (one: Comparison) => saved.push(one), onProgress() {} }
  const running = runSteps(initial, deps, async (step, context) => {
    contexts.push(context)
    await sleep(clock, secondsOf(step) * 1_000, context.signal)
    const [result] = (
      step.kind === 'speed' ? await new Machine({ capacity }).compare() : comparisonOf(() => [], [step])
    ).results
    if (result === undefined) throw new Error('no result')
    return { ...result, round: step.round }
  })
  for (;;) {
    const comparison = await Promise.race([running, turn()])
    if (comparison === undefined) clock.advance(1_000)
    else {
      expect([saved.at(-1), clock.armed]).toEqual([comparison, 0])
      return { comparison, contexts, seconds: clock.monotonicMs() / 1_000 }
    }
  }
}

describe('a comparison', () => {
  test('runs every step that fits, at the rate that the first one has chosen', async () => {
    const { comparison, contexts } = await run(empty(QUICK), ({ kind }) => (kind === 'speed' ? 70 : 8))
    expect(comparison.results).toHaveLength(planSteps(QUICK).length)
    expect(markdown(comparison)).not.toContain('Left out')
    expect(contexts.slice(0, 2).map(({ parameters }) => parameters)).toMatchObject([
      { isRateGiven: false },
      { isRateGiven: true, ratePerSecond: 210 },
    ])
    expect(comparison.parameters).toEqual({ ...QUICK, ratePerSecond: 210 })
  })

  test('leaves out the steps that do not fit, names them, and still has its chart and advice', async () => {
    const { comparison, seconds } = await run(empty(QUICK), ({ kind }) => (kind === 'speed' ? 80 : 30))
    expect(seconds).toBe(170)
    const { headline, details } = recommend(comparison)
    expect(headline).toMatch(/^Use the default/)
    expect(details[0]).toContain(
      'killed with lag (async×async, sync×sync, async×sync); power loss (sync×async, async×async).',
    )
    expect(page(comparison).match(/(?<=>)10 ms; los[^<]*/g)).toHaveLength(4)
    expect(lossRows(summaries(comparison), comparison.parameters)[4]?.slice(1).join()).toMatch(/^(?:not tested.*){3}$/)
  })

  test('resumes with the steps that it has left out', async () => {
    const { comparison } = await run(empty(QUICK), ({ kind }) => (kind === 'speed' ? 80 : 30))
    const resumed = await run(comparison, () => 10)
    expect(resumed.comparison).toMatchObject({ results: { length: 13 }, outOfTime: undefined })
  })

  test('abandons a step at the time limit, and does not count it as passed', async () => {
    const { comparison, seconds } = await run(empty(QUICK), ({ kind }) => (kind === 'speed' ? 80 : 1_000))
    expect([seconds, comparison.results.length]).toEqual([175, 1])
    expect(recommend(comparison).details[1]).toBe(
      'The fault "power loss" in sync flush with sync replication had not finished after 95 s when the time ran out, so its outcome is unknown.',
    )
    expect(page(comparison).includes('All modes met')).toBe(false)
  })

  test('keeps time for the faults by leaving out later speed steps', async () => {
    const { comparison } = await run(empty(FULL), ({ kind }) => (kind === 'speed' ? 60 : 5))
    expect(comparison.results.map(({ kind }) => kind === 'speed')).toEqual([
      true,
      ...Array.from({ length: 12 }, () => false),
    ])
  })
})
