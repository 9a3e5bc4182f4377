import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { everyFeature, withFeatures } from '../../chaos/features/index.ts'
import { scenarios, smoke } from '../../chaos/scenarios/index.ts'
import { added, tableOf, type Releases } from '../../chaos/tally.ts'

test('scenario names are unique', () => {
  const names = scenarios.map(({ name }) => name)
  expect(new Set(names).size).toBe(names.length)
})

test('every failure mode that applies to real processes has a scenario', () => {
  const numbers = new Set(scenarios.flatMap(({ number }) => number.split(', ').map(Number)))
  const wanted = [...Array.from({ length: 32 }, (_, at) => at + 1), 34, 35, 36, 37, 38, 39]
  expect(wanted.filter((number) => !numbers.has(number))).toEqual([])
})

const read = (path: string): string => readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8')
const releases: Releases = JSON.parse(read('chaos/tally.json'))
const rows = Object.values(releases).flatMap((tally) => Object.entries(tally))
const roundsOf = (name: string): number =>
  rows.reduce((sum, [key, row]) => sum + (key.startsWith(`${name} (`) ? row.rounds : 0), 0)

test('every scenario has at least five recorded rounds', () => {
  expect(scenarios.filter(({ name }) => roundsOf(name) < 5).map(({ name }) => name)).toEqual([])
})

test('every recorded failure states its cause, or that it is unknown', () => {
  const unexplained = rows.filter(([, { failures }]) => failures.some(({ cause }) => cause === ''))
  expect(unexplained.map(([key]) => key)).toEqual([])
})

test('every release in the tally is a section of the changelog', () => {
  expect(read('CHANGELOG.md').match(/(?<=^## )\S+/gm)).toEqual(expect.arrayContaining(Object.keys(releases)))
})

test('the smoke run covers every family', () => {
  const families = new Set(scenarios.map(({ family }) => family))
  const run = scenarios.filter(({ name }) => smoke.includes(name)).map(({ family }) => family)
  expect(new Set(run)).toEqual(families)
  expect(run).toHaveLength(smoke.length)
})

test('the smoke run has all features meet a fault that loses messages, in each async mode', () => {
  const run = scenarios.filter(
    ({ name, features }) => smoke.includes(name) && everyFeature.every((one) => features?.includes(one)),
  )
  expect(run.map(({ mode }) => `${mode?.flush} × ${mode?.replication}`)).toEqual([
    'sync × sync',
    'sync × async',
    'async × sync',
  ])
})

test('all features run in every scenario that can satisfy their invariants', () => {
  const without = scenarios.filter((scenario) => withFeatures(scenario).features !== everyFeature)
  expect(without.map(({ name }) => name).sort()).toEqual([
    'behind-retention',
    'clock-jumps',
    'consumers-without-quorum',
    'everything',
    'group-restored-from-backups',
    'kill-leader-of-amqp',
    'kill-leader-of-http-api',
    'kill-leader-of-lite-topics',
    'kill-leader-of-mqtt',
    'kill-leader-of-priorities',
    'leftovers-while-leaders-die',
    'mirror-promoted-while-leaders-die',
    'mqtt-drained-while-leaders-die',
    'power-master-and-slave',
    'power-of-audit-log',
    'power-of-batch-queues',
    'power-of-light-queues',
    'power-of-message-status',
    'queues-move-while-leaders-die',
    'slave-replaces-master',
    'tier-faults-while-leaders-die',
    'topic-grows',
    'upgrade-from-older-release',
    'upgrade-from-previous-release',
    'upgrade-never-finalized',
  ])
})

const round = (gapMs: number, deliveryGapMs = 0) => ({ gapMs, deliveryGapMs, recoveryMs: 0, lost: 0, lostMs: 0 })

test('the tally sums by scenario, mode and workload, and omits gaps from busy machines', () => {
  const none = {
    timeline: [],
    notes: [],
    reasons: [],
    seconds: 1,
    failed: 0,
    indeterminate: 0,
    seed: 1,
    family: 'kill',
  }
  const mode = { flush: 'sync', replication: 'sync' } as const
  const own = { ...none, busyBefore: 0.1, workload: 'own', mode, mayLoseMs: 0 } as const
  const one = { ...own, scenario: 'kill-leader', outcome: 'passed', acknowledged: 1_000, lost: 0 } as const
  const first = added({}, [{ ...one, rounds: [round(100, 400), round(300, 500)] }], '2027-01-01')
  const both = added(
    first,
    [
      { ...one, rounds: [round(200)], outcome: 'failed', lost: 2, reasons: ['2 messages were lost'] },
      { ...one, workload: 'java', rounds: [round(700)] },
      { ...one, workload: 'java', busyBefore: 0.9, rounds: [round(9_000)] },
      { ...one, scenario: 'kill-with-lag', rounds: [{ ...round(10), lost: 7 }], lost: 7, mayLoseMs: 1_000 },
      { ...one, scenario: 'packet-loss', rounds: [], outcome: 'skipped', acknowledged: 0 },
    ],
    '2027-01-02',
  )
  expect(both['kill-leader (sync × sync)']?.failures).toEqual([
    { date: '2027-01-02', seed: 1, violations: ['2 messages were lost'], cause: '' },
  ])
  expect(tableOf(both).split('\n').slice(2)).toEqual([
    '| kill-leader (sync × sync) | 2 | 3 | 2,000 | 2 | 1 | 0 | 200 / 300 / 300 | 400 / 500 / 500 | – |',
    '| kill-leader (sync × sync, Java client) | 2 | 2 | 2,000 | 0 | 0 | 0 | 700 / 700 / 700 | 0 / 0 / 0 | – |',
    '| kill-with-lag (sync × sync) | 1 | 1 | 1,000 | 7 | 0 | 0 | 10 / 10 / 10 | 0 / 0 / 0 | 7 / 7 / 7 |',
    '| packet-loss (sync × sync) | 0 | 0 | 0 | 0 | 0 | 1 | – | – | – |',
  ])
})
