import { expect, test } from 'vitest'
import { unusedPorts } from '../../src/cluster/free-ports.ts'
import { seededRandom } from '../../src/lib/prng.ts'

test('does not hand out the same port twice, because a stopped node may restart on it', async () => {
  let previous: readonly number[] = []
  // Enough rounds that the oldest allocations are forgotten on the way.
  for (let round = 0; round < 60; round++) {
    const ports = await unusedPorts(20, seededRandom(1))
    expect(ports.filter((port) => previous.includes(port))).toEqual([])
    previous = ports
  }
})
