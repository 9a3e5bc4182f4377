import { expect, test } from 'vitest'
import { BOUNDS_MS, countsSince, Histogram, quantileMs } from '../../src/lib/histogram.ts'

test('bucket bounds are inclusive, and the last bucket is unbounded', () => {
  const histogram = new Histogram()
  for (const ms of [10, 10.01, 1e9]) histogram.record(ms)
  const at = BOUNDS_MS.indexOf(10)
  expect([histogram.counts[at], histogram.counts[at + 1], histogram.counts.at(-1)]).toEqual([1, 1, 1])
  expect(histogram.maxMs).toBe(1e9)
})

test('quantiles are interpolated over the observations between two readings', () => {
  const histogram = new Histogram()
  histogram.record(5_000, 1_000)
  const before = histogram.counts.slice()
  expect(quantileMs(countsSince(histogram.counts, before), 0.5)).toBeUndefined()
  histogram.record(25, 100)
  const counts = countsSince(histogram.counts, before)
  expect([quantileMs(counts, 0.5), quantileMs(counts, 1)]).toEqual([25, 30])
})
