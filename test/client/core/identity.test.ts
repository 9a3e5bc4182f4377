import { expect, test } from 'vitest'
import { countingFrom, newClientId } from '../../../src/client/core/identity.ts'
import { seededRandom } from '../../../src/lib/prng.ts'

test('threads that start in the same millisecond get different client IDs', () => {
  const ids = [1, 2].map((thread) =>
    newClientId(
      { ip: Uint8Array.of(10, 0, 0, 1), pid: 1, nextClient: countingFrom(seededRandom(thread)) },
      1_000,
      undefined,
    ),
  )
  expect(new Set(ids).size).toBe(2)
})
