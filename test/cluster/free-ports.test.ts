import { expect, test } from 'vitest'
import { unusedPorts } from '../../src/cluster/free-ports.ts'
import { seededRandom } from '../../src/lib/prng.ts'

test('does not hand out the same port twice, because a stopped node may restart on it', async () => {
  const [first, again] = [await unusedPorts(20, seededRandom(1)), await unusedPorts(20, seededRandom(1))]
  expect(new Set([...first, ...again]).size).toBe(40)
})
