/** The target's side of a move. It only stores what the source sends (`mover.ts`). */
import type { HoldingState, PlacementName } from '../../../domain/contracts/placements.ts'
import { decodeRecords } from '../../../message/record.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { chargedTo, type Command } from '../../foundation/common/ports.ts'
import { busy } from '../../foundation/replication/proposal-outcomes.ts'
import type { Messaging } from '../../messaging/messaging.ts'
import { holdingCommands, type Holdings } from '../protocol-state/placement-holdings.ts'
import type { StateMoveHandlers } from './operations.ts'
import type { Placements } from '../protocol-state/placements.ts'
import { type Attempt, compareAttempts } from '../protocol-state/attempts.ts'
import type { PlacementTable } from '../protocol-state/placement-table.ts'

export interface MoveTargetDeps extends Messaging {
  readonly holdings: Holdings
  readonly placements: Placements
  readonly placementTable: PlacementTable
}

export interface Move {
  readonly name: PlacementName
  readonly epoch: number
  readonly attempt: Attempt
}

export function moveTargetHandlers(deps: MoveTargetDeps) {
  const { holdings, topics, proposals, leadership, queueCopier: copier } = deps

  return {
    async beginPlacementMove(move) {
      copier.requireRoom()
      if (holdings.get(move.name)?.epoch !== move.epoch) await startReceiving(deps, move)
      await propose(deps, holdingCommands.attempt(move))
      return { cursor: receiving(deps, move).cursor ?? '' }
    },

    preparePlacedTopic({ config, owner, restartAt, base, ...move }) {
      const { topicName: topic, attributes } = config
      const queue = { topic, queueId: 0 }
      return copier.exclusively(queue, async () => {
        receiving(deps, move, topic)
        const changes = Object.fromEntries(Object.entries(attributes).map(([key, value]) => [`+${key}`, value]))
        // The update is proposed even if it changes nothing. Once the update is applied, so are the pending steps of
        // any earlier attempt, and the position that is returned is final.
        await propose(
          deps,
          restartAt === undefined
            ? chargedTo(owner, topics.commands.update({ rows: [config], changes: [changes] }))
            : holdingCommands.restartQueue({ ...queue, queueOffset: restartAt }),
        )
        await deps.recoveries.raise(topic, base)
        return copier.position(queue)
      })
    },

    copyPlacedMessages({ topic, body, span, ...move }) {
      const queue = { topic, queueId: 0 }
      return copier.exclusively(queue, () => {
        receiving(deps, move, topic)
        return topics.has(topic) ? copier.append(queue, decodeRecords(body), span) : Promise.resolve(false)
      })
    },

    async copyPlacedRows(part) {
      receiving(deps, part)
      return proposals.command(holdingCommands.import(part))
    },

    async completePlacementMove(move) {
      await leadership.readBarrier()
      const own = holdings.get(move.name)
      if ((own?.epoch ?? -1) < move.epoch) throw notReceiving(deps, move)
      if (own?.epoch !== move.epoch || own.state !== 'receiving') return
      await change(deps, move.name, 'held', move.epoch)
    },
  } satisfies Partial<StateMoveHandlers>
}

async function startReceiving(deps: MoveTargetDeps, { name, epoch }: Move): Promise<void> {
  const { holdings, placements, leadership } = deps
  const { brokerName } = deps.options
  await leadership.readBarrier()
  const own = holdings.get(name)
  if (own?.epoch === epoch) return
  // A valid move has the epoch that follows the one in the cluster-wide table. Otherwise this group's copy of that
  // table is behind, or the request is a late one of a move that its source has cancelled.
  if (deps.placementTable.get(name)?.epoch !== epoch - 1) {
    throw busy(`${brokerName} does not have the current cluster-wide metadata`)
  }
  if (own !== undefined && own.state !== 'vacant') throw busy(`${brokerName} has not discarded an earlier copy yet`)
  const used = placements.topicsOf(name).find((topic) => deps.store.queue(topic, 0).max > 0)
  if (used !== undefined) throw inTheWay(deps, used)
  const [leftover] = holdings.movable(name).leftovers?.keys() ?? []
  if (leftover === undefined) return change(deps, name, 'receiving', epoch)
  // This group has rows of its own from before it joined the cluster. No client has been able to reach them since, so
  // they are discarded.
  await change(deps, name, 'discarding', epoch - 1)
  throw busy(`${brokerName} has not discarded its own state yet`)
}

/**
 * Unlike `Proposals.command`, this never forwards the command to a later leader, where the caller's checks may not
 * hold.
 */
function propose({ proposals }: MoveTargetDeps, command: Command): Promise<unknown> {
  return proposals.commandWithRecords(command, [])
}

function notReceiving({ options: { brokerName } }: MoveTargetDeps, { name, epoch }: Omit<Move, 'attempt'>): Error {
  return brokerError('BROKER_ILLEGAL_OPERATION', `${brokerName} is not receiving this copy of ${name} (epoch ${epoch})`)
}

/** Throws unless the move is in progress here, and `topic` is a part of it. */
function receiving(deps: MoveTargetDeps, move: Move, topic?: string) {
  const { holdings } = deps
  const { name, epoch, attempt } = move
  const own = holdings.get(name)
  if (own?.state !== 'receiving' || own.epoch !== epoch || compareAttempts(attempt, own.attempt) !== 0) {
    throw notReceiving(deps, move)
  }
  if (topic !== undefined && holdings.placementOf(topic) !== name) throw inTheWay(deps, topic)
  return own
}

async function change(deps: MoveTargetDeps, name: PlacementName, state: HoldingState, epoch: number): Promise<void> {
  const { holdings, placements, proposals, options } = deps
  const command = holdings.commandToChange(name, {
    state,
    epoch,
    origin: placements.listed(name).origin,
    target: options.brokerName,
  })
  if (!(await proposals.command(command))) throw busy(`the placement ${name} changed in the meantime`)
}

function inTheWay({ options: { brokerName } }: MoveTargetDeps, topic: string): Error {
  return brokerError('BROKER_ILLEGAL_OPERATION', `${brokerName} has its own topic ${topic}; delete it in that group`)
}
