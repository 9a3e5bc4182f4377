/**
 * Records which broker group holds the MQTT state and which the JMS state. Each of the two is called a placement, and
 * exists once in a cluster. The feature `state-moves` moves them between groups.
 */
import { PLACEMENT_NAMES } from '../../../domain/contracts/placements.ts'
import { defineFeature } from '../../foundation/api/feature.ts'
import { Holdings, type HoldingsDeps } from './placement-holdings.ts'
import { PLACEMENT_TABLE, PlacementTable } from './placement-table.ts'
import { Placements, type PlacementsDeps } from './placements.ts'

/**
 * Stops a leader whose cluster has MQTT shards. Startup checks only the stored tables, but shards can also arrive
 * through the log or from another group. A follower keeps running, because it may be replaying the history of shards
 * that have been closed since.
 */
function refuseToLeadWithShards({ placementTable, leadership, cluster, listen, clock, fatal }: PlacementsDeps): void {
  const check = (): void => {
    const error = leadership.isReady ? placementTable.unsupported() : undefined
    // Stop at the end of the turn, so that the other listeners get this event before they are closed.
    if (error !== undefined) clock.endOfTurn(() => fatal(error))
  }
  listen({ roleChanged: check })
  cluster.watch(PLACEMENT_TABLE, check)
}

export const protocolStateFeature = defineFeature({
  directory: 'extensions/protocol-state',
  tables: (deps: HoldingsDeps) => ({ placementTable: new PlacementTable(), holdings: new Holdings(deps) }),
  services(deps: PlacementsDeps) {
    const placements = new Placements(deps)
    deps.queueLocations.singleTopics = placements
    refuseToLeadWithShards(deps)
    return { placements }
  },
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
