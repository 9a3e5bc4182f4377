/** A leader's exchanges of status with the other groups, and what it last heard from each. */
import { errorCode } from '../../../lib/errors.ts'
import { clusterOperations } from './operations.ts'
import type { GroupStatus } from './shapes.ts'
import type { Standing, StandingDeps } from './standing.ts'

/** The groups that have responded, by name. */
export type Statuses = ReadonlyMap<string, GroupStatus>

const SURVEY_TIMEOUT_MS = 1_000
/**
 * How long a change waits for the other groups to copy it. This time plus the time to commit the change must stay below
 * the timeout of a follower that has forwarded the request.
 */
export const NOTIFY_TIMEOUT_MS = 2_000

export class GroupContacts {
  readonly #deps: StandingDeps
  readonly #standing: Standing
  /** Undefined for a group whose last exchange failed. */
  readonly #last = new Map<string, GroupStatus | undefined>()
  readonly #notifying = new Map<string, Promise<unknown>>()

  constructor(deps: StandingDeps, standing: Standing) {
    this.#deps = deps
    this.#standing = standing
  }

  lastStatus(name: string): GroupStatus | undefined {
    return this.#last.get(name)
  }

  isUnreachable(name: string): boolean {
    return this.#last.has(name) && this.#last.get(name) === undefined
  }

  /** Whether a group was last seen in another cluster. */
  hasLeft(name: string): boolean {
    const position = this.lastStatus(name)?.position
    return position !== undefined && position.clusterId !== this.#deps.clusterState.position?.clusterId
  }

  /** Why a group has not served a request, as a phrase that follows its name in an error message. */
  silenceOf(name: string): string {
    const refusal = this.#deps.otherGroups.refusalOf(name)
    if (refusal !== undefined) return `refuses this node (${refusal})`
    if (this.hasLeft(name)) return 'belongs to another cluster (see raftmq cluster merge --help)'
    return this.lastStatus(name) === undefined ? 'is unreachable' : 'does not accept changes yet'
  }

  received(name: string, status: GroupStatus): void {
    this.#last.set(name, status)
    this.#standing.heard(status)
  }

  /** Forgets the groups other than `names`. */
  retain(names: readonly string[]): void {
    for (const name of this.#last.keys()) if (!names.includes(name)) this.#last.delete(name)
  }

  async survey(names: Iterable<string>, timeoutMs = SURVEY_TIMEOUT_MS): Promise<Statuses> {
    const others = [...new Set(names)].filter((name) => name !== this.#deps.identity.brokerName).sort()
    const statuses = await Promise.all(others.map((name) => this.#exchange(name, false, timeoutMs)))
    return new Map(others.flatMap((name, at) => (statuses[at] === undefined ? [] : [[name, statuses[at]] as const])))
  }

  /**
   * Asks a group to copy this group's changes, unless it is known to be unreachable. Concurrent calls share one
   * request.
   */
  async notify(name: string, hasThem: () => boolean): Promise<void> {
    // A second attempt is needed if the shared request had started before the change.
    for (let attempt = 0; attempt < 2 && !hasThem() && !this.isUnreachable(name); attempt++) {
      let exchange = this.#notifying.get(name)
      exchange ??= this.#exchange(name, true, NOTIFY_TIMEOUT_MS).finally(() => this.#notifying.delete(name))
      this.#notifying.set(name, exchange)
      await exchange
    }
  }

  async #exchange(name: string, waits: boolean, timeoutMs: number): Promise<GroupStatus | undefined> {
    const { otherGroups, identity } = this.#deps
    const request = { from: identity.brokerName, status: this.#standing.status, waits }
    const before = this.#last.get(name)
    try {
      const status = await otherGroups.call(name, clusterOperations.exchangeMetadataStatus, request, timeoutMs)
      this.received(name, status)
      return status
    } catch (error) {
      if (errorCode(error) === 'RMQ_ASSERTION') throw error
      // Mark the group as unreachable, unless it has sent its status by itself while this request was in flight.
      if (this.#last.get(name) === before) this.#last.set(name, undefined)
      return undefined
    }
  }
}
