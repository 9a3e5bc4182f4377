/** What makes `raftmq status` fail, and what name servers report beside their routes. */
import type { BrokerNode } from '../../client/admin/admin.ts'
import { LEADER_ID } from '../../client/core/topic-route.ts'
import { NamesrvRejections, type NamesrvReport } from '../../remoting/bodies/namesrv.ts'

/** One line for each reason why clients cannot use a broker group as they should. */
export function problemsOf(nodes: readonly BrokerNode[], report: NamesrvReport): string[] {
  if (nodes.length === 0) return ['no broker is registered']
  if (nodes.every(({ runtime }) => runtime === undefined)) return ['no node told its status']
  const groups = [...new Set(nodes.map(({ brokerName }) => brokerName))]
  const rivalled = new Set(report.rejected.filter(({ isRival }) => isRival).map(({ brokerName }) => brokerName))
  return [
    ...groups.flatMap((group) => leaderProblem(group, nodes) ?? []),
    ...[...rivalled].map((group) => `${group} has rival masters`),
    ...nodes.flatMap((node) =>
      rejectionsOf(node).map(({ namesrv, reason }) => `name server ${namesrv} rejects ${node.address}: ${reason}`),
    ),
  ]
}

/** Anybody can provoke a rejection, so these lines alone do not fail the command. */
export function reportText({ rejected, authRefusals }: NamesrvReport): string {
  const lines = rejected.map(
    ({ brokerName, address, reason, isRival }) =>
      `${brokerName}: ${isRival ? 'RIVAL MASTER' : 'the name server rejects'} ${address}: ${reason}\n`,
  )
  const refusals = [...authRefusals.values()].reduce((sum, count) => sum + count, 0)
  if (refusals > 0) lines.push(`requests that the name server refused for lack of credentials: ${refusals}\n`)
  return lines.join('')
}

function leaderProblem(group: string, nodes: readonly BrokerNode[]): string | undefined {
  const leader = nodes.find(({ brokerName, brokerId }) => brokerName === group && brokerId === LEADER_ID)
  if (leader?.refusedWith !== undefined) return `the leader of ${group} refused to report its status`
  // Stock brokers report no role.
  const leads = leader?.runtime !== undefined && (leader.runtime.get('raftmq.role') ?? 'leader') === 'leader'
  return leads ? undefined : `${group} has no leader`
}

function rejectionsOf({ runtime }: BrokerNode): NamesrvRejections {
  return NamesrvRejections.decode(Buffer.from(runtime?.get('raftmq.namesrvRejections') ?? '[]'))
}
