/** A name server's Prometheus metrics. */
import type { AuthThrottle } from '../net/auth-throttle.ts'
import { exposition, type Metric } from '../net/metrics/exposition.ts'
import { tlsMetrics, type TlsStatus } from '../net/tls/status.ts'
import type { RouteTable } from './route-table.ts'

interface Scrape {
  /** Addresses by brokerId, for each broker group. */
  readonly groups: readonly ReadonlyMap<number, string>[]
  readonly deps: NamesrvMetricsDeps
}

export interface NamesrvMetricsDeps {
  readonly table: Pick<RouteTable, 'topics' | 'groupMembers'>
  readonly connections: number
  readonly authFailures: AuthThrottle['counts']
  readonly damagedFrames: Metric
  readonly tls: TlsStatus | undefined
  readonly labels: ReadonlyMap<string, string>
}

const family = (type: Metric['type'], name: string, help: string, value: (scrape: Scrape) => number) => ({
  type,
  name,
  help,
  value,
})

export const namesrvFamilies = [
  family('gauge', 'raftmq_namesrv_brokers', 'Registered broker nodes', ({ groups }) =>
    groups.reduce((sum, { size }) => sum + size, 0),
  ),
  family(
    'gauge',
    'raftmq_namesrv_broker_groups',
    'Broker groups with a registered node',
    ({ groups }) => groups.length,
  ),
  family(
    'gauge',
    'raftmq_namesrv_groups_without_leader',
    'Broker groups with registered nodes but no leader',
    ({ groups }) => groups.filter((members) => !members.has(0)).length,
  ),
  family('gauge', 'raftmq_namesrv_topics', 'Topics with a route', ({ deps }) => deps.table.topics.size),
  family('gauge', 'raftmq_namesrv_connections', 'Connections of clients and brokers', ({ deps }) => deps.connections),
  family(
    'counter',
    'raftmq_namesrv_rejected_requests_total',
    'Requests rejected for their credentials or for lack of a permission',
    ({ deps: { authFailures } }) => authFailures.failed + authFailures.throttled + authFailures.denied,
  ),
]

export async function namesrvMetricsText(deps: NamesrvMetricsDeps): Promise<string> {
  const scrape = { groups: deps.table.groupMembers(), deps }
  const metrics = namesrvFamilies.map(({ value, ...rest }) => ({ ...rest, samples: [{ value: value(scrape) }] }))
  let text = ''
  for await (const chunk of exposition([...metrics, deps.damagedFrames, ...tlsMetrics(deps.tls)], {
    ...Object.fromEntries(deps.labels),
    node_type: 'nameserver',
  })) {
    text += chunk
  }
  return text
}
