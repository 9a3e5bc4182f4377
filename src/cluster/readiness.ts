/** Whether a local cluster takes traffic, and what is missing until it does. */
import type { BrokerStatus } from '../server/running-broker.ts'

interface Watched {
  readonly plan: { readonly broker: string }
  readonly status: BrokerStatus | undefined
  /** It is out of its group for good: nobody waits for it. */
  readonly isRemoved?: boolean
}

interface Named extends Watched {
  readonly plan: { readonly broker: string; readonly id: string }
}

/** Whether every group has a leader that takes traffic and knows its mode, and every node is up and knows it. */
export function isServing(nodes: readonly Watched[]): boolean {
  const members = nodes.filter(isMember)
  const led = new Set(
    members
      .filter(({ status }) => status?.role === 'leader' && status.isReady && status.mode !== null)
      .map(({ plan }) => plan.broker),
  )
  return members.every(({ plan, status }) => status?.isReady === true && led.has(plan.broker))
}

/** What `isServing` waits for: each node that is not there yet, and how it is. */
export function notServing(nodes: readonly Named[]): string {
  const waiting = nodes.filter((node) => isMember(node) && node.status?.isReady !== true)
  return waiting.map(({ plan, status }) => `${plan.broker} ${plan.id} ${stateOf(status)}`).join(', ')
}

const isMember = ({ isRemoved }: Watched): boolean => isRemoved !== true

function stateOf(status: BrokerStatus | undefined): string {
  if (status === undefined) return 'does not run yet'
  return status.leader === null ? 'sees no leader' : `is ${status.role}, and not ready`
}
