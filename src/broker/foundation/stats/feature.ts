/** The statistics behind `mqadmin` and the metrics. */
import { type BasicDeps, defineFeature } from '../api/feature.ts'
import type { RegistryBudgets } from '../limits/registries.ts'
import type { Leadership } from '../replication/leadership.ts'
import { BrokerStats, type BrokerStatsDeps } from './broker-stats.ts'

export interface StatsDeps extends Pick<BasicDeps, 'listen' | 'clock'>, Pick<BrokerStatsDeps, 'latencies' | 'tasks'> {
  readonly options: { readonly brokerClusterName: string }
  readonly budgets: RegistryBudgets
  readonly leadership: Leadership
}

export const statsFeature = defineFeature({
  directory: 'foundation/stats',
  services(deps: StatsDeps) {
    const { options, budgets, leadership, listen } = deps
    const stats = new BrokerStats({ ...deps, clusterName: options.brokerClusterName, budget: budgets.statistics })
    listen({
      applied: (command) => stats.applied(command),
      roleChanged: () => stats.roleChanged(leadership.view),
    })
    return { stats }
  },
})
