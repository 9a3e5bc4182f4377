/** Test helpers that inspect a cluster: its leader, runtime information and convergence. */
import type { Cluster, ClusterNode } from '../../src/index.ts'
import { present } from '../../src/lib/assert.ts'
import { until } from '../support/until.ts'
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

/** Whether all nodes have the same applied index and table digest. */
export async function converged({ nodes }: Cluster): Promise<boolean> {
  const states = await withRemoting((client) => Promise.all(nodes.map(({ address }) => tablesState(client, address))))
  return states.every(
    ({ appliedIndex, digest }) => appliedIndex === states[0]?.appliedIndex && digest === states[0]?.digest,
  )
}
