/** The cluster, clients and workloads of one node-scope run. */
import { ClientHost } from './client-host.ts'
import type { Feature, MakeFeature } from './features/feature.ts'
import { Cluster, type ClusterDeps } from './cluster.ts'
import type { Machine } from './machine.ts'
import { Messages } from './messages.ts'
import { Operator } from './operator.ts'
import { Tables } from './tables.ts'

export interface Scene {
  readonly cluster: Cluster
  readonly host: ClientHost
  readonly messages: Messages
  readonly tables: Tables
  readonly operator: Operator
  readonly features: readonly Feature[]
  /** The only machine whose disk may be corrupted or replaced, so that a majority of copies always survives. */
  readonly unlucky: Machine
}

export interface SceneDeps extends ClusterDeps {
  /** Index of the machine whose disk may be corrupted or replaced. */
  readonly unlucky: number
  readonly features: readonly MakeFeature[]
}

/** Builds the harness without starting anything. */
export function makeScene(deps: SceneDeps): Scene {
  const cluster = new Cluster(deps)
  const host = new ClientHost(cluster)
  const unlucky = cluster.machines[deps.unlucky]
  if (unlucky === undefined) throw new Error(`machine index ${deps.unlucky} is out of range for ${deps.nodes} nodes`)
  return {
    cluster,
    host,
    messages: new Messages(cluster, host),
    tables: new Tables(cluster, host),
    operator: new Operator(cluster, host),
    features: deps.features.map((make) => make({ cluster, host: new ClientHost(cluster) })),
    unlucky,
  }
}

/**
 * Kills the nodes and closes the clients, which would keep the process alive. Closing requires simulated time to
 * advance.
 */
export async function clearAway({ cluster, host, messages, tables, features }: Scene): Promise<void> {
  for (const machine of cluster.machines) cluster.kill(machine)
  for (const each of [tables, ...features]) each.end()
  let isDone = false
  void Promise.all([messages, ...features.map(({ stage }) => stage)].map((each) => each.close())).then(() => {
    host.close()
    isDone = true
  })
  await cluster.clear(() => isDone)
}
