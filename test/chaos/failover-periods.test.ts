import { expect, test } from 'vitest'
import { Periods } from '../../chaos/failover/periods.ts'

test.each([
  [[0, 1, 2], { lost: 0, reordered: 0, duplicates: 0 }],
  [[0, 1, 0, 1, 2], { lost: 0, reordered: 0, duplicates: 2 }],
  [[0, 2], { lost: 1, reordered: 0, duplicates: 0 }],
  [[0, 2, 1], { lost: 0, reordered: 1, duplicates: 0 }],
])('classifies the deliveries %j of three acknowledged messages', (deliveries, expected) => {
  const periods = new Periods()
  for (const sequence of [0, 1, 2]) periods.record({ type: 'acknowledged', key: 0, sequence }, 0)
  for (const sequence of deliveries) periods.record({ type: 'received', key: 0, sequence }, 0)
  expect(periods.counts).toMatchObject([expected])
})

test('counts a loss in the period of its acknowledgement', () => {
  const periods = new Periods()
  for (const sequence of [0, 1, 2]) {
    periods.begin(0)
    periods.record({ type: 'acknowledged', key: 0, sequence }, 0)
  }
  for (const sequence of [0, 2]) periods.record({ type: 'received', key: 0, sequence }, 0)
  expect(periods.counts.map(({ lost }) => lost)).toEqual([0, 0, 1, 0])
  expect(periods.isDrained).toBe(false)
})
