/** The gateway's Prometheus metrics. This module does not load the gateway. */
import type { Metric } from '../../net/metrics/exposition.ts'

export interface GrpcStats {
  readonly connections: number
  readonly clients: number
  readonly renewals: number
  readonly bufferBytes: number
  /** Counts by method, then by status. */
  readonly requests: ReadonlyMap<string, ReadonlyMap<string, number>>
}

const gauge = (name: string, help: string, key: Exclude<keyof GrpcStats, 'requests'>) =>
  ({ name, type: 'gauge', help, samples: (stats: GrpcStats) => [{ value: stats[key] }] }) as const

export const grpcFamilies = [
  {
    name: 'raftmq_grpc_requests_total',
    type: 'counter',
    help: 'Requests by method and status: that of the response, or the gRPC status of a malformed or excessive call',
    samples: ({ requests }: GrpcStats) =>
      [...requests].flatMap(([method, counts]) =>
        Array.from(counts, ([status, value]) => ({ labels: { method, status }, value })),
      ),
  },
  gauge('raftmq_grpc_connections', 'Open gRPC connections', 'connections'),
  gauge('raftmq_grpc_clients', 'Registered gRPC producers and consumers', 'clients'),
  gauge('raftmq_grpc_renewed_messages', 'Messages of push consumers that are being kept invisible', 'renewals'),
  gauge('raftmq_grpc_buffer_bytes', 'Memory of open calls, which grpcMaxBufferBytes limits', 'bufferBytes'),
] as const

/** Empty if gRPC is disabled. */
export const grpcMetrics = (stats: GrpcStats | undefined): Metric[] =>
  stats === undefined ? [] : grpcFamilies.map((family) => ({ ...family, samples: family.samples(stats) }))
