/** Moves the MQTT and JMS state of a cluster between groups (docs/operations/scaling.md). */
import { PLACEMENT_NAMES } from '../../../domain/contracts/placements.ts'
import { defineFeature } from '../../foundation/api/feature.ts'
import type { BrokerGroups } from '../../foundation/cluster/broker-groups.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import type { Holdings } from '../protocol-state/placement-holdings.ts'
import { type MoveTargetDeps, moveTargetHandlers } from './move-target.ts'
import { Mover } from './mover.ts'
import { stateMoveOperations } from './operations.ts'
import { PLACEMENT_TABLE, placementCommands } from '../protocol-state/placement-table.ts'
import { trusted } from '../../foundation/common/commands.ts'
import { QueueState, type QueueStateDeps } from '../../messaging/queue-state/queue-state.ts'
import { whileLeading } from '../../foundation/tasks/terms.ts'

export type StateMoveDeps = MoveTargetDeps & QueueStateDeps

function requireActive(brokerGroups: BrokerGroups, brokerName: string): void {
  const state = brokerGroups.get(brokerName)?.state
  if (state === 'active') return
  const reason = state === undefined ? 'is not a broker group of this cluster' : `is ${state}`
  throw brokerError('BROKER_ILLEGAL_OPERATION', `${brokerName} ${reason}; choose an active group`)
}

export const stateMoveFeature = defineFeature({
  directory: 'extensions/state-moves',
  requires: ['extensions/protocol-state'],
  operations: stateMoveOperations,
  tables(deps: QueueStateDeps & { readonly holdings: Holdings }) {
    const queueState = new QueueState(deps)
    deps.holdings.importQueueRow = (topic, row, at) => queueState.add({ topic, queueId: 0 }, [trusted(row)], at)
    return {}
  },
  services(deps: StateMoveDeps) {
    const stateMover = whileLeading({ ...deps, queueState: new QueueState(deps) }, Mover)
    const wake = (): void => stateMover.current?.wake()
    for (const table of [PLACEMENT_TABLE, deps.brokerGroups.name]) deps.cluster.watch(table, wake)
    deps.placements.onFirstUse = wake
    return { stateMover, stateMoveTarget: moveTargetHandlers(deps) }
  },
  handlers: ({ placements, stateMover, stateMoveTarget, brokerGroups, proposals }) => ({
    ...stateMoveTarget,
    async place({ name, brokerName }) {
      requireActive(brokerGroups, brokerName)
      await Promise.all(
        [
          placementCommands.report({ name, holder: placements.listed(name) }),
          placementCommands.target({ name, brokerName }),
        ].map((command) => proposals.command(command)),
      )
    },
    listPlacements: () => ({
      placements: PLACEMENT_NAMES.map((name) => ({
        name,
        ...placements.listed(name),
        state: placements.holdingOf(name).state,
        problem: stateMover.current?.problemOf(name),
      })),
    }),
    findHolder: ({ name }) => placements.holderOf(name),
    listGroupStates: () => ({ groups: Array.from(brokerGroups.all(), ({ name, state }) => ({ name, state })) }),
    async reportHolder({ name, ...holder }) {
      await proposals.command(placementCommands.report({ name, holder }))
    },
  }),
  remains: ({ placements, stateMover }) =>
    PLACEMENT_NAMES.map((name) => {
      const problem = stateMover.current?.problemOf(name)
      return {
        kind: 'placements',
        name,
        count: Number(placements.dependsOnGroup(name)),
        remedy: problem === undefined ? undefined : `the move is waiting: ${problem}`,
      }
    }),
})
