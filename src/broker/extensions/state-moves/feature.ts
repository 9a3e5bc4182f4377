/** Moves the MQTT and JMS state of a cluster between groups (docs/operations/scaling.md). */
import { type BasicDeps, defineFeature } from '../../foundation/api/feature.ts'
import type { BrokerGroups } from '../../foundation/cluster/broker-groups.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { QueueCopier } from '../../foundation/replication/queue-copier.ts'
import type { Holdings } from '../protocol-state/holdings.ts'
import { type MoveTargetDeps, moveTargetHandlers } from './move-target.ts'
import { Mover, type MoverDeps } from './mover.ts'
import { stateMoveOperations } from './operations.ts'
import { placementCommands } from '../protocol-state/placement-table.ts'
import { PLACEMENT_NAMES, SHARD_ID_MAX, SHARDS_MAX } from '../protocol-state/shapes.ts'
import { trusted } from '../../foundation/common/commands.ts'
import { QueueState, type QueueStateDeps } from '../../messaging/queue-state/queue-state.ts'

export type StateMoveDeps = Pick<BasicDeps, 'listen'> &
  Omit<MoverDeps, 'queueState'> &
  MoveTargetDeps &
  QueueStateDeps & {
    readonly brokerGroups: Pick<BrokerGroups, 'all'>
    readonly queueCopier: QueueCopier
  }

const illegal = (message: string): Error => brokerError('BROKER_ILLEGAL_OPERATION', message)

function requireActive(brokerGroups: Pick<BrokerGroups, 'get'>, brokerName: string): void {
  const state = brokerGroups.get(brokerName)?.state
  if (state === 'active') return
  const reason = state === undefined ? 'is not a broker group of this cluster' : `is ${state}`
  throw illegal(`${brokerName} ${reason}; choose an active group`)
}

export const stateMoveFeature = defineFeature({
  directory: 'extensions/state-moves',
  requires: ['extensions/protocol-state'],
  featureLevel: 1,
  operations: stateMoveOperations,
  tables(deps: QueueStateDeps & { readonly holdings: Holdings }) {
    const queueState = new QueueState(deps)
    deps.holdings.importQueueRow = (topic, row, at) => queueState.add({ topic, queueId: 0 }, [trusted(row)], at)
    return {}
  },
  services(deps: StateMoveDeps) {
    const copier = deps.queueCopier
    return {
      stateMover: deps.listen(new Mover({ ...deps, queueState: new QueueState(deps) }, copier)),
      stateMoveTarget: moveTargetHandlers(deps, copier),
    }
  },
  handlers: ({ placements, stateMover, stateMoveTarget, brokerGroups, proposals, otherGroups }) => ({
    ...stateMoveTarget,
    async place({ name, brokerName }) {
      requireActive(brokerGroups, brokerName)
      await Promise.all(
        [placementCommands.report(name, placements.listed(name)), placementCommands.target(name, brokerName)].map(
          (command) => proposals.command(command),
        ),
      )
    },
    async spreadMqtt({ brokerNames }) {
      const listed = placements.listed('mqtt')
      const { shards = [] } = listed
      const isOpen = (name: string): boolean =>
        placements.listed('mqtt').shards?.find(({ brokerName }) => brokerName === name)?.state === 'open'
      const added = [...new Set(brokerNames)].filter((name) => name !== listed.brokerName && !isOpen(name))
      if (added.length > 0 && !placements.hasHadShards())
        throw illegal(
          `cannot add an MQTT shard in ${added.join(', ')}: only a cluster that has used shards can add them; ` +
            'to give MQTT a group of its own, see raftmq cluster place mqtt --to-broker',
        )
      for (const name of added) {
        requireActive(brokerGroups, name)
        if (name === listed.target) throw illegal(`the MQTT state is moving to ${name}; wait until it has arrived`)
        if (shards.some(({ brokerName }) => brokerName === name))
          throw illegal(`the earlier shard in ${name} is still closing; see raftmq cluster drain ${name} --dry-run`)
        await otherGroups.call(name, stateMoveOperations.checkShardGroup, {})
      }
      const closed = shards.filter(({ brokerName }) => !brokerNames.includes(brokerName))
      const commands = [
        placementCommands.report('mqtt', listed),
        ...added.map((name) => placementCommands.addShard(name)),
        ...closed.map(({ id }) => placementCommands.advanceShard(id, 'closing')),
      ]
      await Promise.all(commands.map((command) => proposals.command(command)))
      const missing = added.find((name) => !isOpen(name))
      if (missing !== undefined)
        throw illegal(
          `${missing} was not added; a cluster can have ${SHARDS_MAX} shards at a time, and ${SHARD_ID_MAX} in all`,
        )
    },
    listPlacements: () => ({
      placements: PLACEMENT_NAMES.map((name) => ({
        name,
        ...placements.listed(name),
        state: placements.holdingOf(name).state,
        problem: stateMover.problemOf(name),
      })),
    }),
    findHolder: ({ name }) => placements.holderOf(name),
    listGroupStates: () => ({ groups: Array.from(brokerGroups.all(), ({ name, state }) => ({ name, state })) }),
    async reportHolder({ name, ...holder }) {
      await proposals.command(placementCommands.report(name, holder))
    },
  }),
  remains: ({ placements, stateMover }) =>
    PLACEMENT_NAMES.map((name) => {
      const problem = stateMover.problemOf(name)
      return {
        kind: 'placements',
        name,
        count: Number(placements.dependsOnGroup(name)),
        remedy: problem === undefined ? undefined : `the move is waiting: ${problem}`,
      }
    }),
})
