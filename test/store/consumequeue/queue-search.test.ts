import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { searchQueue } from '../../../src/store/consumequeue/queue-search.ts'

test('searchQueue finds the first match, also at queue offsets beyond 32 bits', async () => {
  const starts = fc.constantFrom(0, 2 ** 30, 2 ** 31, 2 ** 40)
  await fc.assert(
    fc.property(starts, fc.integer({ min: 1, max: 5000 }), fc.nat(5000), async (min, length, distance) => {
      const next = min + length
      const found = await searchQueue({ min, next }, (queueOffset) => {
        expect(queueOffset).toBeGreaterThanOrEqual(min)
        expect(queueOffset).toBeLessThan(next)
        return Promise.resolve(queueOffset < min + distance)
      })
      expect(found).toBe(Math.min(min + distance, next))
    }),
  )
})
