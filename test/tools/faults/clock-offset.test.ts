import { expect, test } from 'vitest'
import { groupOffsetOf } from '../../../src/tools/faults/clock-offset.ts'

const offsetOf = (...offsetsMs: number[]) => groupOffsetOf(offsetsMs.map((minMs) => ({ minMs, maxMs: minMs + 2 })))

test("a minority of wrong clocks neither moves nor widens a group's clock offset", () => {
  expect(offsetOf(-60_000, 100, 101)).toEqual({ minMs: 100, maxMs: 102 })
  expect(offsetOf(100, 110, 120, 60_000)).toEqual({ minMs: 110, maxMs: 122 })
  expect(offsetOf()).toBeUndefined()
})
