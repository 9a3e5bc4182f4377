import { expect, test } from 'vitest'
import { waitForWrites } from '../../sim/node/recovery-phase.ts'
import { tearDown, createHarness } from '../../sim/node/harness.ts'

test('closing the clients stops their retries when the group is unavailable', async () => {
  const harness = createHarness({
    seed: 1,
    nodes: 3,
    modes: { flush: 'sync', replication: 'sync' },
    victim: 0,
    features: [],
  })
  // The group never starts, as can happen in a run that ends with a violation.
  void waitForWrites(harness)
  await harness.cluster.run(100)
  await tearDown(harness)
  expect(harness.messages.history.totals.sent).toBeLessThan(1000)
})
