/**
 * Records which broker group holds the MQTT state and which the JMS state. Each of the two is called a placement, and exists once in a
 * cluster. The feature `state-moves` moves them between groups.
 */
import { defineFeature } from '../../foundation/api/feature.ts'
import type { QueueLocations } from '../../foundation/metadata/queue-locations.ts'
import { Holdings, type HoldingsDeps } from './holdings.ts'
import { protocolStateOperations } from './operations.ts'
import { placementCommands, PlacementTable } from './placement-table.ts'
import { Placements, type PlacementsDeps } from './placements.ts'
import { PLACEMENT_NAMES } from './shapes.ts'

export const protocolStateFeature = defineFeature({
  directory: 'extensions/protocol-state',
  featureLevel: 1,
  operations: protocolStateOperations,
  tables: (deps: HoldingsDeps) => ({ placementTable: new PlacementTable(), holdings: new Holdings(deps) }),
  services(deps: PlacementsDeps & { readonly queueLocations: Pick<QueueLocations, 'singleTopics'> }) {
    const placements = new Placements(deps)
    deps.queueLocations.singleTopics = placements
    return { placements }
  },
  handlers: ({ proposals }) => ({
    async reportShard({ id, state }) {
      await proposals.command(placementCommands.advanceShard(id, state))
    },
  }),
  metrics: [
    {
      name: 'raftmq_placement_state',
      type: 'gauge',
      help: 'Always 1. `state` is what this group does with the MQTT or JMS state that `placement` names, such as `held` or `vacant`.',
      samples: ({ placements }) =>
        PLACEMENT_NAMES.map((name) => ({
          labels: { placement: name, state: placements.holdingOf(name).state },
          value: 1,
        })),
    },
  ],
})
