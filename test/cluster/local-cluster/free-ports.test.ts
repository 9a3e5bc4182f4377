import { expect, test } from 'vitest'
import { unusedPorts } from '../../../src/local-cluster/free-ports.ts'
import { seededRandom } from '../../../src/lib/prng.ts'

test('does not hand out the same port twice, because a stopped node may restart on it', async () => {
  // Enough rounds that the oldest allocations are forgotten on the way.
  for (let seed = 1; seed <= 30; seed++) {
    const [first, again] = [await unusedPorts(20, seededRandom(seed)), await unusedPorts(20, seededRandom(seed))]
    expect(new Set([...first, ...again]).size).toBe(40)
  }
})
