/** A group and its standby, in simulated time. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { Sites, STANDBY } from '../../sim/mirror/sites.ts'
import { simulatedDriver } from '../../sim/node/driver.ts'
import { addressOf, BROKER } from '../../sim/node/machine.ts'
import { runWithTimeout } from '../../sim/node/recovery-phase.ts'
import { FencedSource } from '../../src/broker/extensions/mirror/fenced-source.ts'
import { busy } from '../../src/broker/foundation/replication/proposal-outcomes.ts'
import { present } from '../../src/lib/assert.ts'
import { RequestCode } from '../../src/remoting/codes.ts'
import { PopClient } from '../../testkit/workloads/pop-client.ts'
import { idleGroup } from './scripted-requests.ts'

const topic = 'tasks'

async function twoSites() {
  const group = await idleGroup({ nodes: 3 })
  const { cluster, host } = group
  const run = <T>(work: Promise<T>): Promise<T> => runWithTimeout(cluster, 60_000, 'a request completes', work)
  const sites = new Sites(cluster, host, 3)
  await sites.standbyNamesrv.start()
  for (const machine of cluster.machinesOf(STANDBY)) cluster.boot(machine)
  const leaderOf = (site: string) => present(cluster.leaderOf(site), 'a leader')
  return { ...group, run, sites, leaderOf }
}

test('failing back does not deliver what the first promotion carried over, although the source had not dropped it yet', async () => {
  const { cluster, host, run, sites, leaderOf, send, wait } = await twoSites()
  const driver = { ...simulatedDriver(cluster, host), nodeAddress: () => addressOf(leaderOf(sites.active)) }
  const client = new PopClient(driver, { group: 'workers', topic, isOrdered: false, invisibleMs: 1_000 })
  await run(host.admin.createTopic({ topic, queues: 1 }))
  await run(host.admin.createGroup('workers'))
  await send(topic, 'once')
  expect(await run(client.pop())).toHaveLength(1)
  await wait(2_000)

  const retire = vi.spyOn(FencedSource.prototype, 'retire').mockRejectedValue(busy('the source has no leader'))
  onTestFinished(() => retire.mockRestore())
  await run(sites.createMirror('out', [topic]))
  await run(sites.promote('out', {}))
  await wait(2_000)
  const retried = present((await run(client.pop()))?.[0], 'the retry')
  expect(await run(client.acknowledge(retried))).toBe(true)

  await run(sites.createMirror('back', [topic]))
  await wait(2_000)
  retire.mockRestore()
  await run(sites.promote('back', {}))
  await wait(2_000)
  expect([sites.active, await run(client.pop())]).toEqual([BROKER, []])
})

test('a copy loses the maximum age that its source has dropped while the standby was down', async () => {
  const { cluster, host, run, sites, leaderOf, send, sendRequest, wait } = await twoSites()
  await run(host.admin.createTopic({ topic, queues: 1, limits: { maxAgeMs: 3_000 } }))
  await run(sites.createMirror('out', [topic]))
  await wait(3_000)
  for (const machine of cluster.machinesOf(STANDBY)) cluster.kill(machine)
  await run(host.admin.deleteTopic(topic))
  await run(host.admin.createTopic({ topic, queues: 1 }))
  await send(topic, 'kept')
  for (const machine of cluster.machinesOf(STANDBY)) cluster.boot(machine)
  await wait(8_000)
  const offsetOf = async (code: number) =>
    (await sendRequest(code, { topic, queueId: 0 }, undefined, leaderOf(STANDBY))).fields.get('offset')
  expect([await offsetOf(RequestCode.GET_MIN_OFFSET), await offsetOf(RequestCode.GET_MAX_OFFSET)]).toEqual(['0', '1'])
})
