import { expect, test } from 'vitest'
import { mirrorCommands } from '../../../../src/broker/extensions/mirror/tables.ts'
import { featureLevelCommands } from '../../../../src/broker/foundation/metadata/feature-level.ts'
import { createHarness } from '../../../gateway/remoting/bindings/harness.ts'

test('a fence covers the POP retries of its own topic only, once pops can be applied that way', async () => {
  const { log, closedTopics } = createHarness()
  await log.command(mirrorCommands.close({ closure: { kind: 'fence', id: 'id', name: 'dr' }, keys: ['orders'] }))
  const groups = ['g_eu', 'g', 'g_eu_orders']
  const fenced = () => groups.filter((group) => closedTopics.isFenced('%RETRY%g_eu_orders', group))
  expect(groups.filter((group) => closedTopics.fencedOrigin('%RETRY%g_eu_orders', group))).toEqual(['g_eu'])
  // A node of level 1 would refuse the entries of the other groups' pops.
  expect(fenced()).toEqual(groups)
  await log.command(featureLevelCommands.finalize(2))
  expect(fenced()).toEqual(['g_eu'])
})

test('finds the light message queues that were consumed under a mirror once it is deleted', async () => {
  const { log, closedTopics } = createHarness()
  const definition = { source: { namesrvs: [] }, sourceBroker: 'a', otherBrokers: [], topics: ['*'], adopts: false }
  await log.command(mirrorCommands.define('dr', 'id', definition))
  await log.command(
    mirrorCommands.close({
      closure: { kind: 'mirror', id: 'id', name: 'dr' },
      keys: ['orders', 'orders@g', '%LMQ%a@g'],
    }),
  )
  expect(closedTopics.abandonedLightQueues()).toEqual([])
  await log.command(mirrorCommands.delete({ id: 'id', from: ['copying'] }))
  await log.command(mirrorCommands.open(closedTopics.abandonedLightQueues()))
  expect([...closedTopics.rows()]).toEqual([])
})
