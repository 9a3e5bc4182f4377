/** Test helpers that inspect a cluster: its leader, runtime information and convergence. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { Admin } from '../../../src/client/index.ts'
import type { Cluster, ClusterNode } from '../../../src/index.ts'
import { present } from '../../../src/lib/assert.ts'
import { RequestCode } from '../../../src/remoting/codes.ts'
import { opened } from '../../support/open.ts'
import { until } from '../../support/until.ts'
import { runtime, tablesState, withRemoting } from './admin-calls.ts'

export function leaderOf(cluster: Cluster): ClusterNode {
  return present(cluster.leader(), 'a leader')
}

/** Resolves when a node other than `old` is the leader. */
export function nextLeader(cluster: Cluster, old: ClusterNode): Promise<ClusterNode> {
  return until('a new leader is elected', () => cluster.leader() !== old && cluster.leader())
}

export function runtimeInfo(node: ClusterNode): Promise<ReadonlyMap<string, string>> {
  return withRemoting((client) => runtime(client, node.address))
}

/** Resolves when every node has deleted completed segments. Later segments are kept. */
export async function deleteOldSegments(cluster: Cluster): Promise<void> {
  const admin = opened(new Admin({ namesrv: cluster.namesrv }))
  await admin.updateConfig('broker-a', { fileReservedTime: '0' })
  await until('every node has deleted segments', async () => {
    const request = { code: RequestCode.DELETE_EXPIRED_COMMITLOG }
    await withRemoting((client) => client.invoke(leaderOf(cluster).address, request, 30_000))
    return cluster.nodes.every(({ dir }) => !existsSync(join(dir, 'store', 'commitlog', '0'.repeat(20))))
  })
  await admin.updateConfig('broker-a', { fileReservedTime: '72' })
}

/** Whether all nodes have the same applied index and table digest. */
export async function converged({ nodes }: Cluster): Promise<boolean> {
  const states = await withRemoting((client) => Promise.all(nodes.map(({ address }) => tablesState(client, address))))
  return states.every(
    ({ appliedIndex, digest }) => appliedIndex === states[0]?.appliedIndex && digest === states[0]?.digest,
  )
}
