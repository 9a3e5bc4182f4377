import { expect, test } from 'vitest'
import { Lag } from '../../../../src/broker/foundation/group/lag.ts'

test('a position that keeps moving is behind, but is stuck only since its last move', () => {
  const lag = new Lag()
  lag.update(10, 0, 0)
  lag.update(10, 0, 1_000)
  expect([lag.ms, lag.stuckMs]).toEqual([1_000, 1_000])
  lag.update(10, 5, 1_500)
  lag.update(10, 5, 2_000)
  expect([lag.ms, lag.stuckMs]).toEqual([2_000, 500])
  lag.update(10, 10, 2_500)
  expect([lag.ms, lag.stuckMs]).toEqual([0, 0])
})
