/** Formats the output of `raftmq up` for a cluster that is ready. */
import { endpointsOf, HOST, type NodePlan } from '../../local-cluster/cluster-plan.ts'
import { withUserSettings } from '../../local-cluster/cluster-directory.ts'
import type { LocalCluster } from '../../local-cluster/local-cluster.ts'
import { optionalProtocols, protocolNames, type ProtocolName } from '../../local-cluster/optional-protocols.ts'
import type { Mode } from '../../broker/foundation/config/mode.ts'
import { killCommand } from '../../lib/platform.ts'
import { leaderAmong } from '../../local-cluster/readiness.ts'
import { modeText } from '../../tools/report/text.ts'

type ClusterSummary = Pick<LocalCluster, 'namesrv' | 'nodes' | 'dir' | 'topology' | 'namesrvMetricsPort'> & {
  readonly delays?: LocalCluster['delays']
  /** The address of `--expose`. */
  readonly exposed?: string | undefined
}

/** The `--json` output. */
export function describeClusterJson(
  { namesrv, nodes, namesrvMetricsPort, delays, exposed }: ClusterSummary,
  consoleUrl?: string,
  consoleToken?: string,
): string {
  return JSON.stringify({
    namesrv,
    grpc: endpoints(nodes, 'grpc'),
    grpcStableAddress: grpcStableAddress(nodes),
    ...Object.fromEntries(protocolEndpoints(nodes)),
    console: consoleUrl,
    consoleToken,
    exposed,
    delays,
    namesrvMetrics: namesrvMetricsPort === undefined ? undefined : `${HOST}:${namesrvMetricsPort}`,
    groups: modesOf(nodes).map(({ broker, mode }) => ({
      broker,
      ...mode,
      stableAddress: stableAddresses(nodes).get(broker),
    })),
    nodes: nodes.map(({ plan, pid, status }) => ({
      broker: plan.broker,
      id: plan.id,
      pid,
      address: `${HOST}:${plan.ports.client}`,
      metrics: metricsAddress(plan),
      role: status?.role ?? 'follower',
    })),
  })
}

function endpoints(nodes: ClusterSummary['nodes'], name: ProtocolName | 'grpc'): string | undefined {
  const plans = nodes.map(({ plan }) => plan)
  return endpointsOf(plans, name)
}

function protocolEndpoints(nodes: ClusterSummary['nodes']): (readonly [ProtocolName, string])[] {
  return protocolNames.flatMap((name) => {
    const list = endpoints(nodes, name)
    return list === undefined ? [] : [[name, list] as const]
  })
}

function grpcStableAddress(nodes: ClusterSummary['nodes']): string | undefined {
  const port = nodes[0]?.plan.stableGrpcPort
  return port === undefined ? undefined : `${HOST}:${port}`
}

const stableAddresses = (nodes: ClusterSummary['nodes']): ReadonlyMap<string, string> =>
  new Map(
    nodes.flatMap(({ plan }) => (plan.stablePort === undefined ? [] : [[plan.broker, `${HOST}:${plan.stablePort}`]])),
  )
function metricsAddress(plan: NodePlan): string | undefined {
  const { properties } = withUserSettings(plan)
  const port = properties.get('metricsPromExporterPort')
  return properties.get('metricsExporterType') === 'PROM' && port !== undefined ? `${HOST}:${port}` : undefined
}

/** The mode of each group as reported by its leader. */
function modesOf(nodes: ClusterSummary['nodes']): readonly { readonly broker: string; readonly mode: Mode }[] {
  return [...new Set(nodes.map(({ plan }) => plan.broker))].flatMap((broker) => {
    const mode = leaderAmong(nodes, broker)?.status?.mode ?? null
    return mode === null ? [] : [{ broker, mode }]
  })
}

/**
 * One warning for each existing group whose stored mode differs from the requested one. The stored mode takes
 * precedence (docs/concepts/durability.md).
 */
export function modeMismatchWarnings({ namesrv, nodes }: ClusterSummary, requested: Partial<Mode>): readonly string[] {
  return modesOf(nodes).flatMap(({ broker, mode }) => {
    const options = (['flush', 'replication'] as const)
      .filter((key) => requested[key] !== undefined && requested[key] !== mode[key])
      .map((key) => `--${key} ${requested[key]}`)
      .join(' ')
    if (options === '') return []
    const mismatch = `${options} applies only to new groups; ${broker} uses ${modeText(mode)}`
    return [`${mismatch}. To change it: npx raftmq mode set -n ${namesrv} --broker ${broker} ${options}`]
  })
}

export function describeCluster(
  { namesrv, nodes, dir, topology, delays, exposed }: ClusterSummary,
  consoleUrl?: string,
): string {
  const rows = nodes.map(({ plan, pid, status }) => {
    const address = `${HOST}:${plan.ports.client}`
    return `  ${plan.broker} ${plan.id}  ${address}  pid ${String(pid).padEnd(7)}  ${status?.role ?? ''}`
  })
  const leader = leaderAmong(nodes, nodes[0]?.plan.broker)
  const stableGrpc = grpcStableAddress(nodes)
  const grpc = endpoints(nodes, 'grpc')
  const raftmq = 'npx raftmq'
  const groups = topology.brokers === 1 ? '1 broker group' : `${topology.brokers} broker groups`
  // Count the actual nodes, because some planned ones may have been removed.
  const sizes = Array.from(Map.groupBy(nodes, ({ plan }) => plan.broker).values(), ({ length }) => length)
  const minSize = Math.min(...sizes)
  const maxSize = Math.max(...sizes)
  const groupSize =
    maxSize === 1 ? '1 node' : minSize === maxSize ? `${maxSize} nodes` : `${minSize} to ${maxSize} nodes`
  const modes = modesOf(nodes)
  const texts = new Set(modes.map(({ mode }) => modeText(mode)))
  const groupModes = modes.map(({ broker, mode }) => `${broker} ${modeText(mode)}`)
  return [
    `Cluster ready: ${groups} with ${groupSize} (${(texts.size === 1 ? [...texts] : groupModes).join('; ')})`,
    '',
    ...(grpc === undefined ? [] : [`  gRPC         ${grpc}`]),
    ...(stableGrpc === undefined ? [] : [`  gRPC         ${stableGrpc}  stable address`]),
    ...protocolEndpoints(nodes).map(([name, list]) => `  ${optionalProtocols[name].label.padEnd(13)}${list}`),
    ...(consoleUrl === undefined ? [] : [`  console      ${consoleUrl}`]),
    ...(exposed === undefined ? [] : [`  exposed      ${exposed}  remoting, gRPC and HTTP`]),
    `  name server  ${namesrv}`,
    ...rows,
    ...Array.from(
      stableAddresses(nodes),
      ([broker, address]) => `  ${broker}     ${address}  stable address for stock clients`,
    ),
    '',
    ...(delays === undefined || delays.rttMs + delays.fsyncMs === 0
      ? []
      : [`Injected delays: ${delays.rttMs} ms per round trip between nodes, ${delays.fsyncMs} ms per fsync`]),
    `Data directory: ${dir} (logs: <broker>/<id>/node.log)`,
    '',
    'Try it from this directory in another terminal:',
    `  ${raftmq} produce -n ${namesrv} -t demo hello`,
    `  ${raftmq} consume -n ${namesrv} -t demo`,
    `  ${raftmq} status -n ${namesrv}`,
    ...(minSize > 1 && leader?.pid !== undefined
      ? ['', 'Kill the leader to watch a failover and a restart:', `  ${killCommand(leader.pid)}`]
      : []),
    '',
    'Press Ctrl-C to stop. Data is kept across restarts.',
    '',
  ].join('\n')
}
