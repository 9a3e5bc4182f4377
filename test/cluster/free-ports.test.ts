import { expect, test } from 'vitest'
import { unusedPorts } from '../../src/cluster/free-ports.ts'
import { seededRandom } from '../../src/lib/prng.ts'

test('no port is given twice in a row: nobody may listen on it, and yet a node of before comes back to it', async () => {
  const [first, again] = [await unusedPorts(20, seededRandom(1)), await unusedPorts(20, seededRandom(1))]
  expect(new Set([...first, ...again]).size).toBe(40)
})
