/** Readiness checks for a local cluster. */
import { defineErrors } from '../lib/errors.ts'
import type { BrokerStatus } from '../server/running-broker.ts'

export const clusterErrors = defineErrors({
  CLUSTER_NOT_READY: {
    doc: 'A local cluster did not become ready in time.',
    retriable: true,
  },
})

export interface NodeState {
  readonly plan: { readonly broker: string }
  readonly status: BrokerStatus | undefined
  /** Removed nodes are ignored. */
  readonly isRemoved?: boolean
  /** Its owner has stopped it or cut it off, so its group is to serve without it. */
  readonly isExcused?: boolean
}

interface NamedNodeState extends NodeState {
  readonly plan: { readonly broker: string; readonly id: string }
  readonly pid?: number | undefined
}

/** Whether every node is ready and every group has a ready leader with a known mode. */
export function isServing(nodes: readonly NodeState[]): boolean {
  const members = nodes.filter(isMember)
  const groupsWithLeader = new Set(
    members
      .filter(({ status }) => status?.role === 'leader' && status.isReady && status.mode !== null)
      .map(({ plan }) => plan.broker),
  )
  return members.every(({ plan, status }) => status?.isReady === true && groupsWithLeader.has(plan.broker))
}

/** The ready leader with the highest term, because a deposed one may not know it yet. */
export const leaderAmong = <Node extends NodeState>(nodes: readonly Node[], broker?: string): Node | undefined =>
  nodes
    .filter(
      ({ plan, status }) => plan.broker === (broker ?? plan.broker) && status?.role === 'leader' && status.isReady,
    )
    .sort((a, b) => (b.status?.term ?? 0) - (a.status?.term ?? 0))[0]

/** Whether every group among `all` serves with its `available` nodes, and these agree on the leader. */
export function servesWith(available: readonly NodeState[], all: readonly NodeState[]): boolean {
  const hasNode = ({ plan }: NodeState): boolean => available.some((other) => other.plan.broker === plan.broker)
  const isCurrent = ({ plan, status }: NodeState): boolean =>
    status?.term === leaderAmong(available, plan.broker)?.status?.term
  return all.every(hasNode) && isServing(available) && available.every(isCurrent)
}

const stateOf = ({ status }: NodeState): string =>
  status === undefined ? 'not running' : `${status.role}${status.isReady ? '' : ', not ready'}`

export function notReady(
  nodes: readonly NamedNodeState[],
  timeoutMs: number,
  faults: readonly { readonly fault: string }[],
): Error {
  const states = nodes.map((node) => `${node.plan.broker} ${node.plan.id}: ${stateOf(node)}`).join(', ')
  const remark = faults.length === 0 ? '' : `; not yet healed: ${faults.map(({ fault }) => fault).join(', ')}`
  return clusterErrors.create(
    'CLUSTER_NOT_READY',
    `the cluster is not ready after ${timeoutMs} ms (${states})${remark}`,
  )
}

/** Describes the nodes that are not ready. */
export function describeUnreadyNodes(nodes: readonly NamedNodeState[]): string {
  const waiting = nodes.filter((node) => isMember(node) && node.status?.isReady !== true)
  return waiting.map((node) => `${node.plan.broker} ${node.plan.id} ${describeState(node)}`).join(', ')
}

const isMember = ({ isRemoved }: NodeState): boolean => isRemoved !== true

function describeState({ status, pid }: NamedNodeState): string {
  if (status === undefined) return pid === undefined ? 'is not running' : 'is starting'
  return status.leader === null ? 'has no leader' : `is a ${status.role} but not ready`
}
