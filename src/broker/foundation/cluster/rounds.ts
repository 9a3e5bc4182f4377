/** The rounds in which the leader of one term keeps its group in the cluster, and the cluster-wide metadata current. */
import type { Alarm } from '../../../lib/alarm.ts'
import { errorMessage } from '../../../lib/errors.ts'
import { isBug } from '../tasks/failures.ts'
import type { Task } from '../tasks/task.ts'
import type { InTerm } from '../tasks/terms.ts'
import { ClusterMembership, type ClusterMembershipDeps } from './cluster-membership.ts'

export interface RoundsDeps extends ClusterMembershipDeps {
  readonly isServing: () => boolean
  /** Whether this group has joined its cluster, and was not removed. */
  readonly isMember: () => boolean
  /** Runs the work of `Cluster.beforeServing`. */
  readonly prepare: () => Promise<void>
  /** Called once this group has checked for the changes that it missed while it was down. */
  readonly returned: () => void
}

const ROUND_MS = 2_000
/** While this group waits to join. */
const JOIN_ROUND_MS = 200
/**
 * A new leader checks its group's addresses and looks for separately founded clusters in each of its first
 * `SLOW_ROUNDS` rounds, and after that once in every `SLOW_ROUNDS`.
 */
const SLOW_ROUNDS = 5

export class Rounds {
  readonly membership: ClusterMembership
  /** Pending until this leader has tried to reach the other groups, and undefined after that. */
  firstContact: Promise<void> | undefined
  /** Why the last round has failed. */
  failure: string | undefined
  readonly #deps: InTerm<RoundsDeps>
  readonly #task: Task
  readonly #alarm: Alarm
  readonly #contacted: () => void
  #count = 0

  constructor(deps: InTerm<RoundsDeps>) {
    const { term, tasks, clock } = deps
    this.#deps = deps
    this.#task = tasks.define({ name: 'cluster-metadata' })
    this.membership = new ClusterMembership(deps)
    const { promise, resolve } = Promise.withResolvers<void>()
    this.firstContact = promise
    this.#contacted = resolve
    term.onEnd(resolve)
    this.#alarm = term.alarm(() => void this.#run())
    this.#alarm.fireBy(clock.monotonicMs())
  }

  failed(error: unknown): void {
    const { clusterState, term, log } = this.#deps
    if (isBug(error)) return this.#task.failed(error)
    if (!term.isCurrent) return
    const reason = errorMessage(error)
    const isNew = clusterState.ownState === undefined
    // It is normal for groups that start together to wait for each other, so the first failures are not warnings.
    const level = isNew && this.#count <= SLOW_ROUNDS ? 'debug' : 'warn'
    if (level === 'warn') this.#task.failed(error)
    if (reason !== this.failure || (isNew && this.#count === SLOW_ROUNDS + 1)) {
      log[level]({ reason }, 'cannot update the cluster-wide metadata')
    }
    this.failure = reason
  }

  async #run(): Promise<void> {
    const { isServing, isMember, clusterState, standing, prepare, term, clock, log } = this.#deps
    const round = this.#count++
    const isThorough = round < SLOW_ROUNDS || round % SLOW_ROUNDS === 0
    try {
      await this.#refresh()
      if (clusterState.ownState === 'joining') await term.wait(prepare())
      if (isThorough || !isServing()) await term.wait(this.membership.register())
      if (isThorough && standing.isSource) await term.wait(this.membership.checkStrangers())
      if (this.failure !== undefined && isMember()) {
        log.info({ metadataGroup: clusterState.position?.metadataGroup }, 'the cluster-wide metadata is up to date')
      }
      this.failure = undefined
      this.#task.succeeded()
    } catch (error) {
      this.failed(error)
    }
    const isJoining = clusterState.ownState === undefined || clusterState.ownState === 'joining'
    this.#alarm.fireBy(clock.monotonicMs() + (isJoining ? JOIN_ROUND_MS : ROUND_MS))
  }

  /** A member serves clients after the first attempt, even if it has reached no other group. */
  async #refresh(): Promise<void> {
    const { isServing, isMember, prepare, returned, term } = this.#deps
    try {
      await this.membership.refresh(this.firstContact !== undefined)
    } finally {
      this.#contacted()
      this.firstContact = undefined
      if (term.isCurrent && !isServing() && isMember()) await prepare()
      if (term.isCurrent) returned()
    }
    term.check()
  }
}
