/**
 * A consumer's place in its group: what it subscribes to, the queues that fall to it, where it is in them. Push and pull
 * consumers stand on it; what becomes of the messages is theirs.
 */
import { oncePerTurn, sleep } from '../../lib/clock.ts'
import type { Timer } from '../../lib/clock.ts'
import { errorMessage } from '../../lib/errors.ts'
import { popRetryTopics } from '../../message/pop-retries.ts'
import { isRetryTopic } from '../../message/topic-name.ts'
import type { ClientCore } from '../core/client-core.ts'
import { clientErrors } from '../core/errors.ts'
import { checkFilters } from '../core/filter-check.ts'
import { queueKey } from '../core/message-queue.ts'
import { leaderOf } from '../core/topic-route.ts'
import type { MessageQueue } from '../core/message-queue.ts'
import { subscriptionOf } from '../core/subscription.ts'
import type { SubscriptionData } from '../core/subscription.ts'
import type { ConsumerRates } from '../core/topic-rates.ts'
import type { PoppedFeeds } from '../pop/popped-feeds.ts'
import type { Assignment, Listed } from './assignment.ts'
import { InitialOffset } from './initial-offset.ts'
import type { ResolvedGroupOptions } from './group-options.ts'
import { HeldQueues } from './held-queues.ts'
import { MembershipVersions } from './membership-versions.ts'
import { OffsetCommits } from './offset-commits.ts'
import type { OffsetStore, QueueOffset } from './offset-store.ts'
import { QueueFeed } from './queue-feed.ts'
import { LOCK_RENEWAL_MS, QueueLocks } from './queue-locks.ts'
import { Rebalancer } from './rebalancer.ts'

export interface MembershipDeps {
  readonly core: ClientCore
  readonly options: ResolvedGroupOptions
  readonly offsets: OffsetStore
  /** Whether a queue is held with its lock. */
  readonly isLocking: boolean
  /** The queues that brokers have it pop; undefined: it asks none of them who has which queue. */
  readonly popped?: PoppedFeeds | undefined
  readonly use: MembershipUse
  readonly rates: ConsumerRates
}

export interface MembershipUse {
  /** The queues of a topic that are this consumer's; undefined when that cannot be told now and all stays as it is. */
  share(topic: string, listed: Listed): Promise<Assignment | undefined>
  /** The feed has messages, or may be taken from again. */
  onMessages(feed: QueueFeed): void
  /** Nothing of the queue is wanted now. Default: never. */
  isPaused?(queue: MessageQueue): boolean
  /** Another member has the queue: whoever handles its messages should stop. */
  onLost(feed: QueueFeed, why: Error): void
}

const FINAL_COMMIT_MS = 3_000

export class Membership {
  readonly #deps: MembershipDeps
  readonly #subscriptions = new Map<string, SubscriptionData>()
  readonly #beginnings: InitialOffset
  readonly #commits: OffsetCommits
  readonly #locks: QueueLocks | undefined
  readonly #held: HeldQueues
  readonly #rebalancer: Rebalancer
  readonly #news: MembershipVersions
  readonly #timers: Timer[] = []
  /** Goes on while handlers finish: their queues are this member's until then. */
  #renewal: Timer | undefined
  /** Queue → where it begins, whatever the group's offset is. */
  readonly #starts = new Map<string, QueueOffset>()
  #isOpen = false

  constructor(deps: MembershipDeps) {
    this.#deps = deps
    const { core, options, offsets, use } = deps
    const { clock, log, group, from, requestTimeoutMs: timeoutMs } = options
    this.#beginnings = new InitialOffset({ core, group, from, timeoutMs })
    this.#commits = new OffsetCommits({ clock, store: offsets, log })
    const locked = {
      onLost: (queue: MessageQueue) => this.#lockLost(queue),
      onRegained: (queue: MessageQueue) => this.#offer(queue),
    }
    this.#locks = deps.isLocking ? new QueueLocks({ core, group, timeoutMs, ...locked }) : undefined
    this.#held = new HeldQueues({
      group,
      world: { ...core.queueTroubles, closing: core.closing },
      handOver: async (feed) => (options.storesOffsets ? this.#commits.handOver(feed, core.closing) : undefined),
      locks: this.#locks,
      newFeed: (queue) => this.#newFeed(queue),
      again: () => this.#rebalancer.later(),
    })
    this.#news = new MembershipVersions(clock, options.heartbeatIntervalMs)
    this.#rebalancer = new Rebalancer({
      clock,
      log,
      held: {
        assign: (topic, assignment) => this.#assign(topic, assignment),
        keepTopics: (isKept) => {
          deps.popped?.keepTopics(isKept)
          return this.#held.keepTopics(isKept)
        },
      },
      topics: () => [...this.#subscriptions.keys()],
      share: (topic, listed) => use.share(topic, listed),
    })
  }

  get subscriptions(): readonly SubscriptionData[] {
    return [...this.#subscriptions.values()]
  }

  /** The queues held now. */
  get feeds(): readonly QueueFeed[] {
    return this.#held.feeds
  }

  feedOf(queue: MessageQueue): QueueFeed | undefined {
    return this.#held.feedOf(queue)
  }

  /** When the queue's lock was taken or renewed, by the wall clock; 0: it has none. */
  lastLockMs(queue: MessageQueue): number {
    return this.#locks?.lastLockMs(queue) ?? 0
  }

  /** Adds the topic, or changes its filter. */
  subscribe(subscription: SubscriptionData): void {
    this.#subscriptions.set(subscription.topic, subscription)
    if (this.#isOpen) void this.#subscribed(subscription.topic)
  }

  unsubscribe(topic: string): void {
    if (!this.#subscriptions.delete(topic) || !this.#isOpen) return
    this.#deps.core.heartbeatAll()
    this.#rebalancer.soon()
  }

  /** Shares the queues out anew. */
  rebalanceSoon(): void {
    this.#rebalancer.soon()
  }

  /** Joins the group and begins to pull. Errors: those of `checkFilters`. */
  async join(): Promise<void> {
    const { core, options } = this.#deps
    const { clock, rebalanceIntervalMs, commitIntervalMs, storesOffsets } = options
    this.#isOpen = true
    core.start()
    core.routes.onChange(oncePerTurn(clock, () => this.#routeChanged()))
    this.#timers.push(clock.every(rebalanceIntervalMs, () => this.#lookWhoIsThere()))
    if (storesOffsets) this.#timers.push(clock.every(commitIntervalMs, () => this.#commitUnlessBusy()))
    if (this.#locks !== undefined) this.#renewal = clock.every(LOCK_RENEWAL_MS, () => void this.#locks?.renew())
    // Before that it would find itself in no list.
    await this.#sayHello()
    await checkFilters(core, options.group, this.subscriptions)
    this.#rebalancer.open()
  }

  /** No more pulls and no new queues. What is in hand may still be settled. */
  stop(): void {
    this.#isOpen = false
    for (const timer of this.#timers) timer.cancel()
    this.#rebalancer.close()
    this.#held.dropAll()
    this.#deps.popped?.dropAll()
  }

  /** Stores how far all was consumed, and says goodbye. Never rejects: what cannot be stored is logged. */
  async leave(): Promise<void> {
    const { core, options } = this.#deps
    if (options.storesOffsets) {
      const failure = await Promise.race([
        this.commit(),
        sleep(options.clock, FINAL_COMMIT_MS).then(() => clientErrors.create('CLIENT_TIMEOUT', 'no answer')),
      ])
      const error = failure === undefined ? undefined : errorMessage(failure)
      if (error !== undefined) options.log.warn({ error }, 'the last offsets could not be committed')
    }
    this.#renewal?.cancel()
    await this.#locks?.freeAll()
    await core.unregisterAll({ consumerGroup: options.group })
  }

  /** Stores how far the queues are consumed. Resolves with the failure, if there was one. */
  commit(): Promise<Error | undefined> {
    return this.#commits.commit(() => this.#held.feeds)
  }

  /** While a broker is away each commit takes its time: if they piled up, queues that are given up would wait behind them. */
  #commitUnlessBusy(): void {
    const idle = this.#held.feeds.filter((feed) => !this.#commits.isBusy(feed))
    void this.#commits.commit(() => idle)
  }

  /** The queue goes on at `queueOffset`, or begins there when it is held. */
  seek(queue: MessageQueue, queueOffset: number): void {
    const feed = this.#held.feedOf(queue)
    if (feed === undefined) this.#starts.set(queueKey(queue), { queue, queueOffset })
    else feed.reset(queueOffset)
  }

  /** As brokers ask (220): sets what is held of the topic, and stores it. */
  resetOffsets(topic: string, offsets: readonly QueueOffset[]): void {
    for (const { queue, queueOffset } of offsets) {
      if (queue.topic === topic) this.#held.feedOf(queue)?.reset(queueOffset)
    }
    this.#deps.options.log.info({ topic, queues: offsets.length }, 'offsets were reset by the broker')
    void this.commit()
  }

  /** A broker answered a heartbeat, and maybe said who is in the group. */
  heard(address: string, members: string | undefined): void {
    if (this.#news.heard(address, members)) this.#rebalancer.soon()
  }

  /**
   * The leader at `address` says that the group changed (40). From one that is not known to lead it says as well that it does
   * now: the last one may hold pulls in silence.
   */
  noticed(address: string): void {
    const { routes } = this.#deps.core
    if (routes.isLeader(address)) this.#rebalancer.soon()
    else void this.#refreshRoutes().then(() => this.#rebalancer.soon())
  }

  connectionLost(): void {
    this.#commits.doubt(this.feeds)
    if (this.#isOpen) void this.#refreshRoutes()
  }

  /** Never rejects. */
  async #refreshRoutes(): Promise<void> {
    const { routes } = this.#deps.core
    // Of a topic too many (`maxTopics`) it throws at once.
    await Promise.allSettled([...this.#subscriptions.keys()].map(async (topic) => routes.refresh(topic)))
  }

  async #assign(topic: string, assignment: Assignment): Promise<void> {
    const { popped } = this.#deps
    // Pops begin where the group's offset is: how far a queue was pulled is stored before.
    await this.#held.assign(topic, assignment)
    this.#forgetStarts(topic, assignment)
    const subscription = this.#subscriptions.get(topic)
    if (popped === undefined || subscription === undefined || isRetryTopic(topic) || !this.#isOpen) return
    popped.assign(subscription, assignment.popped ?? [])
    this.#readAgain(topic, assignment)
  }

  /** A place that was sought in another member's queue is none to go back to when the queue comes, maybe days later. */
  #forgetStarts(topic: string, { queues, isShared }: Assignment): void {
    const own = new Set(queues.map(queueKey))
    for (const [key, { queue }] of this.#starts) {
      if (isShared && queue.topic === topic && !own.has(key)) this.#starts.delete(key)
    }
  }

  /** A topic that is pulled may have been popped: what comes again of that time is pulled, too. */
  #readAgain(topic: string, { queues, popped = [] }: Assignment): void {
    const { group, clock } = this.#deps.options
    for (const again of popRetryTopics(topic, group)) {
      if (popped.length > 0) this.unsubscribe(again)
      else if (queues.length > 0 && !this.#subscriptions.has(again)) {
        this.subscribe(subscriptionOf(again, '*', clock.nowMs()))
      }
    }
  }

  /**
   * Notices (40) may be lost: queues are shared out anew at intervals, unless it is sure that nobody came or went. Of a
   * change of mode nobody is told.
   */
  #lookWhoIsThere(): void {
    if (this.#deps.popped !== undefined) this.#rebalancer.soon()
    else if (!this.#news.isTold(this.#deps.core.routes.brokers().map(leaderOf))) this.#rebalancer.soon()
  }

  /** Routes of all topics, then a heartbeat to all brokers, so that they list this member. */
  async #sayHello(): Promise<void> {
    const { core } = this.#deps
    const topics = [...this.#subscriptions.keys()]
    await Promise.all(topics.map((topic) => this.#beginnings.meet(topic)))
    const addresses = new Set(core.routes.brokers().flatMap((group) => [...group.addresses.values()]))
    await Promise.all([...addresses].map((address) => core.heartbeatTo(address)))
  }

  async #subscribed(topic: string): Promise<void> {
    await this.#beginnings.meet(topic)
    this.#deps.core.heartbeatAll()
    // A feed pulls with the filter it was made with.
    const filtered = this.feeds.filter((feed) => feed.queue.topic === topic)
    await Promise.all(filtered.map((feed) => this.#held.giveUp(feed)))
    this.#rebalancer.soon()
  }

  #routeChanged(): void {
    for (const feed of this.feeds) feed.leaderChanged()
    this.#deps.popped?.leaderChanged()
    this.#rebalancer.soon()
  }

  /** Where the group is in the queue, or where it begins. Undefined: the topic is not subscribed to any more. */
  async #newFeed(queue: MessageQueue): Promise<QueueFeed | undefined> {
    const { core, options, offsets, use } = this.#deps
    const stored = await offsets.read(queue, core.closing)
    const key = queueKey(queue)
    const begun = this.#starts.get(key)?.queueOffset ?? stored ?? (await this.#begin(queue))
    const startOffset = this.#starts.get(key)?.queueOffset ?? begun
    this.#starts.delete(key)
    const subscription = this.#subscriptions.get(queue.topic)
    if (subscription === undefined) return undefined
    const feed = new QueueFeed({
      core,
      options,
      at: { queue, startOffset, subscription },
      isOpen: (of) => this.#locks?.isHeld(of) ?? true,
      isPaused: (of) => use.isPaused?.(of) ?? false,
      rates: this.#deps.rates.of(queue.topic),
      onMessages: (from) => use.onMessages(from),
    })
    this.#commits.begun(feed, stored)
    return feed
  }

  /**
   * Where the group begins in the queue. The end is another one a moment later: it is stored at once, or whoever came after a
   * member that died before its first commit would pass over what that one had in hand. Nothing counts as consumed by it.
   */
  async #begin(queue: MessageQueue): Promise<number> {
    const { core, options, offsets } = this.#deps
    const queueOffset = await this.#beginnings.of(queue)
    if (options.from === 'last') {
      await offsets.commit([{ queue, queueOffset }], core.closing).catch((error: unknown) => {
        options.log.debug({ queue, error: errorMessage(error) }, 'the beginning of a queue is not stored yet')
      })
    }
    return queueOffset
  }

  #offer(queue: MessageQueue): void {
    const feed = this.feedOf(queue)
    if (feed !== undefined) this.#deps.use.onMessages(feed)
  }

  #lockLost(queue: MessageQueue): void {
    this.#deps.options.log.info({ queue }, 'the lock of a queue went to another member')
    const feed = this.#held.forget(queue)
    const why = clientErrors.create('CLIENT_QUEUE_LOST', `${queueKey(queue)} went to another member`)
    if (feed !== undefined) this.#deps.use.onLost(feed, why)
    this.#rebalancer.later()
  }
}
