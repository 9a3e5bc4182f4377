/** Whether stock clients fail over as fast as their group does (docs/operations/failover.md). */
import type { Finding } from './finding.ts'
import type { Observation } from './observe.ts'

export const WITHOUT_STABLE_ADDRESS =
  'stock Java clients will stop for up to 30 s when a leader fails, although the group recovers in about a second'

export function* stockClients({ nodes }: Observation): Iterable<Finding> {
  const direct = nodes.filter(
    ({ status, config }) => (status?.voters.length ?? 0) > 1 && config !== undefined && !config.get('stableAddress'),
  )
  const groups = [...new Set(direct.map(({ brokerName }) => brokerName))]
  if (groups.length === 0) return
  yield {
    severity: 'warning',
    problem: `there is no stable address for ${groups.join(', ')}, so ${WITHOUT_STABLE_ADDRESS}`,
    fix:
      'Run "raftmq init --update --virtual-ip IP" or set stableAddress (docs/operations/failover.md). ' +
      'Clients of a proxy and @raftmq/client need neither.',
  }
}
