/** The cluster-wide metadata of RaftMQ broker groups (docs/operations/scaling.md). */
import { clusterContracts, type ClusterFacts } from '../../../domain/contracts/cluster.ts'
import type { Contract, ResultOf } from '../../../domain/contracts/contract.ts'
import type { Guarded } from '../../../lib/guards.ts'
import { ResponseCode } from '../../../remoting/codes.ts'
import { call } from '../../core/broker-client.ts'
import { responseCodeOf } from '../../core/errors.ts'
import { compareText } from '../../core/message-queue.ts'
import { type BrokerGroup, leaderOf } from '../../core/topic-route.ts'
import type { AdminConnection } from './connection.ts'

/** A broker group that belongs, or has belonged, to a cluster. */
export interface ClusterGroup {
  /** The name of the broker group. */
  readonly name: string
  /** A group takes traffic while it is `active`, and serves what it still holds while it is `draining`. */
  readonly state: 'joining' | 'active' | 'draining' | 'removed'
  /** The node IDs and client addresses (`host:port`). An address is empty until its node has been reachable. */
  readonly members: readonly { readonly id: string; readonly address: string }[]
  /** The version of the cluster-wide metadata that the group has; undefined if none of its nodes has responded. */
  readonly metadataVersion: number | undefined
  /** Whether the group has the newest metadata. */
  readonly isCurrent: boolean
  /** Why the group takes no traffic, or accepts no changes although it is the metadata group. */
  readonly problem: string | undefined
}

/** A cluster, according to the newest metadata that any of its groups has. */
export interface ClusterDescription extends Guarded<typeof ClusterFacts> {
  /** Sorted by name. */
  readonly groups: readonly ClusterGroup[]
}

export type NodeView = ResultOf<typeof clusterContracts.describeCluster>

/** A node responds from memory, so a longer wait only delays the report of one that hangs. */
const DESCRIBE_TIMEOUT_MS = 1_500

/** Calls an operation that every node serves, on the first node of `group` that responds. */
export async function askAnyNode<Input extends object, Result>(
  connection: AdminConnection,
  group: BrokerGroup,
  contract: Contract<Input, Result>,
  request: NoInfer<Input>,
): Promise<Result> {
  const timeoutMs = Math.min(connection.options.requestTimeoutMs, DESCRIBE_TIMEOUT_MS)
  const ask = (address: string): Promise<Result> => call(connection.invoke, address, contract, request, { timeoutMs })
  const [first = '', ...others] = addressesOf(group)
  return ask(first).catch((error: unknown) => {
    if (responseCodeOf(error) === ResponseCode.REQUEST_CODE_NOT_SUPPORTED) throw error
    return Promise.any(others.map(ask)).catch(() => Promise.reject(error))
  })
}

/** The addresses of a group. The leader's comes first, because the leader has the newest metadata. */
const addressesOf = (group: BrokerGroup): string[] => [
  ...new Set([leaderOf(group) ?? [], ...group.addresses.values()].flat()),
]

export const viewOf = (connection: AdminConnection, group: BrokerGroup): Promise<NodeView> =>
  askAnyNode(connection, group, clusterContracts.describeCluster, {})

/** @throws `CLIENT_REJECTED` if no group responds and one denies the request. */
export async function describeClusters(connection: AdminConnection, name?: string): Promise<ClusterDescription[]> {
  const registered = (await connection.brokers()).filter(({ cluster }) => cluster === (name ?? cluster))
  const outcomes = await Promise.allSettled(registered.map((group) => viewOf(connection, group)))
  const clusters = clustersOf(outcomes.flatMap((outcome) => (outcome.status === 'fulfilled' ? outcome.value : [])))
  for (const outcome of clusters.length === 0 ? outcomes : []) {
    if (outcome.status === 'rejected' && responseCodeOf(outcome.reason) === ResponseCode.NO_PERMISSION) {
      throw outcome.reason
    }
  }
  return clusters
}

/** Sorted by name, and the largest first. */
export function clustersOf(all: readonly NodeView[]): ClusterDescription[] {
  const views = all
    .filter(({ clusterId }) => clusterId !== '')
    .sort((a, b) => b.epoch - a.epoch || b.version - a.version)
  return views
    .filter((view) => view === views.find(({ clusterId }) => clusterId === view.clusterId))
    .map(({ clusterName, clusterId, metadataGroup, epoch, version, groups, nameServers }) => {
      const viewIn = (group: string) => views.find((view) => view.clusterId === clusterId && view.brokerName === group)
      const described = groups.map((group): ClusterGroup => {
        const view = viewIn(group.name)
        const isCurrent = view?.epoch === epoch && view.version === version
        return { ...group, metadataVersion: view?.version, isCurrent, problem: view?.problem }
      })
      const conflicts = viewIn(metadataGroup)?.conflicts ?? []
      return { clusterName, clusterId, metadataGroup, epoch, version, groups: described, nameServers, conflicts }
    })
    .sort((a, b) => compareText(a.clusterName, b.clusterName) || b.groups.length - a.groups.length)
}
