/** Quotas on the rates and connections of users, topics and consumer groups (docs/operations/quotas.md). */
import { callAsync } from '../api/broker-api.ts'
import { defineFeature } from '../api/feature.ts'
import type { Base } from '../base/base.ts'
import { DeliveryThrottle } from './delivery-throttle.ts'
import { quotaHandlers } from './handlers.ts'
import type { Cluster } from '../cluster/cluster.ts'
import { Meters } from './meters.ts'
import { quotaOperations } from './operations.ts'
import { entityOf, QuotaTable } from './quota-table.ts'
import { WriteThrottle } from './write-throttle.ts'

export interface QuotaDeps extends Base {
  readonly quotas: QuotaTable
  readonly cluster: Cluster
}

export const quotaFeature = defineFeature({
  directory: 'foundation/quotas',
  operations: quotaOperations,
  tables: () => ({ quotas: new QuotaTable() }),
  services({ quotas, cluster, peers, leadership, clock, listen }: QuotaDeps) {
    const meters = new Meters(quotas)
    cluster.watch(quotas.name, (keys) => keys?.forEach((key) => meters.quotaChanged(key)))
    const throttle = new WriteThrottle({ quotas, meters, clock })
    listen({
      roleChanged() {
        if (!leadership.isReady) throttle.releaseAll()
      },
      close: () => throttle.releaseAll(),
    })
    return { meters, throttle, deliveryThrottle: listen(new DeliveryThrottle({ meters, peers, clock })) }
  },
  handlers: quotaHandlers,
  budgets: {
    quotas: {
      size: 1 / 3,
      remedy: 'delete unused quotas, and use defaults',
      async deleteRow(key, { broker }, context) {
        const entity = entityOf(key)
        if (entity !== undefined) await callAsync(broker, quotaOperations.deleteQuota, context, entity)
      },
    },
  },
  metrics: [
    {
      name: 'raftmq_quota_delays_total',
      type: 'counter',
      help: 'Times that the quota of a user, topic or group (`type`, `name`) made a request wait on this node',
      samples: ({ meters }) =>
        meters.throttled().map(({ type, name, delays }) => ({ labels: { type, name }, value: delays })),
    },
    {
      name: 'raftmq_quota_delay_seconds_total',
      type: 'counter',
      help: 'Time for which a quota delayed sends',
      samples: ({ meters }) =>
        meters
          .throttled()
          .flatMap(({ type, name, delayMs }) =>
            type === 'group' ? [] : { labels: { type, name }, value: delayMs / 1_000 },
          ),
    },
    {
      name: 'raftmq_quota_rejections_total',
      type: 'counter',
      help: 'Requests rejected because they could not wait for a quota',
      samples: ({ meters }) =>
        meters.throttled().map(({ type, name, rejections }) => ({ labels: { type, name }, value: rejections })),
    },
  ],
})
