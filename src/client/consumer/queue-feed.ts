/** The pull loop and message buffer of one assigned queue. Pulling pauses while the buffer is full. */
import { holdsRetries } from '../../filter/subscribed-messages.ts'
import { sleep } from '../../lib/clock.ts'
import { errorCode } from '../../lib/errors.ts'
import { pull, type PullRequest, type PullResponse } from '../core/broker-client.ts'
import type { ClientCore } from '../core/client-core.ts'
import { clientErrors } from '../core/errors.ts'
import { FailureReporter } from '../core/failure-reporter.ts'
import type { Delivery, Feed, SendBack } from '../core/feed.ts'
import type { GroupShares } from '../core/group-shares.ts'
import { Idle } from '../core/idle.ts'
import type { MessageQueue } from '../core/message-queue.ts'
import { pulledMessages, type ReceivedMessage } from '../core/received-message.ts'
import { matchesTag, type SubscriptionData } from '../core/subscription.ts'
import type { TopicRates } from '../core/topic-rates.ts'
import type { ResolvedGroupOptions } from './group-options.ts'
import { ProcessQueue, type Taken } from './process-queue.ts'
import { PullSize } from './pull-size.ts'

/** What a feed reports to `DeliveryCounts`. */
export interface FeedCounts {
  start(feed: QueueFeed, first: ReceivedMessage): Promise<{ failures: number; restarts: number } | undefined>
  endStart(feed: QueueFeed, queueOffset?: number): void
  end(message: ReceivedMessage): void
  settled(message: ReceivedMessage): void
}

export interface QueueFeedDeps {
  readonly core: ClientCore
  readonly options: ResolvedGroupOptions
  readonly at: {
    readonly queue: MessageQueue
    readonly startOffset: number
    readonly subscription: SubscriptionData
  }
  /** False in ordered mode if the queue's lock has expired or was lost. */
  isOwned(queue: MessageQueue): boolean
  /** Whether the application has paused the queue. */
  isPaused(queue: MessageQueue): boolean
  readonly rates: TopicRates
  readonly counts?: FeedCounts
  readonly shares: Pick<GroupShares, 'readerOf' | 'wants'>
  readonly sendBack: SendBack
  /** Called when messages are available. */
  onMessages(feed: QueueFeed): void
  /**
   * Called when the next message is for another member. If `wantedBy` names it, every earlier message is consumed.
   * Never rejects.
   */
  onStopped(feed: QueueFeed, wantedBy: string | undefined): Promise<void>
}

/** Added to the long-polling timeout to give the request timeout. */
const PULL_GRACE_MS = 3_000
const REJECTED_PAUSE_MS = 1_000
const ROUTE_PAUSE_MS = 50
/**
 * For how long every delivery is counted after a crash. It is multiplied by the number of consumers that have died
 * without getting past the first message.
 */
const COUNTING_MS = 30_000

export class QueueFeed implements Feed {
  readonly queue: MessageQueue
  readonly #deps: QueueFeedDeps
  readonly #pullSize: PullSize
  #messages: ProcessQueue<ReceivedMessage>
  /** The last offset known to be committed. */
  #committed: number | undefined = undefined
  /**
   * The feed is responsible for the queue offsets from `start`. The last that it delivers and skips end at the others.
   */
  #read: { readonly start: number; deliveredTo: number; skippedTo: number }
  /** The end of the skipped messages that must be checked before the next commit. */
  #doubtedTo = 0
  #isDropped = false
  /** Aborts the current pull. */
  #pulling = new AbortController()
  #wakePull: (() => void) | undefined
  /**
   * Set when the broker has more messages, to defer dispatch until the next pull is sent. The broker then reads while
   * handlers run, instead of each side waiting for the other.
   */
  #isOfferDeferred = false
  #address = ''
  /** The address that the pull was last redirected to. */
  #movedTo: string | undefined = undefined
  /** Slot → number of times its message was released. */
  readonly #releaseCounts = new Map<number, number>()
  #hasPulledMessages = false
  /** After a crash, the deliveries before this queueOffset are counted until this monotonic time. */
  #counting: { readonly endOffset: number; readonly untilMs: number } | undefined = undefined
  /** The queueOffset of a message that is known to have failed. */
  #failedOffset: number | undefined = undefined
  readonly #idle = new Idle(() => this.#inFlight === 0)
  #inFlight = 0
  readonly rates: TopicRates
  lastPullMs: number
  /** The broker's store time of the last message that was pulled. */
  lastStoredMs: number | undefined = undefined
  lastConsumeMs: number
  /** How often an offset reset has overridden a commit, or progress that was not committed yet. */
  overrides = 0
  /** Whether the application's position dates from before such a reset, and the application has not been told yet. */
  isOverridden = false
  isReady = false
  workers = 0
  readonly #failures: FailureReporter

  constructor(deps: QueueFeedDeps) {
    const { options, at } = deps
    this.#deps = deps
    this.queue = at.queue
    this.#pullSize = new PullSize(options)
    this.#messages = this.#newMessages(at.startOffset)
    this.#read = { start: at.startOffset, deliveredTo: 0, skippedTo: 0 }
    this.rates = deps.rates
    this.#failures = new FailureReporter(deps.core.queueFailures, `failed to pull from ${at.queue.brokerName}`)
    this.lastPullMs = options.clock.monotonicMs()
    this.lastConsumeMs = this.lastPullMs
  }

  get messages(): ProcessQueue<ReceivedMessage> {
    return this.#messages
  }

  get isDropped(): boolean {
    return this.#isDropped
  }

  /** Includes messages taken before a reset. */
  get inFlight(): number {
    return this.#inFlight
  }

  get canTake(): boolean {
    return this.#messages.waiting > 0 && this.mayDeliver
  }

  get mayDeliver(): boolean {
    return !this.#isDropped && this.#deps.isOwned(this.queue) && !this.#deps.isPaused(this.queue)
  }

  get nextDeliveries(): number | undefined {
    const next = this.#messages.peek()
    return next && deliveriesOf(next.message, this.#releaseCounts.get(next.slot) ?? 0)
  }

  /** Whether the next delivery must pass `DeliveryCounts.admit`. */
  get isNextCounted(): boolean {
    if (this.#counting === undefined && this.#failedOffset === undefined) return false
    const { nextOffset } = this.#messages
    if (nextOffset === this.#failedOffset) return true
    const { endOffset = 0, untilMs = 0 } = this.#counting ?? {}
    return nextOffset < endOffset && this.#deps.options.clock.monotonicMs() < untilMs
  }

  /** The offset to commit; undefined if it is already committed or the queue's lock is not held. */
  get uncommitted(): number | undefined {
    if (!this.#deps.isOwned(this.queue)) return undefined
    const { commitOffset } = this.#messages
    return commitOffset === this.#committed ? undefined : commitOffset
  }

  /** Whether there is an offset to commit, but the queue's lock is not held. */
  get isCommitWithheld(): boolean {
    return !this.#deps.isOwned(this.queue) && this.#messages.commitOffset !== this.#committed
  }

  markCommitted(queueOffset: number): void {
    this.#committed = queueOffset
    this.#deps.counts?.endStart(this, queueOffset)
    if (this.#messages.size === 0) this.#wakePull?.()
  }

  /** Makes the next commit check whether another member wants any of the uncommitted messages that were skipped. */
  doubtSkipped(): void {
    this.#doubtedTo = this.#read.skippedTo
    // The pull in progress does not name that member's filter, so it would not wait if the member were restarted.
    this.#restartPull()
  }

  /** Moves back to the first such message. Undefined if there is no doubt. Rejects with the errors of a pull. */
  checkSkipped(signal: AbortSignal): Promise<void> | undefined {
    const from = this.#committed ?? this.#read.start
    return from < this.#doubtedTo ? this.#readAgain(from, signal) : undefined
  }

  /** Counts the further deliveries of a message that has failed. */
  countAt(queueOffset: number): void {
    this.#failedOffset = queueOffset
  }

  stopCounting(): void {
    this.#counting = undefined
    this.#failedOffset = undefined
  }

  /** Pulls until dropped. Never rejects. */
  async run(): Promise<void> {
    while (!this.#isDropped) {
      try {
        const next =
          this.#messages.hasCapacity && !this.#deps.isPaused(this.queue) ? this.#pullOnce() : this.#waitForWake()
        // Requests are written at the end of the turn; this callback runs after them.
        if (this.#isOfferDeferred) this.#deps.options.clock.endOfTurn(this.#offer)
        this.#isOfferDeferred = false
        await next
      } catch (error) {
        if (this.#isDropped) return
        await this.#recover(error)
      }
    }
  }

  /** Stops pulling and delivering. In-flight messages can still be settled. */
  drop(): void {
    this.#isDropped = true
    this.#deps.counts?.endStart(this)
    this.#pulling.abort()
    this.#wakePull?.()
  }

  /** Discards the buffer and restarts at `queueOffset`. In-flight messages no longer affect the offset. */
  reset(queueOffset: number): void {
    this.#messages = this.#newMessages(queueOffset)
    this.#read = { start: queueOffset, deliveredTo: queueOffset, skippedTo: 0 }
    this.#doubtedTo = 0
    this.#releaseCounts.clear()
    this.stopCounting()
    this.#deps.counts?.endStart(this)
    this.#committed = undefined
    this.isOverridden = false
    this.#restartPull()
  }

  /** Like `reset`, for a move that the application has not asked for. */
  override(queueOffset: number): void {
    const hasProgress = this.isOverridden || this.#messages.nextOffset !== (this.#committed ?? queueOffset)
    this.reset(queueOffset)
    this.isOverridden = hasProgress
    if (hasProgress) this.overrides += 1
  }

  /** Resumes pulling after a pause. */
  wake(): void {
    this.#wakePull?.()
  }

  /** Resolves when no message is in flight. */
  whenIdle(): Promise<void> {
    return this.#idle.wait()
  }

  /**
   * Restarts the pull if its broker is no longer the leader. May be called once per topic for a single leader change.
   */
  leaderChanged(): void {
    const reader = this.#deps.core.routes.reader(this.#deps.core.routes.groupOf(this.queue))
    if (reader === this.#address || reader === this.#movedTo) return
    this.#movedTo = reader
    this.#restartPull()
  }

  take(): QueueDelivery | undefined {
    const isCounted = this.isNextCounted
    const taken = this.#messages.take()
    if (taken === undefined) return undefined
    this.#inFlight += 1
    this.isOverridden = false
    return new QueueDelivery(this, taken, this.#releaseCounts.get(taken.slot) ?? 0, isCounted)
  }

  handled(delivery: QueueDelivery, isCommitted: boolean): void {
    const { retainsHandled, log } = this.#deps.options
    if (!retainsHandled) return this.settle(delivery)
    const { source, slot, message } = delivery
    this.#deps.counts?.settled(message)
    source.retain(slot)
    this.#inFlight -= 1
    if (isCommitted) this.settleRetained()
    this.#idle.check()
    if (source === this.#messages && source.isFullOfRetained) {
      log.warn(
        { queue: this.queue },
        'buffer is full of uncommitted messages; pulling is paused until commit() is called',
      )
    }
  }

  /** Marks all handled messages as consumed. */
  settleRetained(): void {
    this.#messages.settleRetained()
    if (this.#messages.hasCapacity) this.#wakePull?.()
  }

  rollBack({ source, slot, message }: QueueDelivery): void {
    this.#deps.counts?.end(message)
    source.retain(slot)
    source.releaseRetained()
    this.#inFlight -= 1
    this.#idle.check()
    this.#offer()
  }

  settle({ source, slot, message }: QueueDelivery): void {
    this.#deps.counts?.settled(message)
    source.settle(slot)
    this.#inFlight -= 1
    if (source === this.#messages && this.#releaseCounts.size > 0) this.#releaseCounts.delete(slot)
    this.#idle.check()
    if (source === this.#messages && this.#wakePull !== undefined && source.hasCapacity) this.#wakePull()
  }

  release(delivery: QueueDelivery): void {
    const { source, slot, failures } = delivery
    if (source === this.#messages) this.#releaseCounts.set(slot, failures + 1)
    this.putBack(delivery)
  }

  putBack({ source, slot, message }: QueueDelivery): void {
    this.#deps.counts?.end(message)
    source.release(slot)
    this.#inFlight -= 1
    if (source.hasCapacity) this.#wakePull?.()
    this.#idle.check()
    this.#offer()
  }

  async #pullOnce(): Promise<void> {
    const { core, options } = this.#deps
    const brokerName = core.routes.groupOf(this.queue)
    const address = core.routes.reader(brokerName)
    if (address === undefined) throw clientErrors.create('CLIENT_NO_LEADER', `${brokerName} has no leader`)
    this.#address = address
    const source = this.#messages
    const { suspendTimeoutMs } = options
    const request = this.#requestAt(source.pulledTo, suspendTimeoutMs)
    this.lastPullMs = options.clock.monotonicMs()
    const timeoutMs = suspendTimeoutMs + PULL_GRACE_MS
    const response = await pull(core.invoke, address, request, { timeoutMs, signal: this.#pulling.signal })
    if (this.#isDropped || source !== this.#messages) return
    this.#failures.reset()
    await this.#onPullResponse(response)
    if (response.isStopped) await this.#stopped(source, response.wantedBy)
  }

  #requestAt(queueOffset: number, suspendTimeoutMs: number): PullRequest {
    const { core, options, at, shares } = this.#deps
    const { queue } = this
    return {
      group: options.group,
      queue,
      queueOffset,
      maxMessages: this.#pullSize.messages,
      maxBytes: this.#pullSize.bytes,
      suspendTimeoutMs,
      subscription: at.subscription,
      member: shares.readerOf(queue.topic, core.routes.groupOf(queue)),
    }
  }

  /** The next message is for another member, which can start only at the group's offset. */
  async #stopped(messages: ProcessQueue<ReceivedMessage>, wantedBy: string | undefined): Promise<void> {
    const { options } = this.#deps
    const isCurrent = (): boolean => !this.#isDropped && messages === this.#messages
    const isConsumed = (): boolean =>
      messages.size === 0 && (options.commitsAutomatically || (this.#committed ?? 0) >= this.#read.deliveredTo)
    if (this.#isOfferDeferred) this.#offer()
    this.#isOfferDeferred = false
    if (wantedBy !== undefined) while (isCurrent() && !isConsumed()) await this.#waitForWake()
    if (isCurrent()) await this.#deps.onStopped(this, wantedBy)
    if (isCurrent()) await this.#pause(REJECTED_PAUSE_MS)
  }

  async #readAgain(from: number, signal: AbortSignal): Promise<void> {
    const { core, options } = this.#deps
    const messages = this.#messages
    const limits = { timeoutMs: options.requestTimeoutMs, signal, isRead: true }
    for (let at = from; at < this.#doubtedTo;) {
      const request = this.#requestAt(at, 0)
      const read = await core.callLeader(this.queue, (address, one) => pull(core.invoke, address, request, one), limits)
      if (messages !== this.#messages) return
      if (read.status === 'offsetMoved' && at >= read.minOffset) return this.override(read.nextOffset)
      if (read.isStopped && read.nextOffset < this.#doubtedTo) {
        return this.reset(Math.min(read.nextOffset, messages.commitOffset))
      }
      if (read.nextOffset <= at) break
      at = read.nextOffset
    }
    this.#doubtedTo = 0
  }

  /**
   * A retry that no live member has subscribed to counts as a failure, so it returns later or ends as a dead letter.
   */
  async #withoutUnwanted(retries: readonly ReceivedMessage[]): Promise<ReceivedMessage[]> {
    const { shares, sendBack } = this.#deps
    const unwanted = new Set(retries.filter((message) => !shares.wants(this.queue.topic, message)))
    await Promise.all(Array.from(unwanted, (message) => sendBack(message, 0)))
    return retries.filter((message) => !unwanted.has(message))
  }

  async #onPullResponse(response: PullResponse): Promise<void> {
    const { options, at } = this.#deps
    const { subscription } = at
    const messages = this.#messages
    if (response.status === 'offsetMoved') return this.#move(response)
    // Never move backwards: a lower next offset means that the broker is lagging.
    const nextOffset = Math.max(response.nextOffset, messages.pulledTo)
    if (response.status !== 'found') {
      const hasAdvanced = nextOffset > messages.pulledTo
      if (hasAdvanced) this.#read.skippedTo = nextOffset
      messages.append([], nextOffset)
      // RocketMQ slaves do not long-poll, so back off to avoid a busy loop while the master is down.
      if (response.status === 'noneMatched' && !hasAdvanced && !response.isStopped) await this.#pause(REJECTED_PAUSE_MS)
      return
    }
    const from = { brokerName: this.queue.brokerName, namespace: options.namespace }
    const all = pulledMessages(response.body, from, options.checkCrc)
    let matching = all.filter(
      (message) =>
        message.queueOffset >= messages.pulledTo &&
        (subscription.tagsSet.length === 0 || matchesTag(subscription, message.tag)),
    )
    if (matching.length < nextOffset - messages.pulledTo) this.#read.skippedTo = nextOffset
    if (holdsRetries(this.queue.topic, options.group)) {
      matching = await this.#withoutUnwanted(matching)
      if (this.#isDropped || messages !== this.#messages) return
    }
    const [first] = matching
    if (first !== undefined && !this.#hasPulledMessages) {
      this.#hasPulledMessages = true
      const { failures = 0, restarts = 0 } = (await this.#deps.counts?.start(this, first)) ?? {}
      if (this.#isDropped || messages !== this.#messages) return
      if (failures > 0) this.countAt(first.queueOffset)
      // Count deliveries only up to the present end of the queue. A message that was stored after the crash cannot have
      // caused it.
      const untilMs = options.clock.monotonicMs() + restarts * COUNTING_MS
      if (restarts > 0) this.#counting = { endOffset: response.maxOffset, untilMs }
    }
    this.#pullSize.adapt({ lag: response.maxOffset - nextOffset, waiting: messages.waiting })
    const last = all.at(-1)
    this.lastStoredMs = last?.storeTimestampMs ?? this.lastStoredMs
    messages.append(matching, Math.max(nextOffset, last === undefined ? 0 : last.queueOffset + 1))
    this.rates.pulled(matching.length, { startMs: this.lastPullMs, nowMs: options.clock.monotonicMs() })
    if (matching.length === 0) return
    this.#read.deliveredTo = (matching.at(-1)?.queueOffset ?? 0) + 1
    if (messages.pulledTo < response.maxOffset) this.#isOfferDeferred = true
    else this.#offer()
  }

  readonly #offer = (): void => {
    if (!this.#isDropped) this.#deps.onMessages(this)
  }

  /**
   * Handles PULL_OFFSET_MOVED: the offset is out of range or was reset. Continues at the offset that the broker
   * returns.
   */
  async #move(response: PullResponse): Promise<void> {
    const messages = this.#messages
    const { log } = this.#deps.options
    const moved = { queue: this.queue, from: messages.pulledTo, to: response.nextOffset }
    if (messages.pulledTo >= response.minOffset && messages.pulledTo <= response.maxOffset) {
      log.info(moved, 'the offset was reset, or the broker has lost messages')
      // If the broker has lost the group's offset too, it cannot know which earlier messages are still unsettled.
      const isRewound = response.nextOffset < messages.pulledTo
      return this.override(isRewound ? Math.min(response.nextOffset, messages.commitOffset) : response.nextOffset)
    }
    log.info(moved, 'offset is out of range; continuing at the offset returned by the broker')
    if (response.nextOffset >= messages.pulledTo) return messages.append([], response.nextOffset)
    // Drain the buffer before moving backwards, but do not wait for messages that have failed. An ordered consumer
    // retries those locally, so they may never leave the buffer.
    while (messages.size > this.#releaseCounts.size && !this.#isDropped && messages === this.#messages) {
      await this.#waitForWake()
    }
    if (!this.#isDropped && messages === this.#messages) this.override(response.nextOffset)
  }

  async #recover(error: unknown): Promise<void> {
    const { core } = this.#deps
    const code = errorCode(error)
    if (code === 'RMQ_ASSERTION') throw error
    if (code === 'CLIENT_ABORTED') return
    this.#failures.report(error, { queue: this.queue }, this.lastPullMs)
    if (code === 'CLIENT_CONNECT') core.routes.suspect(this.#address)
    if (code === 'CLIENT_REJECTED' || code === 'CLIENT_PROTOCOL') {
      // A newly elected leader may not have this group registered yet.
      if (await core.heartbeatTo(this.#address)) await this.#pause(REJECTED_PAUSE_MS)
    }
    try {
      await core.routes.refresh(this.queue.topic)
    } catch {
      await this.#pause(ROUTE_PAUSE_MS)
    }
    if (!core.routes.isUsable(core.routes.groupOf(this.queue))) await this.#pause(ROUTE_PAUSE_MS)
  }

  async #pause(milliseconds: number): Promise<void> {
    await sleep(this.#deps.options.clock, milliseconds, this.#pulling.signal).catch(() => undefined)
  }

  /** Resolves when a message is settled or the feed is resumed, dropped or reset. */
  #waitForWake(): Promise<void> {
    return new Promise((resolve) => {
      this.#wakePull = () => {
        this.#wakePull = undefined
        resolve()
      }
    })
  }

  #restartPull(): void {
    this.#pulling.abort()
    this.#pulling = new AbortController()
    this.#wakePull?.()
  }

  #newMessages(startOffset: number): ProcessQueue<ReceivedMessage> {
    const {
      maxMessagesPerQueue: maxMessages,
      maxBytesPerQueue: maxBytes,
      maxSpanPerQueue: maxSpan,
    } = this.#deps.options
    return new ProcessQueue(startOffset, { maxMessages, maxBytes, maxSpan })
  }
}

/**
 * The number of earlier deliveries. `failures` are those from the message's present queue, of which `reconsumeTimes`
 * already includes `countedFailures`.
 */
function deliveriesOf(message: ReceivedMessage, failures: number): number {
  return message.reconsumeTimes + Math.max(0, failures - message.countedFailures)
}

/** An in-flight pulled message. */
export class QueueDelivery implements Delivery {
  readonly feed: QueueFeed
  readonly message: ReceivedMessage
  readonly slot: number
  /** The originating buffer, which differs from the feed's after a reset. */
  readonly source: ProcessQueue<ReceivedMessage>
  /** Whether it must pass `DeliveryCounts.admit` before the application receives it. */
  readonly isCounted: boolean
  readonly #timesReleased: number

  /** `timesReleased` counts the earlier deliveries that this consumer knows of. */
  constructor(feed: QueueFeed, { message, slot }: Taken<ReceivedMessage>, timesReleased: number, isCounted: boolean) {
    this.feed = feed
    this.message = message
    this.slot = slot
    this.source = feed.messages
    this.isCounted = isCounted
    this.#timesReleased = timesReleased
  }

  get deliveries(): number {
    return deliveriesOf(this.message, this.#timesReleased)
  }

  /** The earlier deliveries from this queue. */
  get failures(): number {
    return Math.max(this.#timesReleased, this.message.countedFailures)
  }

  /** False if the queue was revoked, paused or reset since the message was taken. */
  get isDeliverable(): boolean {
    return this.source === this.feed.messages && this.feed.mayDeliver
  }

  /** Adopts the broker's count of the earlier deliveries. */
  countFailures(failures: number): void {
    this.message.countedFailures = Math.max(this.message.countedFailures, failures)
  }

  /** Returns a message that the application has not received. */
  putBack(): void {
    this.feed.putBack(this)
  }

  /** Pulled messages have no visibility timeout. */
  get untilMs(): number {
    return Number.POSITIVE_INFINITY
  }

  handled(isCommitted: boolean): void {
    this.feed.handled(this, isCommitted)
  }

  settle(): void {
    this.feed.settle(this)
  }

  release(): void {
    this.feed.release(this)
  }

  rollBack(): void {
    this.feed.rollBack(this)
  }

  sendBack(send: SendBack, delayLevel: number): Promise<void> {
    return send(this.message, delayLevel)
  }

  /** No-op: this consumer owns the queue. */
  extend(): Promise<void> {
    return Promise.resolve()
  }
}
