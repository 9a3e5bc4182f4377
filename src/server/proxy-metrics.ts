/** The metrics and health endpoint of a proxy. */
import { childLog, type Log } from '../lib/log.ts'
import type { Listeners } from '../net/listeners.ts'
import { exposition, type Metric } from '../net/metrics/exposition.ts'
import { MetricsServer } from '../net/metrics/metrics-server.ts'
import type { ServerSockets } from '../net/tls/server-sockets.ts'
import type { ProxyOptions } from './proxy-options.ts'

export const STOPPING = 'the proxy is stopping'

/** Undefined if metrics are disabled. */
export function proxyMetricsServer(
  options: ProxyOptions,
  { listeners, inMode, log }: Pick<ServerSockets, 'inMode'> & { readonly listeners: Listeners; readonly log: Log },
): MetricsServer | undefined {
  if (options.metricsExporterType !== 'PROM') return undefined
  return new MetricsServer({
    host: options.metricsPromExporterHost ?? options.bindAddress,
    port: options.metricsPromExporterPort,
    token: options.metricsPromExporterToken,
    listeners,
    sockets: inMode(options.metricsPromExporterTls ?? options['tls.server.mode'], childLog({ port: 'metrics' }, log)),
    log,
  })
}

/** Renders `metrics` and those of this process. */
export async function proxyExposition({ metricsLabel }: ProxyOptions, metrics: readonly Metric[]): Promise<string> {
  const labels = { ...Object.fromEntries(metricsLabel), node_type: 'proxy' }
  let text = ''
  for await (const chunk of exposition(metrics, labels)) text += chunk
  return text
}

export const proxyFamilies = [
  { name: 'raftmq_proxy_connections', type: 'gauge', help: 'Client connections, by protocol.' },
  {
    name: 'raftmq_proxy_leader_connected',
    type: 'gauge',
    help: '1 if the proxy is connected to the leader of a group.',
    isFlag: true,
  },
  { name: 'raftmq_proxy_held_requests', type: 'gauge', help: 'Requests that wait for the leader of a group.' },
] as const
