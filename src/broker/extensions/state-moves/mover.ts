/**
 * Drives the moves of placements on the leader of each group. Every step is derived from replicated state, so a new
 * leader resumes a move where its predecessor stopped.
 *
 * The source copies the messages while it still serves clients. It then seals the state, copies the rest and releases
 * it (`HoldingState`). Finally the target reports itself to the metadata group, which is needed only to start a move
 * and to record its end.
 */
import { PLACEMENT_NAMES, type PlacementName } from '../../../domain/contracts/placements.ts'
import type { Alarm } from '../../../lib/alarm.ts'
import { errorMessage } from '../../../lib/errors.ts'
import type { Command } from '../../foundation/common/ports.ts'
import { dropExcessDependents } from '../../foundation/limits/dependents.ts'
import { BROKER_OWNER } from '../../foundation/limits/owner.ts'
import { type Holding, holdingCommands } from '../protocol-state/placement-holdings.ts'
import { stateMoveOperations } from './operations.ts'
import { placementCommands } from '../protocol-state/placement-table.ts'
import { forEachTopic, StateCopy, type StateCopyDeps } from './state-copy.ts'
import { busy } from '../../foundation/replication/proposal-outcomes.ts'
import type { Task } from '../../foundation/tasks/task.ts'
import type { InTerm } from '../../foundation/tasks/terms.ts'

interface Progress {
  isRunning: boolean
  /** The last move whose target has confirmed that it is the holder. */
  completedEpoch?: number
  /** Why the last step failed. */
  problem?: string | undefined
  /** The monotonic time since which the copy of the sealed state has failed without progress. */
  stalledSinceMs?: number | undefined
}

const RETRY_MS = 250
/**
 * The source cancels the move and accepts writes again if the state has been sealed for this long without progress. It
 * is long enough for an election in the target.
 */
const STALL_MS = 5_000
const DISCARDED_ROWS_MAX = 1_000
const DISCARDED_KEY_BYTES_MAX = 256 * 1024
/**
 * How far the metadata group raises the epoch when it replaces a holder that was removed by force. That holder may have
 * used two epochs that it never reported: one to start a move, and the next to cancel it. The new holder's epoch must
 * be higher than both.
 */
const FORCED_EPOCHS = 3

export class Mover {
  readonly #deps: InTerm<StateCopyDeps>
  readonly #alarm: Alarm
  readonly #task: Task
  readonly #progress = new Map(PLACEMENT_NAMES.map((name): [PlacementName, Progress] => [name, { isRunning: false }]))
  #attempts = 0

  constructor(deps: InTerm<StateCopyDeps>) {
    this.#deps = deps
    this.#task = deps.tasks.define({ name: 'protocol-state-moves' })
    this.#alarm = deps.term.alarm(() => this.#progress.forEach((progress, name) => void this.#run(name, progress)))
    this.wake()
  }

  problemOf(name: PlacementName): string | undefined {
    return this.#progress.get(name)?.problem
  }

  applied(command: Command): void {
    if (holdingCommands.change.is(command)) this.wake()
  }

  wake(delayMs = 0): void {
    this.#alarm.fireBy(this.#deps.clock.monotonicMs() + delayMs)
  }

  async #run(name: PlacementName, progress: Progress): Promise<void> {
    if (progress.isRunning) return
    progress.isRunning = true
    try {
      while (this.#deps.term.isCurrent) {
        const step = this.#decide(name) ?? this.#step(name, progress)
        if (step === undefined) break
        await step
      }
      progress.problem = undefined
      this.#task.succeeded(name)
    } catch (error) {
      progress.problem = errorMessage(error)
      this.#task.failed(error, name)
      this.wake(RETRY_MS)
    }
    progress.isRunning = false
  }

  /**
   * In the metadata group: starts the next update of the cluster-wide row, such as choosing a new target. Undefined if
   * none is needed.
   */
  #decide(name: PlacementName): Promise<unknown> | undefined {
    const { cluster, placementTable, placements, brokerGroups, proposals } = this.#deps
    if (!cluster.isMetadataGroup) return undefined
    const row = placementTable.get(name)
    if (row === undefined) {
      // The row is created only once it is needed, because a cluster whose metadata has never changed can join another
      // one automatically.
      const isDue =
        placements.wasUsed(name) ||
        brokerGroups.namesIn('draining', 'removed').includes(placements.listed(name).brokerName)
      return isDue ? proposals.command(placementCommands.report({ name, holder: placements.listed(name) })) : undefined
    }
    const isActive = (brokerName: string): boolean => brokerGroups.get(brokerName)?.state === 'active'
    if (!isActive(row.target)) {
      const active = brokerGroups.namesIn('active').toSorted()
      const next = [row.brokerName, ...active].find(isActive)
      return next === undefined ? undefined : proposals.command(placementCommands.target({ name, brokerName: next }))
    }
    if (brokerGroups.get(row.brokerName)?.state !== 'removed') return undefined
    this.#deps.log.warn(
      { placement: name, from: row.brokerName, to: row.target },
      'the holder of a placement was removed, and its state is lost',
    )
    return proposals.command(
      placementCommands.report({
        name,
        holder: { brokerName: row.target, epoch: row.epoch + FORCED_EPOCHS, origin: row.origin },
      }),
    )
  }

  /** In every group: starts the next step of its own role in the placement. Undefined if there is nothing to do. */
  #step(name: PlacementName, progress: Progress): Promise<unknown> | undefined {
    const { placementTable, placements, holdings, cluster, otherGroups, brokerGroups, proposals, clock, options } =
      this.#deps
    const { brokerName } = options
    const row = placementTable.get(name)
    if (row === undefined) return undefined
    if ((holdings.get(name)?.origin ?? row.origin) !== row.origin) {
      return proposals.command(holdings.commandToChange(name, undefined))
    }
    const holding = placements.holdingOf(name)
    const { state, epoch, origin, target } = holding
    const change = (to: Partial<Holding>): Promise<unknown> => this.#change(name, { ...holding, ...to })
    if (state !== 'sealed') progress.stalledSinceMs = undefined

    if (state === 'discarding') return this.#discard(name).then(() => change({ state: 'vacant' }))
    if (row.epoch > epoch) {
      // The metadata group has made this group the holder, because the previous one was removed by force. A partial
      // copy is inconsistent, so it is discarded first.
      const isUsable = state !== 'receiving'
      return isUsable
        ? change({ state: 'held', epoch: row.epoch, target: brokerName })
        : change({ state: 'discarding' })
    }
    // The cluster lists this group as the holder, so it had completed the move. It has since lost that entry with the
    // end of its log, which is possible in an asynchronous durability mode.
    if (state === 'receiving' && row.epoch === epoch) return change({ state: 'held' })
    if (state === 'vacant' || state === 'receiving') return undefined
    if (state === 'held') {
      if (epoch > row.epoch) {
        return cluster
          .call(stateMoveOperations.reportHolder, { name, brokerName, epoch, origin })
          .then(() => this.#untilListed(name, epoch))
      }
      return row.target === brokerName ? undefined : change({ state: 'copying', epoch: epoch + 1, target: row.target })
    }
    if (state === 'released') {
      // The source keeps its copy until the metadata group lists the new holder. Until then, the removal of the target
      // would make the source the holder again.
      if (row.epoch === epoch) return change({ state: 'discarding' })
      if (brokerGroups.get(target)?.state === 'removed') {
        return change({ state: 'held', epoch: epoch + 1, target: brokerName })
      }
      if (progress.completedEpoch === epoch) return undefined
      return otherGroups.call(target, stateMoveOperations.completePlacementMove, { name, epoch }).then(() => {
        progress.completedEpoch = epoch
      })
    }

    const isStalled = clock.monotonicMs() - (progress.stalledSinceMs ?? Infinity) > STALL_MS
    if (row.target !== target || isStalled) return change({ state: 'held', epoch: epoch + 1, target: brokerName })
    const { term } = this.#deps
    const copy = new StateCopy(this.#deps, { name, epoch, target, attempt: [term.number, ++this.#attempts] }, () => {
      this.#deps.log.debug({ placement: name, state }, 'copied a page of a placement')
      progress.problem = undefined
      progress.stalledSinceMs = undefined
      return term.isCurrent && holdings.get(name)?.epoch === epoch && placementTable.get(name)?.target === target
    })
    if (state === 'copying') return copy.copyAhead().then(() => change({ state: 'sealed' }))
    return copy.copyRest().then(
      () => change({ state: 'released' }),
      (error: unknown) => {
        progress.stalledSinceMs ??= clock.monotonicMs()
        throw error
      },
    )
  }

  /**
   * Throws if this group's copy of the cluster-wide table does not show the report yet, so that the caller pauses
   * before it reports again.
   */
  #untilListed(name: PlacementName, epoch: number): void {
    if ((this.#deps.placementTable.get(name)?.epoch ?? -1) < epoch) {
      throw busy('the cluster-wide metadata has not arrived yet')
    }
  }

  async #change(name: PlacementName, to: Holding): Promise<void> {
    const { holdings, proposals, log } = this.#deps
    const { state, epoch, origin, target } = to
    if (await proposals.command(holdings.commandToChange(name, { state, epoch, origin, target }))) {
      log.info({ placement: name, state, epoch, target }, 'the state of a placement changed')
    }
  }

  async #discard(name: PlacementName): Promise<void> {
    const { holdings, placements, proposals, topics } = this.#deps
    if (holdings.get(name)?.state !== 'discarding') await this.#change(name, placements.holdingOf(name))
    await forEachTopic(placements.topicsOf(name), async (topic) => {
      await dropExcessDependents(this.#deps, ['topic', topic], BROKER_OWNER)
      if (holdings.get(name)?.state === 'discarding') await proposals.command(topics.commands.delete(topic, []))
    })
    let keys: string[] = []
    let bytes = 0
    for (const key of holdings.movable(name).leftovers?.keys() ?? []) {
      keys.push(key)
      bytes += key.length
      if (keys.length < DISCARDED_ROWS_MAX && bytes < DISCARDED_KEY_BYTES_MAX) continue
      await proposals.command(holdingCommands.discard({ name, keys }))
      keys = []
      bytes = 0
    }
    if (keys.length > 0) await proposals.command(holdingCommands.discard({ name, keys }))
  }
}
