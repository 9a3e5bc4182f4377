import { expect, test } from 'vitest'
import { chartOf } from '../../bench/end-to-end/chart.ts'
import type { Point } from '../../bench/end-to-end/measure.ts'
import { tablesOf } from '../../bench/end-to-end/tables.ts'

const usage = { failed: 0, p50: 1, p99: 2, nodesMicros: 3, clientMicros: 4, rssMegabytes: 5 }
const points: readonly Point[] = [
  { ...usage, variant: 'A', bodyBytes: 1_024, offered: 0, acknowledged: 9_000, delivered: 8_000 },
  { ...usage, variant: 'A', bodyBytes: 1_024, offered: 2_000, acknowledged: 2_000, delivered: 1_000, failed: 7 },
  { ...usage, variant: 'B', bodyBytes: 1_024, offered: 0, acknowledged: 0, delivered: 0, p50: 0, p99: 0 },
]

test('the tables show missed rates and failures', () => {
  const text = tablesOf(points)
  expect(text).toContain('| A | 8,000 | 9,000 | 1 / 2 | 3 + 4 | 5 |')
  expect(text).toContain('| A | 1 / 2 (only 1,000/s) (7 sends failed) |')
  expect(text).toContain('| B | 0 | 0 | nothing delivered |')
})

test('the chart leaves out measurements that delivered nothing', () => {
  expect(chartOf(points)).toContain('>8K<')
  expect(chartOf(points)).not.toContain('NaN')
})
