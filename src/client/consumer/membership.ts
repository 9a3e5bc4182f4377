/** A consumer's group membership: subscriptions, assigned queues and offsets. Shared by push and pull consumers. */
import { oncePerTurn, sleep, type Clock, type Timer } from '../../lib/clock.ts'
import { errorMessage } from '../../lib/errors.ts'
import { popRetryTopics } from '../../message/pop-retries.ts'
import { isRetryTopic } from '../../message/topic-name.ts'
import type { ClientCore } from '../core/client-core.ts'
import { clientErrors } from '../core/errors.ts'
import { checkFilters } from '../core/filter-check.ts'
import type { SendBack } from '../core/feed.ts'
import { GroupShares } from '../core/group-shares.ts'
import { Idle } from '../core/idle.ts'
import { queueKey, type MessageQueue } from '../core/message-queue.ts'
import { settledWithin } from '../core/signals.ts'
import { subscriptionOf, type SubscriptionData } from '../core/subscription.ts'
import type { ConsumerRates } from '../core/topic-rates.ts'
import { leaderOf } from '../core/topic-route.ts'
import type { PoppedFeeds } from '../pop/popped-feeds.ts'
import { AssignedQueues } from './assigned-queues.ts'
import { type Assignment, type Round, withPassedQueues } from './assignment.ts'
import type { DeliveryCounts } from './delivery-counts.ts'
import type { ResolvedGroupOptions } from './group-options.ts'
import { InitialOffset } from './initial-offset.ts'
import { OffsetCommits } from './offset-commits.ts'
import type { OffsetStore, QueueOffset } from './offset-store.ts'
import { QueueFeed } from './queue-feed.ts'
import { LOCK_RENEWAL_MS, QueueLocks } from './queue-locks.ts'
import { Rebalancer } from './rebalancer.ts'

export interface MembershipDeps {
  readonly core: ClientCore
  readonly options: ResolvedGroupOptions
  readonly offsets: OffsetStore
  /** Whether queues must be locked on the broker (ordered mode). */
  readonly isLocking: boolean
  /** Feeds for broker-assigned POP queues. Undefined with client-side rebalancing. */
  readonly popped?: PoppedFeeds | undefined
  readonly hooks: MembershipHooks
  readonly rates: ConsumerRates
  readonly counts: DeliveryCounts
  readonly sendBack: SendBack
}

export interface MembershipHooks {
  /** Returns this consumer's queues for a topic, or undefined to keep the current assignment. */
  allocate(topic: string, round: Round): Promise<Assignment | undefined>
  /** Whether the application chooses the queues, regardless of other members. Default false. */
  choosesQueues?(): boolean
  /** Called when a feed may have messages available. */
  onMessages(feed: QueueFeed): void
  /** Whether the application has assigned the queue. Undefined if the group assigns the queues. */
  isAssigned?(queue: MessageQueue): boolean | undefined
  /** Whether the application has paused the queue. Default false. */
  isPaused?(queue: MessageQueue): boolean
  /** Called when another member has taken the queue's lock; its handlers should stop. */
  onLost(feed: QueueFeed, cause: Error): void
}

const FINAL_COMMIT_MS = 3_000

export class Membership {
  readonly shares: GroupShares
  readonly initialOffsets: InitialOffset
  readonly #deps: MembershipDeps
  readonly #subscriptions = new Map<string, SubscriptionData>()
  readonly #commits: OffsetCommits
  readonly #locks: QueueLocks | undefined
  readonly #assigned: AssignedQueues
  readonly #rebalancer: Rebalancer
  readonly #versions: MembershipVersions
  readonly #timers: Timer[] = []
  /** Keeps running during shutdown, so that locks are held until handlers finish. */
  #renewal: Timer | undefined
  /** Pending seeks by queue key. They override the committed offset when the feed starts. */
  readonly #seeks = new Map<string, QueueOffset>()
  readonly #seeksApplied = new Idle(() => !this.#isOpen || this.pendingSeek === undefined)
  #isOpen = false

  constructor(deps: MembershipDeps) {
    this.#deps = deps
    const { core, options, offsets, hooks } = deps
    const { clock, log, group, from, model, requestTimeoutMs: timeoutMs } = options
    this.initialOffsets = new InitialOffset({ core, offsets, group, from, model, timeoutMs })
    this.shares = new GroupShares({
      core,
      group,
      subscriptions: () => this.subscriptions,
      isEnabled: () => model === 'cluster' && hooks.choosesQueues?.() !== true,
      onWanted: (topic) => this.#wanted(topic),
      onChange: () => this.#rebalancer.soon(),
    })
    this.#commits = new OffsetCommits({ clock, store: offsets, log })
    const locked = {
      onLost: (queue: MessageQueue) => this.#lockLost(queue),
      onRegained: (queue: MessageQueue) => this.#offer(queue),
    }
    this.#locks = deps.isLocking ? new QueueLocks({ core, group, timeoutMs, ...locked }) : undefined
    this.#assigned = new AssignedQueues({
      group,
      runtime: { ...core.queueFailures, closing: core.closing },
      commitRevoked: async (feed) =>
        options.commitsAutomatically ? this.#commits.commitRevoked(feed, core.closing) : undefined,
      locks: this.#locks,
      newFeed: (queue) => this.#newFeed(queue),
      onStart: (feed) => this.#applyPendingSeek(feed),
      rebalanceLater: () => this.#rebalancer.later(),
    })
    this.#versions = new MembershipVersions(clock, options.heartbeatIntervalMs)
    this.#rebalancer = new Rebalancer({
      clock,
      log,
      assigned: {
        assign: (topic, assignment) => this.#assign(topic, assignment),
        keepTopics: (isKept) => {
          deps.popped?.keepTopics(isKept)
          return this.#assigned.keepTopics(isKept)
        },
      },
      topics: () => [...this.#subscriptions.keys()],
      shares: this.shares,
      allocate: async (topic, round) => {
        const assignment = await hooks.allocate(topic, round)
        return assignment && withPassedQueues(core, await round.shares(), topic, assignment)
      },
    })
  }

  get subscriptions(): readonly SubscriptionData[] {
    return [...this.#subscriptions.values()]
  }

  /** Feeds of the currently assigned queues. */
  get feeds(): readonly QueueFeed[] {
    return this.#assigned.feeds
  }

  feedOf(queue: MessageQueue): QueueFeed | undefined {
    return this.#assigned.feedOf(queue)
  }

  /** Wall-clock time at which the lock was last acquired or renewed; 0 if the queue is not locked. */
  lastLockMs(queue: MessageQueue): number {
    return this.#locks?.lastLockMs(queue) ?? 0
  }

  /** Adds a subscription or replaces its filter. */
  subscribe(subscription: SubscriptionData): void {
    this.#subscriptions.set(subscription.topic, subscription)
    this.shares.subscriptionsChanged()
    if (this.#isOpen) void this.#subscribed(subscription.topic)
  }

  unsubscribe(topic: string): void {
    if (!this.#subscriptions.delete(topic)) return
    this.shares.subscriptionsChanged()
    if (!this.#isOpen) return
    this.#deps.core.heartbeatAll()
    this.#rebalancer.soon()
  }

  rebalanceSoon(): void {
    this.#rebalancer.soon()
  }

  /** Joins the group and starts pulling. Throws the errors of `checkFilters`. */
  async join(): Promise<void> {
    const { core, options } = this.#deps
    const { clock, rebalanceIntervalMs, commitIntervalMs, commitsAutomatically } = options
    this.#isOpen = true
    core.start()
    core.routes.onChange(oncePerTurn(clock, () => this.#routeChanged()))
    this.#timers.push(clock.every(rebalanceIntervalMs, () => this.#rebalancePeriodically()))
    if (commitsAutomatically) this.#timers.push(clock.every(commitIntervalMs, () => this.#commitUnlessBusy()))
    if (this.#locks !== undefined) this.#renewal = clock.every(LOCK_RENEWAL_MS, () => void this.#locks?.renew())
    // Register first, or the rebalance would not find this consumer in the member list.
    await this.#register()
    await checkFilters(core, options.group, this.subscriptions)
    await Promise.all([...this.#subscriptions.keys()].map((topic) => this.#commitIfNew(topic)))
    this.#rebalancer.open()
  }

  /** Stops pulling and rebalancing. In-flight messages can still be settled. */
  stop(): void {
    this.#isOpen = false
    for (const timer of this.#timers) timer.cancel()
    this.#rebalancer.close()
    this.#assigned.dropAll()
    this.#deps.popped?.dropAll()
    this.#seeksApplied.check()
  }

  /** Commits offsets, releases locks and unregisters. Never rejects; a failed commit is logged. */
  async leave(isHandling: (queue: MessageQueue) => boolean = () => false): Promise<void> {
    const { core, options, counts } = this.#deps
    // Withdraw the open deliveries before unregistering. The broker would otherwise count them as failed.
    const withdrawn = settledWithin(options.clock, FINAL_COMMIT_MS, counts.close())
    if (options.commitsAutomatically) {
      const failure = await Promise.race([
        this.commit(),
        sleep(options.clock, FINAL_COMMIT_MS).then(() => clientErrors.create('CLIENT_TIMEOUT', 'commit timed out')),
      ])
      const error = failure === undefined ? undefined : errorMessage(failure)
      if (error !== undefined) options.log.warn({ error }, 'failed to commit final offsets')
    }
    await Promise.all([withdrawn, this.#deps.offsets.close?.()])
    this.#renewal?.cancel()
    // A handler that has outlasted `closeTimeoutMs` may still be running, so its queue waits for the lease to expire.
    await this.#locks?.releaseAll(isHandling)
    await core.unregisterAll({ consumerGroup: options.group })
  }

  /**
   * Commits the offsets of all queues. Resolves with the error, if any: `CLIENT_QUEUE_LOST` if an offset was withheld
   * because the lock of its queue has expired and cannot be renewed.
   */
  async commit(): Promise<Error | undefined> {
    const expired = this.#assigned.feeds.filter((feed) => feed.isCommitWithheld)
    if (expired.length > 0) await this.#locks?.renew()
    const failure = await this.#commits.commit(() => this.#assigned.feeds)
    const withheld = [...expired, ...this.#assigned.feeds].find((feed) => feed.isCommitWithheld)
    if (failure !== undefined || withheld === undefined) return failure
    const reason = `the offset of ${queueKey(withheld.queue)} was not committed, because its lock has expired`
    return clientErrors.create('CLIENT_QUEUE_LOST', `${reason}; commit again, or expect its messages to be redelivered`)
  }

  /** A commit that the application has asked for. Also throws `CLIENT_OFFSET_RESET` if a reset has overridden it. */
  async commitOrThrow(): Promise<void> {
    const before = this.#assigned.feeds.map((feed) => ({ feed, count: feed.overrides, was: feed.isOverridden }))
    const failure = await this.commit()
    if (failure !== undefined) throw failure
    const overridden = before.flatMap(({ feed, count, was }) => (was || feed.overrides > count ? feed : []))
    for (const feed of overridden) feed.isOverridden = false
    if (overridden[0] === undefined) return
    const reason = `the offset of ${queueKey(overridden[0].queue)} was not committed, because a reset has overridden it`
    throw clientErrors.create('CLIENT_OFFSET_RESET', `${reason}; keep consuming from the group's offset`)
  }

  /** Skips brokers with a commit in progress. During an outage, queued commits would delay those of revoked queues. */
  #commitUnlessBusy(): void {
    const idle = this.#assigned.feeds.filter((feed) => !this.#commits.isBusy(feed))
    void this.#commits.commit(() => idle)
  }

  /** Moves the queue to `queueOffset`, immediately or when it is next assigned. */
  seek(queue: MessageQueue, queueOffset: number): void {
    const feed = this.#assigned.feedOf(queue)
    if (feed === undefined) this.#seeks.set(queueKey(queue), { queue, queueOffset })
    else feed.reset(queueOffset)
  }

  /** A queue that this consumer is about to read, and whose seek cannot be committed until its feed has started. */
  get pendingSeek(): MessageQueue | undefined {
    for (const { queue } of this.#seeks.values()) {
      if (!this.#subscriptions.has(queue.topic)) continue
      if (this.#deps.hooks.isAssigned?.(queue) ?? this.#assigned.mayBeAssigned(queue)) return queue
    }
    return undefined
  }

  /** Resolves when there is no `pendingSeek`, when the consumer stops, or after the request timeout. */
  waitForSeeks(): Promise<void> {
    const { clock, requestTimeoutMs } = this.#deps.options
    return settledWithin(clock, requestTimeoutMs, this.#seeksApplied.wait())
  }

  /** Applies and commits the offsets of a RESET_CONSUMER_CLIENT_OFFSET request. */
  resetOffsets(topic: string, offsets: readonly QueueOffset[]): void {
    for (const { queue, queueOffset } of offsets) {
      if (queue.topic === topic) this.#assigned.feedOf(queue)?.override(queueOffset)
    }
    this.#deps.options.log.info({ topic, queues: offsets.length }, 'offsets were reset by the broker')
    void this.commit()
  }

  /** Rebalances if the membership digest in a heartbeat response has changed. */
  onHeartbeat(address: string, members: string | undefined): void {
    if (this.#versions.onHeartbeat(address, members)) this.#rebalancer.soon()
  }

  /**
   * Handles NOTIFY_CONSUMER_IDS_CHANGED. A notification from an unexpected address implies a new leader, so routes are
   * refreshed first: the old leader may hold pulls without responding.
   */
  onGroupChanged(address: string): void {
    const { routes } = this.#deps.core
    if (routes.isLeader(address)) this.#rebalancer.soon()
    else void this.#refreshRoutes().then(() => this.#rebalancer.soon())
  }

  connectionLost(): void {
    this.#commits.markUnverified(this.feeds)
    if (this.#isOpen) void this.#refreshRoutes()
  }

  /** Never rejects. */
  async #refreshRoutes(): Promise<void> {
    const { routes } = this.#deps.core
    // The async wrapper catches the synchronous `maxTopics` error.
    await Promise.allSettled([...this.#subscriptions.keys()].map(async (topic) => routes.refresh(topic)))
  }

  async #assign(topic: string, assignment: Assignment): Promise<void> {
    const { popped } = this.#deps
    // POP starts at the committed offset, so pulled queues must be committed first.
    await this.#assigned.assign(topic, assignment)
    this.#discardStaleSeeks(topic, assignment)
    this.#seeksApplied.check()
    const subscription = this.#subscriptions.get(topic)
    if (popped === undefined || subscription === undefined || isRetryTopic(topic) || !this.#isOpen) return
    popped.assign(subscription, assignment.popped ?? [])
    this.#syncPopRetryTopics(topic, assignment)
  }

  /** Discards pending seeks on other members' queues; they would be stale if the queue is assigned here later. */
  #discardStaleSeeks(topic: string, { queues, isShared }: Assignment): void {
    const ownQueues = new Set(queues.map(queueKey))
    for (const [key, { queue }] of this.#seeks) {
      if (isShared && queue.topic === topic && !ownQueues.has(key)) this.#seeks.delete(key)
    }
  }

  /** After a switch from POP to pull, also subscribes to the POP retry topics to receive outstanding redeliveries. */
  #syncPopRetryTopics(topic: string, { queues, popped = [] }: Assignment): void {
    const { group, clock } = this.#deps.options
    for (const retry of popRetryTopics(topic, group)) {
      if (popped.length > 0) this.unsubscribe(retry)
      else if (queues.length > 0 && !this.#subscriptions.has(retry)) {
        this.subscribe(subscriptionOf(retry, '*', clock.nowMs()))
      }
    }
  }

  /**
   * Periodic rebalance, since notifications can be lost. Skipped if membership digests are current, except with
   * server-side rebalancing, where mode changes are not announced, and while members pass queues to each other.
   */
  #rebalancePeriodically(): void {
    if (this.#deps.popped !== undefined || this.shares.isMixed) this.#rebalancer.soon()
    else if (!this.#versions.isCurrent(this.#deps.core.routes.brokers().map(leaderOf))) this.#rebalancer.soon()
  }

  /** Fetches all routes, then registers with every broker by sending a heartbeat. */
  async #register(): Promise<void> {
    const { core } = this.#deps
    const topics = [...this.#subscriptions.keys()]
    await Promise.all(topics.map((topic) => this.initialOffsets.recordSubscription(topic)))
    const addresses = new Set(core.routes.brokers().flatMap((group) => [...group.addresses.values()]))
    await Promise.all([...addresses].map((address) => core.heartbeatTo(address)))
  }

  async #commitIfNew(topic: string): Promise<void> {
    if (this.#deps.hooks.choosesQueues?.() !== true) await this.initialOffsets.commitIfNew(topic)
  }

  async #subscribed(topic: string): Promise<void> {
    await this.initialOffsets.recordSubscription(topic)
    this.#deps.core.heartbeatAll()
    await this.#commitIfNew(topic)
    // A feed's filter is fixed, so restart the topic's feeds.
    const filtered = this.feeds.filter((feed) => feed.queue.topic === topic)
    await Promise.all(filtered.map((feed) => this.#assigned.revoke(feed)))
    this.#rebalancer.soon()
  }

  #routeChanged(): void {
    for (const feed of this.feeds) feed.leaderChanged()
    this.#deps.popped?.leaderChanged()
    this.#rebalancer.soon()
  }

  /**
   * Creates a feed at the seek, committed or initial offset. Returns undefined if the topic is no longer subscribed.
   */
  async #newFeed(queue: MessageQueue): Promise<QueueFeed | undefined> {
    const { core, options, offsets, hooks } = this.#deps
    const stored = await offsets.read(queue, core.closing)
    const startOffset =
      this.#seeks.get(queueKey(queue))?.queueOffset ?? stored ?? (await this.initialOffsets.startOf(queue))
    const subscription = this.#subscriptions.get(queue.topic)
    if (subscription === undefined) return undefined
    const feed = new QueueFeed({
      core,
      options,
      at: { queue, startOffset, subscription },
      isOwned: (target) => this.#locks?.isHeld(target) ?? true,
      isPaused: (target) => hooks.isPaused?.(target) ?? false,
      rates: this.#deps.rates.of(queue.topic),
      counts: this.#deps.counts,
      shares: this.shares,
      sendBack: this.#deps.sendBack,
      onMessages: (from) => hooks.onMessages(from),
      onStopped: (from, wantedBy) => this.#pass(from, wantedBy),
    })
    this.#commits.track(feed, stored)
    return feed
  }

  /** A seek stays pending until its feed starts, because another can arrive between the feed's creation and then. */
  #applyPendingSeek(feed: QueueFeed): void {
    const key = queueKey(feed.queue)
    const seek = this.#seeks.get(key)
    this.#seeks.delete(key)
    if (seek !== undefined) feed.reset(seek.queueOffset)
    this.#seeksApplied.check()
  }

  /** Commits up to a message that only another member wants, and gives that member the queue. */
  async #pass(feed: QueueFeed, clientId: string | undefined): Promise<void> {
    if (clientId === undefined) return this.#rebalancer.soon()
    const { messages, queue } = feed
    const failure = await this.#commits.commitToPass(feed)
    const isCommitted = failure === undefined && feed.uncommitted === undefined && !feed.isCommitWithheld
    if (!isCommitted || feed.isDropped || feed.messages !== messages) return
    try {
      await this.#assigned.pass(feed, () => this.shares.pass(queue, clientId))
      this.#rebalancer.soon()
    } catch (error) {
      this.#deps.options.log.debug({ queue, error: errorMessage(error) }, 'failed to pass a queue to another member')
      this.#rebalancer.later()
    }
  }

  /** A member that has just joined may want messages that this one has skipped since its last commit. */
  #wanted(topic: string): void {
    for (const feed of this.feeds) if (feed.queue.topic === topic) feed.doubtSkipped()
  }

  #offer(queue: MessageQueue): void {
    const feed = this.feedOf(queue)
    if (feed !== undefined) this.#deps.hooks.onMessages(feed)
  }

  #lockLost(queue: MessageQueue): void {
    this.#deps.options.log.info({ queue }, 'lost a queue lock to another member')
    const feed = this.#assigned.forget(queue)
    const cause = clientErrors.create('CLIENT_QUEUE_LOST', `${queueKey(queue)} was reassigned to another member`)
    if (feed !== undefined) this.#deps.hooks.onLost(feed, cause)
    this.#rebalancer.later()
  }
}

/** Lifetime of a digest, in heartbeat intervals; tolerates one late response. */
const DIGEST_TTL_INTERVALS = 1.5

/**
 * Tracks the membership digests in heartbeat responses. While they are unchanged, consumers skip the periodic
 * GET_CONSUMER_LIST_BY_GROUP, which would be a third of all requests with thousands of idle consumers. Stock
 * brokers send no digest.
 */
export class MembershipVersions {
  readonly #clock: Clock
  readonly #ttlMs: number
  /** Leader address → its latest digest. */
  readonly #digests = new Map<string, { readonly digest: string; readonly atMs: number }>()

  constructor(clock: Clock, heartbeatIntervalMs: number) {
    this.#clock = clock
    this.#ttlMs = heartbeatIntervalMs * DIGEST_TTL_INTERVALS
  }

  /**
   * Records a digest and returns whether membership may have changed. `digest` is undefined if the broker sent no
   * digest.
   */
  onHeartbeat(address: string, digest: string | undefined): boolean {
    const before = this.#digests.get(address)?.digest
    this.#digests.delete(address)
    if (digest === undefined) return false
    this.#digests.set(address, { digest, atMs: this.#clock.monotonicMs() })
    return digest !== before
  }

  /** Whether every leader has sent a digest recently. An undefined element stands for an unknown leader. */
  isCurrent(leaders: readonly (string | undefined)[]): boolean {
    const oldestMs = this.#clock.monotonicMs() - this.#ttlMs
    for (const [address, { atMs }] of this.#digests) if (atMs < oldestMs) this.#digests.delete(address)
    return leaders.length > 0 && leaders.every((leader) => leader !== undefined && this.#digests.has(leader))
  }
}
