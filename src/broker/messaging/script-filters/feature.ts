/** JavaScript predicates that select the messages of a consumer group (docs/client/script-filters.md). */
import type { Sample } from '../../../net/metrics/exposition.ts'
import { defineFeature } from '../../foundation/api/feature.ts'
import type { SubscriptionGroups } from '../../foundation/metadata/subscription-groups.ts'
import { GroupReader, type GroupReaderDeps } from './group-reader.ts'
import { scriptFilterAdminHandlers } from './handlers.ts'
import { scriptFilterOperations } from './operations.ts'
import { scriptFilterCommands, ScriptFilters } from './table.ts'

function byLabel(group: string, label: string, counts: Readonly<Record<string, number>>): readonly Sample[] {
  return Object.entries(counts).map(([name, value]) => ({ labels: { consumer_group: group, [label]: name }, value }))
}

export const scriptFilterFeature = defineFeature({
  directory: 'messaging/script-filters',
  operations: scriptFilterOperations,
  tables: ({ groups }: { readonly groups: SubscriptionGroups }) => ({
    scriptFilters: new ScriptFilters((group) => groups.has(group)),
  }),
  services: (deps: GroupReaderDeps) => ({ reader: deps.listen(new GroupReader(deps)) }),
  handlers: scriptFilterAdminHandlers,
  budgets: {
    scriptFilters: {
      size: 1 / 30,
      remedy: 'delete unused script filters',
      deleteRow: (group, { proposals }) => proposals.command(scriptFilterCommands.delete(group)),
    },
  },
  metrics: [
    {
      name: 'raftmq_script_filter_messages_total',
      type: 'counter',
      help: 'Messages that a script filter accepted or rejected (`result`) on this node',
      samples: ({ reader }) =>
        reader
          .allStats()
          .flatMap(([group, { accepted, rejected }]) => byLabel(group, 'result', { accepted, rejected })),
    },
    {
      name: 'raftmq_script_filter_failures_total',
      type: 'counter',
      help: 'Messages delivered because a script filter failed, by `reason`: exception, timeout, memory or disabled',
      samples: ({ reader }) => reader.allStats().flatMap(([group, { failures }]) => byLabel(group, 'reason', failures)),
    },
    {
      name: 'raftmq_script_filter_seconds_total',
      type: 'counter',
      help: 'Time for which a script filter occupied a thread',
      samples: ({ reader }) =>
        reader
          .allStats()
          .map(([group, stats]) => ({ labels: { consumer_group: group }, value: stats.elapsedMs / 1_000 })),
    },
  ],
})
