import { expect, test } from 'vitest'
import { untilWritten } from '../../sim/node/calm.ts'
import { clearAway, makeScene } from '../../sim/node/scene.ts'

test('closing the clients stops their retries when the group is unavailable', async () => {
  const scene = makeScene({
    seed: 1,
    nodes: 3,
    modes: { flush: 'sync', replication: 'sync' },
    unlucky: 0,
    features: [],
  })
  // The group never starts, as can happen in a run that ends with a violation.
  void untilWritten(scene)
  await scene.cluster.run(100)
  await clearAway(scene)
  expect(scene.messages.ledger.sent.size).toBeLessThan(1000)
})
