/** The statistics behind `mqadmin` and the metrics. */
import { defineFeature } from '../api/feature.ts'
import type { Base } from '../base/base.ts'
import { BrokerStats } from './broker-stats.ts'

export const statsFeature = defineFeature({
  directory: 'foundation/stats',
  services(deps: Base) {
    const { options, budgets, leadership, listen } = deps
    const stats = new BrokerStats({ ...deps, clusterName: options.brokerClusterName, budget: budgets.statistics })
    listen({
      applied: (command) => stats.applied(command),
      roleChanged: () => stats.roleChanged(leadership.view),
    })
    return { stats }
  },
})
