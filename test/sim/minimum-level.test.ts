/** A group that an earlier release created, and whose upgrades were never finalized. */
import { expect, test } from 'vitest'
import { BROKER } from '../../sim/node/machine.ts'
import { defineFeature } from '../../src/broker/foundation/api/feature.ts'
import type { Command } from '../../src/broker/foundation/common/ports.ts'
import { LATEST_LEVEL, MINIMUM_LEVEL } from '../../src/domain/feature-levels.ts'
import { present } from '../../src/lib/assert.ts'
import { RequestCode } from '../../src/remoting/codes.ts'
import { from, gappedGroup, NEW, OLD } from './gapped-group.ts'
import { atLevel, idleGroup } from './scripted-requests.ts'

test.each([1, 2, 3, 4, 5])('a new leader raises a group at level %i to the minimum, and no further', async (level) => {
  const { cluster, host, run, send, sendRequest, wait } = await idleGroup({ nodes: 3 }, (created) => {
    created.moreFeaturesOf = () => [atLevel(level)]
  })
  const describeUpgrade = () => run(host.admin.call(BROKER, 'describeUpgrade'))
  await send('Orders', 'before')
  expect(await describeUpgrade()).toMatchObject({ level })

  // The third member is down, so the level cannot depend on asking it.
  const former = present(cluster.leader, 'a leader')
  cluster.kill(former)
  await wait(5_000)
  expect(await describeUpgrade()).toMatchObject({ level: MINIMUM_LEVEL })
  await send('Orders', 'after')
  const { fields } = await sendRequest(RequestCode.GET_MAX_OFFSET, { topic: 'Orders', queueId: 0 })
  expect(fields.get('offset')).toBe('2')

  cluster.boot(former)
  await wait(5_000)
  expect(await run(host.admin.call(BROKER, 'finalizeUpgrade'))).toEqual({
    previousLevel: MINIMUM_LEVEL,
    level: LATEST_LEVEL,
  })
})

test('the level rises before the leader of a recovery writes anything, and no offset is used again', async () => {
  const tables: string[] = []
  const applied = ({ table, op }: Command): void => void tables.push(`${table}.${op}`)
  const observer = defineFeature({
    directory: 'management/observer',
    services: ({ listen }) => ({ observer: listen({ applied }) }),
  })
  const { define, put, recover, read, ask } = await gappedGroup({ nodes: 3 }, (cluster) => {
    cluster.moreFeaturesOf = ({ id }) => (id === 'n0' ? [atLevel(4), observer] : [atLevel(4)])
  })
  await define()
  await put(OLD)
  expect(await ask('describeUpgrade', {})).toMatchObject({ level: 4 })
  await recover(() => put(['lost']))
  const base = await put(NEW)
  expect(base).toBeGreaterThan(OLD.length + 1)
  expect(await read()).toEqual([...from(0, OLD), ...from(base, NEW)])
  const changes = tables.filter((name) => ['featureLevel.finalize', 'recoveries.record'].includes(name))
  expect(changes).toEqual(['featureLevel.finalize', 'recoveries.record'])
  expect(tables.slice(tables.indexOf('recoveries.record'))).toContain('losses.declare')
})
