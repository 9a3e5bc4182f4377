/** The statistics behind `mqadmin` and the metrics. */
import { defineFeature } from '../api/feature.ts'
import type { Base } from '../base/base.ts'
import { BrokerStats, type BrokerStatsDeps } from './broker-stats.ts'

export type StatsDeps = Base & Pick<BrokerStatsDeps, 'latencies' | 'tasks'>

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
