import { expect, test } from 'vitest'
import { Ledger } from '../../chaos/failover/ledger.ts'

test.each([
  [[0, 1, 2], { lost: 0, reordered: 0, duplicates: 0 }],
  [[0, 1, 0, 1, 2], { lost: 0, reordered: 0, duplicates: 2 }],
  [[0, 2], { lost: 1, reordered: 0, duplicates: 0 }],
  [[0, 2, 1], { lost: 0, reordered: 1, duplicates: 0 }],
])('classifies the deliveries %j of three acknowledged messages', (deliveries, expected) => {
  const ledger = new Ledger()
  for (const sequence of [0, 1, 2]) ledger.record({ type: 'acknowledged', key: 0, sequence }, 0)
  for (const sequence of deliveries) ledger.record({ type: 'received', key: 0, sequence }, 0)
  expect(ledger.periods.map((period) => ({ lost: ledger.missing(period), ...period }))).toMatchObject([expected])
})
