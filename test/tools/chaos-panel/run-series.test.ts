import { expect, test } from 'vitest'
import { MAX_POINTS, RunSeries } from '../../../src/tools/chaos-panel/run-series.ts'

test('keeps the whole of a long run in a bounded number of points, with its peaks', () => {
  const series = new RunSeries()
  const samples = 20 * MAX_POINTS + 1
  for (let at = 1; at <= samples; at++) {
    series.add({ endMs: at * 250, lengthMs: 250, acknowledged: 100, p99Ms: at === 7 ? 900 : at === 8 ? null : 5 })
    expect(at % 100 === 1 && series.points.length > MAX_POINTS).toBe(false)
  }
  const { points } = series
  expect(points[0]).toEqual({ atMs: 32 * 250, acknowledgedPerSecond: 400, p99Ms: 900 })
  expect(points.at(-2)).toEqual({ atMs: (samples - 1) * 250, acknowledgedPerSecond: 400, p99Ms: 5 })
  expect(points.at(-1)?.atMs).toBe(samples * 250)
})
