/** What this group is to its cluster, as far as this node knows. What it has heard of others outlives its terms. */
import type { Base } from '../base/base.ts'
import type { BrokerGroups } from './broker-groups.ts'
import type { ClusterState } from './cluster-state.ts'
import { comparePositions } from './metadata-copier.ts'
import type { GroupStatus, Position } from './shapes.ts'

export interface StandingDeps extends Base {
  readonly clusterState: ClusterState
  readonly brokerGroups: BrokerGroups
}

/** Longer than two of the periods at which groups exchange their status. */
const SOURCE_SILENCE_MS = 5_000

export class Standing {
  readonly #deps: StandingDeps
  /**
   * The position of another group that was ahead of this group's own, although this group was the metadata group. See
   * `isSuperseded`.
   */
  #supersededBy: Position | undefined
  #sourceHeardMs = -Infinity

  constructor(deps: StandingDeps) {
    this.#deps = deps
  }

  /** Whether this group accepts cluster-wide changes. */
  get isSource(): boolean {
    const { position, refusal } = this.#deps.clusterState
    return position?.logId === this.logId && refusal === undefined && !this.isSuperseded(position)
  }

  get status(): GroupStatus {
    const { clusterState, clock, options } = this.#deps
    return {
      position: clusterState.position,
      logId: this.logId,
      isSource: this.isSource,
      hasSource: clock.monotonicMs() - this.#sourceHeardMs < SOURCE_SILENCE_MS,
      isPristine: clusterState.isPristine,
      isRemoved: clusterState.ownState === 'removed',
      configuredSource: options.metadataBrokerName,
    }
  }

  /** The other groups that are not removed. */
  get others(): string[] {
    const { brokerGroups, identity } = this.#deps
    return brokerGroups.namesIn('joining', 'active', 'draining').filter((name) => name !== identity.brokerName)
  }

  get logId(): string {
    return this.#deps.replica.clusterId ?? ''
  }

  /**
   * Whether another group is ahead of `position`. That happens if the other group has taken over by force, or has
   * changes that this group has lost.
   */
  isSuperseded(position: Position): boolean {
    const newer = this.#supersededBy
    return newer?.clusterId === position.clusterId && comparePositions(newer, position) > 0
  }

  /** Called with every status of another group. */
  heard({ position, isSource }: GroupStatus): void {
    const { clusterState, clock } = this.#deps
    const own = clusterState.position
    if (own === undefined || position?.clusterId !== own.clusterId) return
    if (isSource) this.#sourceHeardMs = clock.monotonicMs()
    if (this.isSource && position.stamp !== '' && comparePositions(position, own) > 0) this.#supersededBy = position
  }
}
