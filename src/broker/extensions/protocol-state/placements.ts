/** Tells features whether this group may serve the state of a placement, and otherwise which group does. */
import type { Holder, Placement, PlacementName } from '../../../domain/contracts/placements.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import type { Scope } from '../../foundation/common/scopes.ts'
import type { TopicLocator } from '../../foundation/metadata/queue-locations.ts'
import type { Holding, Holdings } from './placement-holdings.ts'
import type { PlacementTable } from './placement-table.ts'

export interface PlacementsDeps extends Foundation {
  readonly holdings: Holdings
  readonly placementTable: PlacementTable
}

/** A group whose state is sealed for a move still serves reads, so that clients stay connected. */
export type Access = 'read' | 'write'

export class Placements implements TopicLocator {
  readonly scope: Scope
  /** Called when `wasUsed` becomes true. */
  onFirstUse: () => void = () => {}
  readonly #deps: PlacementsDeps
  readonly #used = new Set<PlacementName>()
  readonly #running = new Map<PlacementName, Set<Promise<unknown>>>()

  constructor(deps: PlacementsDeps) {
    this.#deps = deps
    this.scope = deps.holdings.mayOwn
  }

  /**
   * The placement as the cluster-wide table lists it, which may lag behind a move. Without a row, the group that
   * founded the cluster is the holder. The names are empty until this group has joined a cluster.
   */
  listed(name: PlacementName): Placement {
    const { placementTable, cluster } = this.#deps
    const founder = cluster.founder ?? ''
    return placementTable.get(name) ?? { brokerName: founder, epoch: 0, origin: founder, target: founder }
  }

  /** Whether this node has accepted a change of the state since it started. */
  wasUsed(name: PlacementName): boolean {
    return this.#used.has(name)
  }

  /**
   * Whether this group has the state or is still listed as its holder. In both cases, removing the group would count as
   * a loss of the state.
   */
  dependsOnGroup(name: PlacementName): boolean {
    const { state } = this.holdingOf(name)
    return (
      this.listed(name).brokerName === this.#deps.options.brokerName || (state !== 'vacant' && state !== 'discarding')
    )
  }

  /**
   * This group's current role in the placement: its own row, unless the cluster-wide table shows that row to be
   * outdated.
   */
  holdingOf(name: PlacementName): Holding {
    const { holdings, options } = this.#deps
    const own = holdings.get(name)
    const { brokerName, epoch, origin } = this.listed(name)
    if (own?.origin !== origin) {
      return { state: brokerName === options.brokerName ? 'held' : 'vacant', epoch, origin, target: brokerName }
    }
    const isCurrent = own.state === 'copying' || own.state === 'sealed' ? epoch < own.epoch : epoch <= own.epoch
    if (isCurrent || brokerName === options.brokerName) return own
    // Another group is listed with a later epoch, so this copy is obsolete: the move to this group was cancelled, or
    // this group was restored from a backup or removed by force.
    return { state: own.state === 'vacant' ? 'vacant' : 'discarding', epoch, origin, target: brokerName }
  }

  /** The latest holder that this group knows of. */
  holderOf(name: PlacementName): Holder {
    const { state, epoch, origin, target } = this.holdingOf(name)
    const { options } = this.#deps
    const listed = this.listed(name)
    // During a move, the row already has the target's epoch. Until this group releases the state, it remains the holder
    // under the previous epoch.
    if (state === 'copying' || state === 'sealed') return { brokerName: options.brokerName, epoch: epoch - 1, origin }
    const isKnown = (state === 'held' || state === 'released') && epoch > listed.epoch
    return isKnown
      ? { brokerName: target, epoch, origin }
      : { brokerName: listed.brokerName, epoch: listed.epoch, origin }
  }

  allows(name: PlacementName, access: Access): boolean {
    const { state } = this.holdingOf(name)
    return state === 'held' || state === 'copying' || (state === 'sealed' && access === 'read')
  }

  /** `BROKER_NOT_HOLDER` unless this group may serve the placement. */
  refusal(name: PlacementName, access: Access): Error | undefined {
    if (this.allows(name, access)) return undefined
    const { state, target } = this.holdingOf(name)
    const where = state === 'sealed' || state === 'receiving' ? 'is moving to' : 'is held by'
    return brokerError('BROKER_NOT_HOLDER', `the ${name.toUpperCase()} state ${where} ${target || 'another group'}`)
  }

  /** Throws the `refusal`. */
  require(name: PlacementName, access: Access): void {
    const refusal = this.refusal(name, access)
    if (refusal !== undefined) throw refusal
    if (access === 'read' || this.#used.has(name)) return
    this.#used.add(name)
    this.onFirstUse()
  }

  /**
   * Runs a read, and checks access again afterwards. A move may discard the state during the read, which would look
   * like an empty result.
   */
  async reading<Result>(name: PlacementName, read: () => Promise<Result>): Promise<Result> {
    this.require(name, 'read')
    try {
      return await read()
    } finally {
      this.require(name, 'read')
    }
  }

  /**
   * Runs a change that may wait before it proposes its command. A move waits for such changes before it copies the rows
   * (`changesEnded`).
   */
  async changing<Result>(name: PlacementName, change: () => Promise<Result>): Promise<Result> {
    this.require(name, 'write')
    const running = this.#running.getOrInsertComputed(name, () => new Set())
    const term = this.#deps.terms.current
    const result = change()
    running.add(result)
    try {
      const value = await result
      if (term?.isCurrent === true || this.allows(name, 'write')) return value
      // The command may have been forwarded to a new leader that had already copied the state.
      throw brokerError('BROKER_OUTCOME_UNKNOWN', `the ${name.toUpperCase()} state moved during the request`)
    } finally {
      running.delete(result)
    }
  }

  /** Resolves when the changes that are running have ended. */
  async changesEnded(name: PlacementName): Promise<void> {
    await Promise.allSettled(this.#running.get(name) ?? new Set<Promise<unknown>>())
  }

  /** The topics of a placement in this group. */
  topicsOf(name: PlacementName): string[] {
    const { holdings, topics } = this.#deps
    return topics
      .namesWithPrefix(holdings.movable(name).topicPrefix)
      .filter((topic) => holdings.placementOf(topic) === name)
  }

  /** `BROKER_NOT_HOLDER` if a message for `topic` must not be stored here now. */
  writeRefusal(topic: string): Error | undefined {
    const name = this.#deps.holdings.placementOf(topic)
    return name && this.refusal(name, 'write')
  }

  /**
   * The holder of the placement to which `topic` belongs. Undefined if it belongs to none, or if this group is the
   * holder.
   */
  homeOf(topic: string): string | undefined {
    const name = this.#deps.holdings.placementOf(topic)
    if (name === undefined) return undefined
    const { brokerName } = this.holderOf(name)
    return brokerName === this.#deps.options.brokerName || brokerName === '' ? undefined : brokerName
  }
}
