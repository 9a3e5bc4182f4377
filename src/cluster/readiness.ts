/** Readiness checks for a local cluster. */
import type { BrokerStatus } from '../server/running-broker.ts'

interface Watched {
  readonly plan: { readonly broker: string }
  readonly status: BrokerStatus | undefined
  /** Removed nodes are ignored. */
  readonly isRemoved?: boolean
}

interface Named extends Watched {
  readonly plan: { readonly broker: string; readonly id: string }
}

/** Whether every node is ready and every group has a ready leader with a known mode. */
export function isServing(nodes: readonly Watched[]): boolean {
  const members = nodes.filter(isMember)
  const led = new Set(
    members
      .filter(({ status }) => status?.role === 'leader' && status.isReady && status.mode !== null)
      .map(({ plan }) => plan.broker),
  )
  return members.every(({ plan, status }) => status?.isReady === true && led.has(plan.broker))
}

/** Describes the nodes that are not ready. */
export function notServing(nodes: readonly Named[]): string {
  const waiting = nodes.filter((node) => isMember(node) && node.status?.isReady !== true)
  return waiting.map(({ plan, status }) => `${plan.broker} ${plan.id} ${stateOf(status)}`).join(', ')
}

const isMember = ({ isRemoved }: Watched): boolean => isRemoved !== true

function stateOf(status: BrokerStatus | undefined): string {
  if (status === undefined) return 'is not running'
  return status.leader === null ? 'has no leader' : `is a ${status.role} but not ready`
}
