/** What the statuses of a broker group's nodes say together. This is the one answer to the question of who leads. */
import { LEADER_ID } from '../../domain/rocketmq-constants.ts'
import type { NodeStatus } from './node-status.ts'

export interface Reading {
  /** Undefined if the node is not registered. */
  readonly brokerId: number | undefined
  /** Undefined if the node has not reported it. */
  readonly status: NodeStatus | undefined
  /** Set while a response is overdue. `status` is then the last one. */
  readonly silentMs?: number | undefined
}

export type Reported<Node extends Reading> = Node & { readonly status: NodeStatus }

export interface GroupView<Node extends Reading> {
  /** The winner of the latest election, which may not be ready yet, or the master of stock brokers. */
  readonly elected: Reported<Node> | undefined
  /** `elected`, if it is ready to serve. */
  readonly leader: Reported<Node> | undefined
  /** The node that knows the most about the group: the leader, or else the one with the highest commit index. */
  readonly source: Reported<Node> | undefined
  /** The IDs of the voters and learners, according to `source`. */
  readonly members: readonly string[]
  /** What a node says that it is, or `DEPOSED`. */
  readonly roleOf: (node: Reported<Reading>) => string
}

/** Followers respond to heartbeats many times per second, so one that is silent for this long is down or cut off. */
export const SILENT_AFTER_MS = 2_000

/** The role of a node that still claims to lead, although it has been replaced. */
export const DEPOSED = 'deposed leader'

export const hasStatus = <Node extends Reading>(node: Node): node is Reported<Node> => node.status !== undefined

export const isResponding = <Node extends Reading>(node: Node): node is Reported<Node> =>
  hasStatus(node) && node.silentMs === undefined

/** `readings` are those of one group. */
export function groupView<Node extends Reading>(readings: readonly Node[]): GroupView<Node> {
  const reported = readings.filter(hasStatus)
  const responding = reported.filter((node) => node.silentMs === undefined)
  const elected = reported.find((node) => claimsToLead(node) && !isDeposed(node, reported, responding))
  const leader = elected?.status.isStock === true || elected?.status.role === 'leader' ? elected : undefined
  const witnesses = responding.length > 0 ? responding : reported
  const source = leader ?? witnesses.toSorted((a, b) => b.status.commitIndex - a.status.commitIndex)[0]
  const { voters = [], learners = [] } = source?.status ?? {}
  return {
    elected,
    leader,
    source,
    members: [...voters, ...learners],
    roleOf({ brokerId, status }) {
      if (status.isStock) return brokerId === LEADER_ID ? 'master' : 'slave'
      if (claimsToLead({ brokerId, status }) && status !== elected?.status) return DEPOSED
      // A new member reports no membership until it has caught up, so the leader's list counts.
      return status.role === 'follower' && learners.includes(status.nodeId) ? 'learner' : status.role
    },
  }
}

/** The view of each group that `readings` include, by its name. */
export function groupViews<Node extends Reading & { readonly brokerName: string }>(
  readings: readonly Node[],
): Map<string, GroupView<Node> & { readonly nodes: readonly Node[] }> {
  const groups = Map.groupBy(readings, ({ brokerName }) => brokerName)
  return new Map(groups.entries().map(([name, nodes]) => [name, { nodes, ...groupView(nodes) }]))
}

/** The leader of each group that has one. */
export const leadersAmong = <Node extends Reading & { readonly brokerName: string }>(
  readings: readonly Node[],
): Reported<Node>[] => [...groupViews(readings).values()].flatMap(({ leader }) => leader ?? [])

const claimsToLead = ({ brokerId, status }: Reported<Reading>): boolean =>
  status.isStock ? brokerId === LEADER_ID : status.role.startsWith('leader')

/**
 * A deposed leader may not know it yet, so the highest term decides. A group that was founded again counts its terms
 * from the start, so only those of one cluster ID are compared. A leader that is slow to respond still counts, unless
 * every node that does respond has stopped following it.
 */
function isDeposed(
  { status, silentMs }: Reported<Reading>,
  reported: readonly Reported<Reading>[],
  responding: readonly Reported<Reading>[],
): boolean {
  if (reported.some((other) => other.status.clusterId === status.clusterId && other.status.term > status.term)) {
    return true
  }
  const witnesses = silentMs === undefined ? [] : responding.filter((other) => !other.status.isStock)
  return witnesses.length > 0 && witnesses.every((other) => other.status.leader !== status.nodeId)
}
