import { fc, test } from '@fast-check/vitest'
import { expect } from 'vitest'
import { hasId, highestNumber, lastIds, withIds, withoutId } from '../../../src/raft/membership/removed-ids.ts'
import type { RemovedIds } from '../../../src/raft/protocol/types.ts'

/** A mix of consecutive and non-canonical ids. */
const id = fc.oneof(
  fc.integer({ min: 0, max: 20 }).map((number) => `n${number}`),
  fc.constantFrom('n007', 'n01', 'a'),
)

test.prop([fc.array(fc.array(id, { maxLength: 5 }), { maxLength: 10 }), id])(
  'behaves like a set regardless of how ranges are merged',
  (batches, probe) => {
    const model = new Set(batches.flat())
    const ids = batches.reduce<RemovedIds>(withIds, [])
    expect(new Set(lastIds(ids, 100))).toEqual(model)
    expect(lastIds(ids, 100)).toHaveLength(model.size)
    expect(hasId(ids, probe)).toBe(model.has(probe))
    model.delete(probe)
    expect(new Set(lastIds(withoutId(ids, probe), 100))).toEqual(model)
  },
)

test('returns the last and highest ids of a large set', () => {
  const ids: RemovedIds = ['n007', [1, 30_000], [30_002, 30_002]]
  expect(lastIds(ids, 3)).toEqual(['n29999', 'n30000', 'n30002'])
  expect([ids, []].map(highestNumber)).toEqual([30_002, -1])
})
