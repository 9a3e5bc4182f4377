import { expect, test } from 'vitest'
import { Invocations } from '../../src/remoting/invocations.ts'

test('reports the earliest deadline and times out expired requests', () => {
  const deadlines: number[] = []
  const ended: string[] = []
  const invocations = new Invocations((deadlineMs) => deadlines.push(deadlineMs))
  const add = (opaque: number, deadlineMs: number): void =>
    invocations.add(opaque, deadlineMs, (error) => ended.push(`${opaque} ${error?.message}`))
  add(1, 3_000)
  add(2, 1_000)
  add(3, 2_000)
  expect(deadlines.splice(0)).toEqual([3_000, 1_000])
  expect(invocations.sweep(1_000, 'a')).toBe(2_000)
  expect(ended.splice(0)).toEqual(['2 the request to a timed out'])
  expect(invocations.sweep(1_999, 'a')).toBe(2_000)
  expect(invocations.sweep(3_000, 'a')).toBe(Number.POSITIVE_INFINITY)
  expect(ended).toHaveLength(2)
  expect(deadlines).toEqual([])
})
