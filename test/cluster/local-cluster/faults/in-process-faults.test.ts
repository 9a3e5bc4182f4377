import { expect, onTestFinished, test, vi } from 'vitest'
import { Admin, Producer } from '../../../../src/client/index.ts'
import type { Cluster, ClusterNode } from '../../../../src/index.ts'
import { present } from '../../../../src/lib/assert.ts'
import { opened } from '../../../support/open.ts'
import { startCluster } from '../../../support/cluster.ts'

async function start(nodes = 3): Promise<{ cluster: Cluster; leader: ClusterNode; send: () => Promise<unknown> }> {
  const cluster = await startCluster({ nodes })
  onTestFinished(() => cluster.close())
  await opened(new Admin({ namesrv: cluster.namesrv })).createTopic({ topic: 'T', queues: 1 })
  const producer = opened(new Producer({ namesrv: cluster.namesrv }))
  await producer.start()
  const send = () => vi.waitFor(() => producer.send({ topic: 'T', body: 'x' }), { timeout: 60_000 })
  await send()
  return { cluster, leader: present(cluster.leader(), 'a leader'), send }
}

test('a paused leader is replaced without noticing, and follows the new leader after it resumes', async () => {
  const { cluster, leader, send } = await start()
  cluster.pause(leader)
  const frozen = leader.status
  expect(cluster.leader()).toBeUndefined()
  await cluster.ready()
  await send()
  expect(leader.status).toEqual(frozen)
  cluster.resume(leader)
  await cluster.ready()
  expect(leader.status?.term).toBeGreaterThan(frozen?.term ?? Infinity)
})

test('a paused node holds a send and completes it when healed', async () => {
  const { cluster, leader, send } = await start(1)
  cluster.pause(leader)
  const sent = send()
  const timeout = new Promise((resolve) => setTimeout(resolve, 200, 'no response'))
  expect(await Promise.race([sent, timeout])).toBe('no response')
  cluster.heal()
  await sent
})

test('a partitioned leader steps down, stays cut off across a restart, and rejoins when healed', async () => {
  const { cluster, leader, send } = await start()
  cluster.partition(leader)
  await cluster.ready()
  await send()
  await vi.waitFor(() => expect(leader.status?.role).not.toBe('leader'), { timeout: 60_000 })
  cluster.kill(leader)
  await cluster.restart(leader)
  await send()
  expect(leader.status?.leader).toBeNull()
  cluster.heal()
  await cluster.ready()
  await vi.waitFor(() => expect(leader.status?.leader).toEqual(expect.any(String)), { timeout: 60_000 })
})

test('a cluster closes while nodes are paused and partitioned', async () => {
  const { cluster, leader } = await start()
  cluster.pause(leader)
  cluster.partition(cluster.nodes.filter((node) => node !== leader).slice(1))
  await expect(cluster.close()).resolves.toBeUndefined()
})
