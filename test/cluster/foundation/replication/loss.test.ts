/** Async replication on real nodes: messages lost in a failover are saved, counted and reported. */
import { expect, test } from 'vitest'
import type { Cluster, ClusterNode } from '../../../../src/index.ts'
import { Producer } from '../../../../src/client/index.ts'
import { LostMessages } from '../../../../src/store/recovery/lost-messages.ts'
import { nodeFileSystem } from '../../../../src/store/fs/node-file-system.ts'
import { statusOf } from '../../../support/node-status.ts'
import { opened } from '../../../support/open.ts'
import { until, untilPasses } from '../../../support/until.ts'
import { converged, runtimeInfo, nextLeader } from '../../support/cluster-state.ts'
import { startCluster } from '../../../support/cluster.ts'

/** A leader without followers stops acknowledging after an election timeout, which must outlast a stall. */
const properties = { raftElectionTimeoutMinMs: '3000', raftElectionTimeoutMaxMs: '3500' }

/** Restarts `others` without the former leader and waits until the new leader has declared a possible loss. */
async function lossOfNext(
  cluster: Cluster,
  others: readonly ClusterNode[],
): Promise<{ next: ClusterNode; losses: string }> {
  for (const node of others) await cluster.restart(node)
  const next = await until('a new leader is elected', () => cluster.leader())
  const losses = await until('the loss is declared', async () => {
    const text = (await runtimeInfo(next)).get('raftmq.losses') ?? '[]'
    return text === '[]' ? undefined : text
  })
  return { next, losses }
}

test('a former leader saves the acknowledged messages that it truncates and reports their size', async () => {
  const cluster = opened(await startCluster({ replication: 'async', properties }))
  const leader = await until('a leader is elected', () => cluster.leader())
  await until('the mode is set', async () => (await runtimeInfo(leader)).get('raftmq.mode.replication') === 'async')
  const producer = new Producer({ namesrv: cluster.namesrv, group: 'p' })
  await producer.start()
  // The first sends wait for their commit, until the log records that the leader acknowledges early.
  for (let sent = 0; sent < 100; sent++) await producer.send({ topic: 'demo', body: 'kept', keys: 'k0' })
  // The last sends were acknowledged before they were replicated.
  await until('the replicas converge', async () => {
    const info = await runtimeInfo(leader)
    return info.get('raftmq.lastIndex') === info.get('raftmq.commitIndex') && converged(cluster)
  })
  const term = leader.status?.term

  const others = cluster.nodes.filter(({ id }) => id !== leader.id)
  for (const node of others) cluster.kill(node)
  // The leader keeps acknowledging within the loss bound until it detects the loss of its quorum.
  const { queueOffset } = await producer.send({ topic: 'demo', body: 'lost', keys: 'k1' })
  expect(queueOffset).toBeGreaterThanOrEqual(0)
  cluster.kill(leader)
  await producer.close()

  const { next, losses } = await lossOfNext(cluster, others)
  expect(statusOf({ losses }).losses).toMatchObject([{ maxBytes: 67_108_864, isUnclean: false, found: null }])

  await cluster.restart(leader)
  const found = await until('the loss is counted', async () => {
    const text = (await runtimeInfo(next)).get('raftmq.losses') ?? '[]'
    return text.includes('"found"') ? text : undefined
  })
  expect(JSON.parse(found)).toMatchObject([
    { found: { messages: 1, bytes: 4, reports: [{ node: leader.id, term, messages: 1, bytes: 4 }] } },
  ])
  const files = await new LostMessages(nodeFileSystem, `${leader.dir}/store/lost`).list()
  expect(files.flatMap(({ messages }) => messages.map(({ topic, body }) => `${topic}: ${body.toString()}`))).toEqual([
    'demo: lost',
  ])
})

test('declares no loss if the former leader acknowledged nothing', async () => {
  const cluster = opened(await startCluster({ replication: 'async' }))
  const leader = await until('a leader is elected', () => cluster.leader())
  await until('the mode is set', async () => (await runtimeInfo(leader)).get('raftmq.mode.replication') === 'async')
  cluster.kill(leader)
  const next = await nextLeader(cluster, leader)
  // A new leader declares a loss before it accepts its first message.
  const producer = new Producer({ namesrv: cluster.namesrv, group: 'p' })
  await producer.start()
  await producer.send({ topic: 'demo', body: 'kept' })
  await producer.close()
  expect((await runtimeInfo(next)).get('raftmq.losses')).toBe('[]')
})

test('a leader that shuts down cleanly reports zero loss', async () => {
  const cluster = opened(await startCluster({ replication: 'async' }))
  const leader = await until('a leader is elected', () => cluster.leader())
  await until('the mode is set', async () => (await runtimeInfo(leader)).get('raftmq.mode.replication') === 'async')
  const producer = new Producer({ namesrv: cluster.namesrv, group: 'p' })
  await producer.start()
  // The first sends wait for their commit, until the log records that the leader acknowledges early.
  for (let sent = 0; sent < 100; sent++) await producer.send({ topic: 'demo', body: 'kept' })
  await producer.close()

  await cluster.stop(leader)
  const next = await nextLeader(cluster, leader)
  const losses = await until('the loss report arrives', async () => {
    const rows: unknown = JSON.parse((await runtimeInfo(next)).get('raftmq.losses') ?? '[]')
    return Array.isArray(rows) && rows.length > 0 ? rows : undefined
  })
  expect(losses).toMatchObject([{ found: { messages: 0, bytes: 0, reports: [{ node: leader.id }] } }])
})

test('in sync replication, neither acknowledges a WAIT=false message without a majority nor declares a loss', async () => {
  const cluster = opened(await startCluster({ properties: { ...properties, proposalTimeoutMs: '1000' } }))
  const leader = await until('a leader is elected', () => cluster.leader())
  const producer = opened(new Producer({ namesrv: cluster.namesrv, group: 'p' }))
  await producer.start()
  const message = { topic: 'demo', body: 'no wait', properties: { WAIT: 'false' } }
  // With async replication, this many sends would let the leader start to acknowledge early.
  for (let sent = 0; sent < 100; sent++) await producer.send(message)

  const others = cluster.nodes.filter(({ id }) => id !== leader.id)
  for (const node of others) cluster.kill(node)
  await expect(producer.send(message)).rejects.toMatchObject({ code: 'CLIENT_OUTCOME_UNKNOWN' })
  cluster.kill(leader)

  for (const node of others) await cluster.restart(node)
  const next = await until('a new leader is elected', () => cluster.leader())
  // A new leader declares a loss before it accepts its first message.
  await untilPasses(() => producer.send(message))
  expect((await runtimeInfo(next)).get('raftmq.losses')).toBe('[]')
})
