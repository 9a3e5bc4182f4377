import { deflateRawSync } from 'node:zlib'
import { expect, test } from 'vitest'
import { chartOf } from '../../bench/end-to-end/chart.ts'
import { reasonOf } from '../../bench/end-to-end/failures.ts'
import { goodputTable } from '../../bench/end-to-end/goodput.ts'
import { merge, type Point } from '../../bench/end-to-end/points.ts'
import { summaryOf, tablesOf } from '../../bench/end-to-end/tables.ts'
import { jsonBodies } from '../../bench/load/json-bodies.ts'

/** One point for each rate, in consecutive rounds. */
function rounds(system: string, row: string, rates: readonly number[], more: Partial<Point> = {}): Point[] {
  const common = { system, row, title: system, conditions: '', bodyBytes: 1_024, offered: 0 }
  return rates.map((delivered, at) => ({ ...common, round: at + 1, delivered, ...more }))
}

const points = [
  ...rounds('floor', 'floor', [10_000, 40_000, 20_000]),
  ...rounds('raftmq', 'own', [5_000, 8_000, 9_000]),
  ...rounds('raftmq', 'own', [1_000], { offered: 2_000, failures: { 'refused: busy': 7 }, p50: 1, p99: 2 }),
]

test('the tables show medians, and ratios within each round', () => {
  const text = tablesOf(points)
  expect(text).toContain('| raftmq | 8,000 (5,000–9,000) | 45 (20–50) | 3 |')
})

test('the tables show missed rates and failures', () => {
  expect(tablesOf(points)).toContain('| raftmq | 2,000 | 1,000; 7 sends failed | 1 | 2 | 1 |')
  expect(tablesOf(points)).toContain('- raftmq, 1 KiB, half of the peak: 7 × `refused: busy`')
})

test('the published table has the peak and the latency of a row in one line', () => {
  expect(summaryOf(points)).toContain('| 1 KiB | raftmq | 8,000 (5,000–9,000) | | | 2,000 | 2 | 7 sends failed |')
})

test('the goodput table shows the rate that was really offered, and refusals apart from unknown outcomes', () => {
  const step = { seconds: 2, delivered: 100, backlog: 0, p50: 0, p99: 0 }
  const failures = {
    [reasonOf('refused', 'backlogged with 123 bytes')]: 600,
    [reasonOf('unknown', 'timed out')]: 140,
  }
  const steps = [
    { title: 'Capacity', started: 200, acknowledged: 200, failures: {}, ...step },
    { title: '5 ×', started: 900, acknowledged: 160, failures, ...step },
  ]
  const text = goodputTable([{ title: 'raftmq', bodyBytes: 1_024, steps }])
  expect(text).toContain('| 5 × | 450 | 80 | 80 | 300 | 70 | 50 |')
  expect(text).toContain('- raftmq: 600 × `refused: backlogged with N bytes`; 140 × `unknown: timed out`')
})

test('the goodput table marks each requirement that an overload has missed', () => {
  const step = { title: '1 ×', seconds: 1, started: 100, acknowledged: 100, delivered: 0, backlog: 0, p50: 0, p99: 0 }
  const curve = { bodyBytes: 1_024, steps: [{ ...step, failures: {} }] }
  const met = { goodput: 50, leaders: 1, sent: 9, acknowledged: 9, slowestMs: 20, recoverySeconds: 5 }
  const missed = { ...met, goodput: 49.9, leaders: 2, acknowledged: 8, recoverySeconds: 10 }
  const text = goodputTable([
    { title: 'a', overload: met, ...curve },
    { title: 'b', overload: missed, ...curve },
  ])
  expect(text).toContain('| a | 50% | stayed | 9 of 9, within 20 ms | 5 s |')
  expect(text).toContain('| b | 49%: MISSED | changed: MISSED | 8 of 9, within 20 ms: MISSED | over 9 s: MISSED |')
})

test('the chart leaves out missing values', () => {
  expect(chartOf(points)).toContain('>8K<')
  expect(chartOf(points)).not.toContain('NaN')
})

test('a run replaces only its own rows, from its first round on', () => {
  const published = [...rounds('kafka', 'own', [1, 2, 3]), ...rounds('kafka', 'flush', [4])]
  const rates = (measured: Point[], first: number) => merge(published, measured, first).map((one) => one.delivered)
  expect(rates(rounds('kafka', 'own', [9]), 1)).toEqual([4, 9])
  expect(rates(rounds('kafka', 'own', [9], { round: 2 }), 2)).toEqual([1, 4, 9])
})

test('bodies are JSON documents of the requested size that compress like real events', () => {
  const bodies = jsonBodies(1_024).subarray(0, 128 * 1_024)
  for (let at = 0; at < bodies.length; at += 1_024) {
    expect(JSON.parse(bodies.toString('utf8', at, at + 1_024))).toHaveProperty('items')
  }
  const ratio = bodies.length / deflateRawSync(bodies).length
  expect(ratio).toBeGreaterThan(3)
  expect(ratio).toBeLessThan(6)
})
