import { expect, test } from 'vitest'
import { CommittedOffsets } from '../../sim/node/committed-offsets.ts'

test('reports a rollback to an offset acknowledged before the latest commit started', () => {
  const offsets = new CommittedOffsets()
  offsets.begin(1)()
  offsets.begin(2)()
  expect(offsets.lostOffset(1)).toBe(2)
  expect(offsets.lostOffset(-1)).toBe(2)
  expect(offsets.lostOffset(2)).toBeUndefined()
})

test('accepts either result of two concurrent commits', () => {
  const offsets = new CommittedOffsets()
  const first = offsets.begin(1)
  const second = offsets.begin(2)
  second()
  first()
  expect(offsets.lostOffset(1)).toBeUndefined()
  offsets.begin(3)()
  expect(offsets.lostOffset(1)).toBe(3)
})

test('accepts a commit with a lost response being applied arbitrarily late', () => {
  const offsets = new CommittedOffsets()
  offsets.begin(1)
  offsets.begin(2)()
  offsets.begin(3)()
  expect(offsets.lostOffset(1)).toBeUndefined()
  expect(offsets.lostOffset(2)).toBe(3)
})

const isCovered = (offset: number): boolean => offset === 3

test('falls back to the latest commit that no loss covers', () => {
  const offsets = new CommittedOffsets()
  for (const offset of [1, 2, 3]) offsets.begin(offset)()
  expect(offsets.lostOffset(2, isCovered)).toBeUndefined()
  expect(offsets.lostOffset(1, isCovered)).toBe(2)
})
