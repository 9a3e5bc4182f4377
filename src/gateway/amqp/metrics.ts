/** The gateway's Prometheus metrics. This module does not load rhea. */
import type { Metric } from '../../net/metrics/exposition.ts'

export interface AmqpCounters {
  received: number
  rejected: number
  delivered: number
  redelivered: number
  commits: number
  rollbacks: number
  /** By error condition. */
  readonly errors: Map<string, number>
}

export interface AmqpStats extends AmqpCounters {
  readonly connections: number
  readonly links: number
  readonly bufferBytes: number
}

const gauge = (name: string, help: string, key: 'connections' | 'links' | 'bufferBytes') =>
  ({ name, type: 'gauge', help, samples: (stats: AmqpStats) => [{ value: stats[key] }] }) as const

export const amqpFamilies = [
  gauge('raftmq_amqp_connections', 'Open AMQP connections', 'connections'),
  gauge('raftmq_amqp_links', 'Attached AMQP links', 'links'),
  gauge('raftmq_amqp_buffer_bytes', 'Memory in use of amqpMaxBufferBytes', 'bufferBytes'),
  {
    name: 'raftmq_amqp_messages_total',
    type: 'counter',
    help: 'AMQP messages by event: received or rejected from producers, delivered or redelivered to consumers',
    samples: (stats: AmqpStats) =>
      (['received', 'rejected', 'delivered', 'redelivered'] as const).map((event) => ({
        labels: { event },
        value: stats[event],
      })),
  },
  {
    name: 'raftmq_amqp_transactions_total',
    type: 'counter',
    help: 'AMQP transactions by outcome: commit or rollback',
    samples: ({ commits, rollbacks }: AmqpStats) => [
      { labels: { outcome: 'commit' }, value: commits },
      { labels: { outcome: 'rollback' }, value: rollbacks },
    ],
  },
  {
    name: 'raftmq_amqp_errors_total',
    type: 'counter',
    help: 'Errors reported to AMQP clients, by condition',
    samples: ({ errors }: AmqpStats) => Array.from(errors, ([condition, value]) => ({ labels: { condition }, value })),
  },
] as const

export const amqpMetrics = (stats: AmqpStats): Metric[] =>
  amqpFamilies.map((family) => ({ ...family, samples: family.samples(stats) }))
