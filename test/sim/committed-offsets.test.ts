import { expect, test } from 'vitest'
import { CommittedOffsets } from '../../sim/node/committed-offsets.ts'

test('reports a rollback to an offset acknowledged before the latest commit started', () => {
  const offsets = new CommittedOffsets()
  offsets.began(1)()
  offsets.began(2)()
  expect(offsets.lostAt(1)).toBe(2)
  expect(offsets.lostAt(-1)).toBe(2)
  expect(offsets.lostAt(2)).toBeUndefined()
})

test('accepts either result of two concurrent commits', () => {
  const offsets = new CommittedOffsets()
  const first = offsets.began(1)
  const second = offsets.began(2)
  second()
  first()
  expect(offsets.lostAt(1)).toBeUndefined()
  offsets.began(3)()
  expect(offsets.lostAt(1)).toBe(3)
})

test('accepts a commit with a lost response being applied arbitrarily late', () => {
  const offsets = new CommittedOffsets()
  offsets.began(1)
  offsets.began(2)()
  offsets.began(3)()
  expect(offsets.lostAt(1)).toBeUndefined()
  expect(offsets.lostAt(2)).toBe(3)
})
