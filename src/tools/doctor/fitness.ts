/** Names the unfit members of each group and the cause, for `raftmq doctor` and `raftmq status`. */
import type { NodeWithStatus } from '../../client/admin/base/node-statuses.ts'
import type { Finding } from './finding.ts'

const FIXES: ReadonlyMap<string, string> = new Map([
  ['disk-slow', 'Check its disk and the kernel log, or replace the node'],
  ['disk-full', 'Add disk space on its host'],
  ['descriptors', 'Raise its limit of open files (LimitNOFILE), or find what uses them'],
  ['apply-lag', 'Check its CPU and disk, or wait if it is rebuilding its indexes'],
  [
    'peer-network',
    'Look for rejected certificates in the logs of the members, then check the firewall, packet loss and bandwidth between them',
  ],
  ['name-resolution', 'Check the DNS resolvers of its host, and the names in dLegerPeers'],
  ['client-network', 'Check the network between its host and the name servers and clients'],
  ['catching-up', 'Restart no other node until it has caught up'],
  ['unreachable', 'Start it. If it is running, check for a hung disk, a paused process or a network fault'],
])

/** Every rolling restart passes through these. */
const ORDINARY_CAUSES: ReadonlySet<string> = new Set(['catching-up', 'unreachable'])

/**
 * One finding for each unfit member. A member's own report takes precedence over the leader's, because the leader may
 * only see that the member is silent.
 */
export function fitnessFindings(nodes: readonly NodeWithStatus[]): Finding[] {
  const findings = new Map<string, Finding>()
  for (const { brokerName, status } of nodes) {
    for (const { member, cause, detail } of status?.unfitMembers ?? []) {
      const name = `${brokerName} ${member}`
      if (findings.has(name) && member !== status?.nodeId) continue
      // A stopped node refuses connections, whereas the kernel accepts them for one whose main thread is blocked.
      const isFrozen =
        cause === 'unreachable' &&
        nodes.some((node) => node.brokerName === brokerName && node.errorCode === 'CLIENT_TIMEOUT')
      findings.set(name, {
        severity: ORDINARY_CAUSES.has(cause) && !isFrozen ? 'warning' : 'error',
        problem: `${name} is unfit (${cause}): ${detail}`,
        fix: `${FIXES.get(cause) ?? 'Read its log'} (docs/operations/runbook.md#raftmqmemberunfit).`,
      })
    }
  }
  return [...findings.values()]
}
