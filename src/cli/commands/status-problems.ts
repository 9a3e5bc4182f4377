import type { BrokerNode } from '../../client/admin/admin.ts'
import { LEADER_ID } from '../../client/core/topic-route.ts'
import { NamesrvRejections, type NamesrvReport } from '../../remoting/bodies/namesrv.ts'

/** The problems that make `raftmq status` exit with code 1. */
export function problemsOf(nodes: readonly BrokerNode[], report: NamesrvReport): string[] {
  if (nodes.length === 0) return ['no broker is registered']
  if (nodes.every(({ runtime }) => runtime === undefined)) return ['no node reported its status']
  const groups = [...new Set(nodes.map(({ brokerName }) => brokerName))]
  const rivalled = new Set(report.rejected.filter(({ isRival }) => isRival).map(({ brokerName }) => brokerName))
  return [
    ...groups.flatMap((group) => leaderProblem(group, nodes) ?? []),
    ...[...rivalled].map((group) => `${group} has conflicting masters`),
    ...nodes.flatMap((node) =>
      rejectionsOf(node).map(({ namesrv, reason }) => `name server ${namesrv} rejects ${node.address}: ${reason}`),
    ),
  ]
}

/** Any client can trigger a rejection, so these lines alone do not fail the command. */
export function reportText({ rejected, authRefusals }: NamesrvReport): string {
  const lines = rejected.map(
    ({ brokerName, address, reason, isRival }) =>
      `${brokerName}: ${isRival ? 'RIVAL MASTER' : 'the name server rejected'} ${address}: ${reason}\n`,
  )
  const refusals = [...authRefusals.values()].reduce((sum, count) => sum + count, 0)
  if (refusals > 0) lines.push(`name server authentication failures: ${refusals}\n`)
  return lines.join('')
}

function leaderProblem(group: string, nodes: readonly BrokerNode[]): string | undefined {
  const leader = nodes.find(({ brokerName, brokerId }) => brokerName === group && brokerId === LEADER_ID)
  if (leader?.refusedWith !== undefined) return `the leader of ${group} rejected the status request`
  // Stock brokers report no role.
  const leads = leader?.runtime !== undefined && (leader.runtime.get('raftmq.role') ?? 'leader') === 'leader'
  return leads ? undefined : `${group} has no leader`
}

function rejectionsOf({ runtime }: BrokerNode): NamesrvRejections {
  return NamesrvRejections.decode(Buffer.from(runtime?.get('raftmq.namesrvRejections') ?? '[]'))
}
