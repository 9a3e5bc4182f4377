/**
 * The cluster as the other features and the node see it: which group defines the metadata, whether this group may take
 * traffic, and the execution of operations with `runsOn: 'cluster'`.
 */
import { type BrokerGroupState, Propagation } from '../../../domain/contracts/cluster.ts'
import { Alarm } from '../../../lib/alarm.ts'
import { errorCode, errorMessage } from '../../../lib/errors.ts'
import { callAsync } from '../api/broker-api.ts'
import { ForwardedSession, type RequestContext } from '../api/context.ts'
import type { Lifecycle } from '../api/feature.ts'
import type { Operation } from '../api/operation.ts'
import { brokerError } from '../common/errors.ts'
import type { Condition } from '../common/scopes.ts'
import { rethrowBug } from '../leases/lease-watcher.ts'
import { ClusterMembership, type ClusterMembershipDeps, unavailable } from './cluster-membership.ts'
import { NOTIFY_TIMEOUT_MS } from './group-contacts.ts'
import { comparePositions } from './metadata-copier.ts'
import { clusterOperations } from './operations.ts'
import { SenderTerms } from './sender-terms.ts'
import type { Position } from './shapes.ts'
import type { Task } from '../tasks/task.ts'
import { isBug } from '../tasks/failures.ts'
import type { FlushBarrier } from './flush-barrier.ts'

export interface ClusterDeps extends ClusterMembershipDeps {
  readonly flushBarrier: FlushBarrier
}

/** `keys` is undefined after a snapshot, which may have changed any row. */
export type RowListener = (keys: readonly string[] | undefined) => void

const ROUND_MS = 2_000
/** While this group waits to join. */
const JOIN_ROUND_MS = 200
/**
 * A new leader checks its group's addresses and looks for separately founded clusters in each of its first
 * `SLOW_ROUNDS` rounds, and after that once in every `SLOW_ROUNDS`.
 */
const SLOW_ROUNDS = 5
/** Leaves time for the response to reach the caller. */
const RESPONSE_MARGIN_MS = 300

export class Cluster implements Lifecycle {
  readonly membership: ClusterMembership
  readonly #deps: ClusterDeps
  readonly #task: Task
  readonly #alarm: Alarm
  readonly #senders: SenderTerms
  readonly #own = { principal: { username: '' }, session: new ForwardedSession('', 0) }
  readonly #watchers = new Map<string, RowListener[]>()
  readonly #preparations: (() => Promise<void>)[] = []
  readonly #servingListeners: (() => void)[] = []
  #isRunning = false
  /** The term in which this node is the ready leader, or 0. */
  #term = 0
  #rounds = 0
  #isInRound = false
  /** Pending until this leader has tried to reach the other groups. */
  #firstContact: PromiseWithResolvers<void> | undefined
  /**
   * True from startup until this node knows that its group has checked for changes that it missed while it was down.
   */
  #isReturning = true
  #failure: string | undefined
  #published = ''
  #notified: Position | undefined

  constructor(deps: ClusterDeps) {
    this.#deps = deps
    this.#task = deps.tasks.define({ name: 'cluster-metadata', isLeaderOnly: true })
    this.membership = new ClusterMembership(deps)
    this.#senders = new SenderTerms(deps.clock)
    this.#alarm = new Alarm(deps.clock, () => void this.#round())
  }

  /** Undefined until this group knows a cluster. */
  get metadataGroup(): string | undefined {
    return this.#deps.clusterState.position?.metadataGroup
  }

  /** The group that founded the cluster. It may have been removed since. */
  get founder(): string | undefined {
    return this.#deps.clusterState.position?.founder
  }

  /** Whether this group accepts cluster-wide changes. */
  get isMetadataGroup(): boolean {
    return this.membership.isSource
  }

  /** Undefined until this group has the metadata. */
  get ownState(): BrokerGroupState | undefined {
    return this.#deps.clusterState.ownState
  }

  /** Whether this group is being drained, or has been removed. */
  readonly isLeaving: Condition = () => {
    const state = this.ownState
    return state === 'draining' || state === 'removed'
  }

  /** Whether clients may be routed to this group. */
  get isServing(): boolean {
    const { ownState } = this
    return (ownState === 'active' || ownState === 'draining') && !(this.#isReturning && this.#hasOthers)
  }

  /** Why this group takes no traffic: it has not joined a cluster, or was removed. Undefined for a member. */
  get absence(): string | undefined {
    const { brokerName } = this.#deps.identity
    if (this.ownState === 'removed') {
      return `${brokerName} was removed from its cluster; to add it again, start its nodes with empty data directories`
    }
    if (this.ownState === undefined || this.ownState === 'joining') {
      return this.#failure ?? `${brokerName} has not joined a cluster yet`
    }
    return undefined
  }

  /**
   * Like `absence`, but also explains why this group accepts no cluster-wide changes although it is the metadata group.
   */
  get problem(): string | undefined {
    const isSuspended = this.metadataGroup === this.#deps.identity.brokerName && !this.isMetadataGroup
    return this.absence ?? (isSuspended ? (this.#failure ?? 'the metadata group is catching up') : undefined)
  }

  get #hasOthers(): boolean {
    return this.#deps.brokerGroups.size > 1
  }

  /** Calls `listener` on every node, after an entry has changed rows of the cluster-wide `table`. */
  watch(table: string, listener: RowListener): void {
    this.#watchers.set(table, [...(this.#watchers.get(table) ?? []), listener])
  }

  /**
   * Registers `prepare`, which runs when this group joins or restarts: after it has copied the latest rows, and before
   * it takes traffic.
   */
  beforeServing(prepare: () => Promise<void>): void {
    this.#preparations.push(prepare)
  }

  /** Calls `listener` when `isServing` or `ownState` has changed. */
  onServingChange(listener: () => void): void {
    this.#servingListeners.push(listener)
  }

  /** Calls an `isInternal` operation with `runsOn: 'cluster'`. */
  call<Request, Result>(operation: Operation<Request, Result>, request: NoInfer<Request>): Promise<Result> {
    const { leadership, broker, otherGroups, identity } = this.#deps
    if (leadership.isReady) return callAsync(broker, operation, this.#own, request)
    return otherGroups.call(identity.brokerName, operation, request)
  }

  /** See `clusterOperations.moveMetadata`. */
  moveMetadata(to: string): Promise<void> {
    return this.call(clusterOperations.handOverMetadata, { to })
  }

  /**
   * On the leader: copies the changes that the metadata group has made so far. Rejects if that group is unavailable.
   */
  async sync(): Promise<void> {
    await this.#firstContact?.promise
    if (!this.isMetadataGroup) await this.membership.refresh(false)
  }

  /** On the leader: waits until the reachable groups have this group's changes. Returns the members that lack them. */
  async propagate(deadlineMs = Infinity): Promise<string[]> {
    const { clusterState, brokerGroups, identity, clock } = this.#deps
    const { contacts } = this.membership
    const { position } = clusterState
    if (position === undefined || !this.#hasOthers) return []
    const hasChanges = (name: string): boolean => {
      const reached = contacts.lastStatus(name)?.position
      if (reached?.clusterId !== position.clusterId || reached.stamp === '') return false
      return comparePositions(reached, position) >= 0
    }
    const members = brokerGroups.namesIn('active', 'draining').filter((name) => name !== identity.brokerName)
    const leaving = brokerGroups.namesIn('removed').filter((name) => contacts.lastStatus(name)?.isRemoved === false)
    const timeout = Promise.withResolvers<void>()
    const waitMs = Math.min(NOTIFY_TIMEOUT_MS, deadlineMs - RESPONSE_MARGIN_MS - clock.monotonicMs())
    const timer = clock.after(Math.max(0, waitMs), () => timeout.resolve())
    const notifications = [...members, ...leaving].map((name) => contacts.notify(name, () => hasChanges(name)))
    await Promise.race([Promise.all(notifications), timeout.promise]).finally(() => timer.cancel())
    return members.filter((name) => !hasChanges(name))
  }

  /** Like `propagate`, as the result of an operation. */
  async propagation({ deadlineMs }: RequestContext): Promise<Propagation> {
    const { brokerGroups } = this.#deps
    const pending = [...(await this.propagate(deadlineMs)), ...brokerGroups.namesIn('joining')]
    const members = brokerGroups.namesIn('joining', 'active', 'draining')
    return { members, applied: members.filter((name) => !pending.includes(name)), pending }
  }

  /**
   * Runs an authorized operation with `runsOn: 'cluster'`: by `execute` in the metadata group, and otherwise by passing
   * it on.
   */
  async run<Request, Result>(
    operation: Operation<Request, Result>,
    context: RequestContext,
    request: Request,
    execute: () => Promise<Result>,
  ): Promise<Result> {
    const { clusterState, flushBarrier, identity } = this.#deps
    if (this.#firstContact !== undefined && (this.#hasOthers || !this.isMetadataGroup)) await this.#firstContact.promise
    // The sender may know before this group that the metadata has moved here.
    if (!this.isMetadataGroup && context.principal.isPassedOn === true) await this.sync().catch(rethrowBug)
    const { position } = clusterState
    if (position === undefined || this.problem !== undefined) throw unavailable(this.problem ?? 'there is no cluster')
    if (!this.isMetadataGroup) {
      if (context.principal.isPassedOn !== true) {
        return flushBarrier.beforeCall(operation, () =>
          this.#passOn(position.metadataGroup, operation, context, request),
        )
      }
      throw unavailable(`the metadata has moved from ${identity.brokerName} to ${position.metadataGroup}; retry`)
    }
    if (this.#senders.isSuperseded(context.principal)) {
      throw unavailable('the leader that passed the change on has been replaced, so nothing was changed; retry')
    }
    const result = await execute()
    if (this.#hasOthers && !Propagation(result)) await this.propagate(context.deadlineMs)
    if (this.membership.isSuperseded(position)) {
      throw brokerError(
        'BROKER_OUTCOME_UNKNOWN',
        `another group has newer metadata than ${identity.brokerName}; repeat the change`,
      )
    }
    return result
  }

  start(): void {
    this.#isRunning = true
    this.roleChanged()
  }

  roleChanged(): void {
    const { leadership, clock } = this.#deps
    const { role, leader } = leadership.view
    // A node that follows a leader can rely on that leader to keep the group up to date. If it is elected later, it
    // serves clients without waiting for other groups.
    if (role === 'follower' && leader !== null && this.#isReturning) {
      this.#isReturning = false
      this.#publish()
    }
    const term = this.#isRunning && leadership.isReady ? leadership.term : 0
    if (term === this.#term) return
    this.#term = term
    this.#rounds = 0
    this.#failure = undefined
    this.membership.contacts.retain([])
    this.#firstContact?.resolve()
    this.#firstContact = term === 0 ? undefined : Promise.withResolvers()
    if (term === 0) this.#alarm.cancel()
    else this.#alarm.fireBy(clock.monotonicMs())
  }

  entryApplied(): void {
    const { clusterState } = this.#deps
    const changed = clusterState.takeChangedKeys()
    const { position } = clusterState
    if (changed?.size === 0 && position === this.#notified) return
    this.#notified = position
    for (const [table, listeners] of this.#watchers) {
      if (changed?.has(table) !== false) for (const listener of listeners) listener(changed?.get(table))
    }
    this.#publish()
    if (this.#term !== 0 && this.#hasOthers && this.isMetadataGroup) {
      this.propagate().catch((error) => this.#failed(error))
    }
  }

  close(): void {
    this.#isRunning = false
    this.roleChanged()
  }

  async #passOn<Request, Result>(
    metadataGroup: string,
    operation: Operation<Request, Result>,
    { principal, session, protocolRequest, deadlineMs: callerDeadlineMs = Infinity }: RequestContext,
    request: Request,
  ): Promise<Result> {
    const { otherGroups, leadership, identity, clock } = this.#deps
    // If this leader is deposed, a follower may repeat the request through the next leader. This first attempt could
    // then arrive late and undo a later change. The read barrier keeps a deposed leader from sending the request, and
    // the term in `sender` lets the metadata group reject one that is already in transit (`SenderTerms`). Internal
    // requests are not repeated by followers, so they need no `sender`.
    const sender =
      operation.isInternal === true ? undefined : { brokerName: identity.brokerName, term: leadership.term }
    const isObsolete = sender && (() => leadership.term !== sender.term)
    await leadership.readBarrier()
    const deadlineMs = Math.min(callerDeadlineMs, clock.monotonicMs() + NOTIFY_TIMEOUT_MS)
    const { contacts } = this.membership
    const noLeader = (): Error =>
      unavailable(
        `the metadata group ${metadataGroup} has no reachable leader, so nothing was changed; start it or, if it is lost for ` +
          'good, run raftmq cluster move-metadata --to-broker GROUP --force',
      )
    if (this.membership.hasLeft(metadataGroup)) {
      throw unavailable(`the metadata group ${metadataGroup} ${this.membership.silenceOf(metadataGroup)}`)
    }
    // Probe a group that was unreachable before sending the request, because a timeout of the request itself would have
    // an unknown outcome.
    if (contacts.isUnreachable(metadataGroup) && (await contacts.survey([metadataGroup])).size === 0) throw noLeader()
    try {
      return await callAsync(
        otherGroups.onBehalf(metadataGroup),
        operation,
        { principal: { ...principal, sender }, session, protocolRequest, deadlineMs, isObsolete },
        request,
      )
    } catch (error) {
      if (errorCode(error) === 'BROKER_NOT_LEADER') throw noLeader()
      if (errorCode(error) !== 'BROKER_OUTCOME_UNKNOWN') throw error
      throw brokerError('BROKER_OUTCOME_UNKNOWN', `in the metadata group ${metadataGroup}: ${errorMessage(error)}`)
    }
  }

  async #round(): Promise<void> {
    if (this.#isInRound) return
    const { membership } = this
    const term = this.#term
    const round = this.#rounds++
    const firstContact = this.#firstContact
    const isThorough = round < SLOW_ROUNDS || round % SLOW_ROUNDS === 0
    this.#isInRound = true
    try {
      try {
        await membership.refresh(firstContact !== undefined)
      } finally {
        firstContact?.resolve()
        if (term === this.#term) this.#firstContact = undefined
        if (!this.isServing && this.absence === undefined) await this.#prepare()
        if (term === this.#term) this.#isReturning = false
        this.#publish()
      }
      if (this.ownState === 'joining') await this.#prepare()
      if (isThorough || !this.isServing) await membership.register()
      if (isThorough && this.isMetadataGroup && term === this.#term) await membership.checkStrangers()
      if (this.#failure !== undefined && this.absence === undefined) {
        this.#deps.log.info({ metadataGroup: this.metadataGroup }, 'the cluster-wide metadata is up to date')
      }
      this.#failure = undefined
      this.#task.succeeded()
    } catch (error) {
      if (term === this.#term || isBug(error)) this.#failed(error)
    }
    this.#isInRound = false
    if (this.#term === 0) return
    const isJoining = this.ownState === undefined || this.ownState === 'joining'
    const delayMs = term === this.#term ? (isJoining ? JOIN_ROUND_MS : ROUND_MS) : 0
    this.#alarm.fireBy(this.#deps.clock.monotonicMs() + delayMs)
  }

  async #prepare(): Promise<void> {
    for (const prepare of this.#preparations) await prepare().catch(rethrowBug)
  }

  #failed(error: unknown): void {
    if (isBug(error)) return this.#task.failed(error)
    const reason = errorMessage(error)
    // It is normal for groups that start together to wait for each other, so the first failures are not warnings.
    const level = this.ownState === undefined && this.#rounds <= SLOW_ROUNDS ? 'debug' : 'warn'
    if (level === 'warn') this.#task.failed(error)
    if (reason !== this.#failure || (this.ownState === undefined && this.#rounds === SLOW_ROUNDS + 1)) {
      this.#deps.log[level]({ reason }, 'cannot update the cluster-wide metadata')
    }
    this.#failure = reason
  }

  #publish(): void {
    const published = `${this.isServing} ${this.ownState}`
    if (published === this.#published) return
    this.#published = published
    if (this.ownState === 'removed') this.#deps.log.error({ reason: this.absence }, 'this node serves no clients')
    for (const listener of this.#servingListeners) listener()
  }
}
