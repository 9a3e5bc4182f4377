/** Formats the output of `raftmq up` for a cluster that is ready. */
import { HOST } from '../../cluster/cluster-plan.ts'
import type { LocalCluster } from '../../cluster/local-cluster.ts'
import type { Mode } from '../../broker/config/mode.ts'

type Described = Pick<LocalCluster, 'namesrv' | 'nodes' | 'dir' | 'shape'>

/** The `--json` output. */
export function describeClusterJson({ namesrv, nodes }: Described): string {
  return JSON.stringify({
    namesrv,
    groups: modesOf(nodes).map(({ broker, mode }) => ({ broker, ...mode })),
    nodes: nodes.map(({ plan, pid, status }) => ({
      broker: plan.broker,
      id: plan.id,
      pid,
      address: `${HOST}:${plan.ports.client}`,
      role: status?.role ?? 'follower',
    })),
  })
}

/** The mode of each group as reported by its leader. */
function modesOf(nodes: Described['nodes']): readonly { readonly broker: string; readonly mode: Mode }[] {
  return nodes.flatMap(({ plan: { broker }, status }) =>
    status?.role === 'leader' && status.mode !== null ? [{ broker, mode: status.mode }] : [],
  )
}

const modeText = ({ flush, replication }: Mode): string => `${flush} flush, ${replication} replication`

/**
 * One warning for each existing group whose stored mode differs from the requested one. The stored mode takes
 * precedence (docs/concepts/durability.md).
 */
export function overruledBy({ namesrv, nodes }: Described, asked: Partial<Mode>): readonly string[] {
  return modesOf(nodes).flatMap(({ broker, mode }) => {
    const options = (['flush', 'replication'] as const)
      .filter((key) => asked[key] !== undefined && asked[key] !== mode[key])
      .map((key) => `--${key} ${asked[key]}`)
      .join(' ')
    if (options === '') return []
    const says = `${options} applies only to new groups; ${broker} uses ${modeText(mode)}`
    return [`${says}. To change it: npx raftmq mode set -n ${namesrv} --broker ${broker} ${options}`]
  })
}

export function describeCluster({ namesrv, nodes, dir, shape }: Described): string {
  const rows = nodes.map(({ plan, pid, status }) => {
    const address = `${HOST}:${plan.ports.client}`
    return `  ${plan.broker} ${plan.id}  ${address}  pid ${String(pid).padEnd(7)}  ${status?.role ?? ''}`
  })
  const leader = nodes.find(({ status }) => status?.role === 'leader')
  const raftmq = 'npx raftmq'
  const groups = shape.brokers === 1 ? '1 broker group' : `${shape.brokers} broker groups`
  // Count the actual nodes, because some planned ones may have been removed.
  const names = nodes.map(({ plan }) => plan.broker)
  const sizes = [...new Set(names)].map((name) => names.filter((other) => other === name).length)
  const [least, most] = [Math.min(...sizes), Math.max(...sizes)]
  const each = most === 1 ? '1 node' : least === most ? `${most} nodes` : `${least} to ${most} nodes`
  const kill = `  kill -9 ${leader?.pid ?? ''}   # kill the leader to watch a failover and restart`
  const modes = modesOf(nodes)
  const texts = new Set(modes.map(({ mode }) => modeText(mode)))
  const ofEach = modes.map(({ broker, mode }) => `${broker} ${modeText(mode)}`)
  return [
    `Cluster ready: ${groups} with ${each} (${(texts.size === 1 ? [...texts] : ofEach).join('; ')})`,
    '',
    `  name server  ${namesrv}`,
    ...rows,
    '',
    `Data directory: ${dir} (logs: <broker>/<id>/node.log)`,
    '',
    'Try it from this directory in another terminal:',
    `  ${raftmq} produce -n ${namesrv} -t demo hello`,
    `  ${raftmq} consume -n ${namesrv} -t demo`,
    `  ${raftmq} status -n ${namesrv}`,
    ...(least > 1 ? [kill] : []),
    '',
    'Press Ctrl-C to stop. Data is kept across restarts.',
    '',
  ].join('\n')
}
