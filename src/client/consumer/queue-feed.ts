/**
 * One queue that this consumer holds: pulls it, keeps what was pulled, knows how far it is consumed. Pulling pauses while
 * too much waits for the handlers.
 */
import { sleep } from '../../lib/clock.ts'
import { errorCode } from '../../lib/errors.ts'
import { pull } from '../core/broker-api.ts'
import type { PullAnswer } from '../core/broker-api.ts'
import type { ClientCore } from '../core/client-core.ts'
import { clientErrors } from '../core/errors.ts'
import { Idle } from '../core/idle.ts'
import type { MessageQueue } from '../core/message-queue.ts'
import type { Feed } from '../core/feed.ts'
import type { ResolvedGroupOptions } from './group-options.ts'
import { ProcessQueue } from './process-queue.ts'
import { QueueDelivery } from './queue-delivery.ts'
import { receivedMessages } from '../core/received-message.ts'
import type { ReceivedMessage } from '../core/received-message.ts'
import { wants } from '../core/subscription.ts'
import type { TopicRates } from '../core/topic-rates.ts'
import { FailureReporter } from '../core/failure-reporter.ts'
import type { SubscriptionData } from '../core/subscription.ts'

export interface QueueFeedDeps {
  readonly core: ClientCore
  readonly options: ResolvedGroupOptions
  readonly at: {
    readonly queue: MessageQueue
    readonly startOffset: number
    readonly subscription: SubscriptionData
  }
  /** False: its messages may be another member's by now; in order that depends on the queue's lock. */
  isOpen(queue: MessageQueue): boolean
  /** True: the program wants nothing of it now. */
  isPaused(queue: MessageQueue): boolean
  readonly rates: TopicRates
  /** Messages wait to be taken. */
  onMessages(feed: QueueFeed): void
}

/** A pull's answer may be this late before the broker counts as lost. */
const PULL_GRACE_MS = 3_000
const REFUSED_PAUSE_MS = 1_000
const ROUTE_PAUSE_MS = 50

export class QueueFeed implements Feed {
  readonly queue: MessageQueue
  readonly #deps: QueueFeedDeps
  #messages: ProcessQueue<ReceivedMessage>
  /** What is stored as this queue's offset; undefined: nothing that this feed knows of. */
  #committed: number | undefined = undefined
  #isDropped = false
  /** Ends the pull that is held by the broker. */
  #pulling = new AbortController()
  #wakePull: (() => void) | undefined
  /**
   * Messages came, and the broker has more. They are offered once the next pull has left: the broker then reads while handlers
   * run. Before it, handlers that end at once would work through all of them first, and each side would wait for the other.
   */
  #isOfferOwed = false
  #address = ''
  /** Whom the route named when the pull was ended for that last. */
  #movedTo: string | undefined = undefined
  /** Place → how often the message was given back. */
  readonly #givenBack = new Map<number, number>()
  readonly #idle = new Idle(() => this.#inHand === 0)
  #inHand = 0
  readonly rates: TopicRates
  lastPullMs: number
  lastConsumeMs: number
  isListed = false
  lanes = 0
  readonly #trouble: FailureReporter

  constructor(deps: QueueFeedDeps) {
    const { options, at } = deps
    this.#deps = deps
    this.queue = at.queue
    this.#messages = this.#newMessages(at.startOffset)
    this.rates = deps.rates
    this.#trouble = new FailureReporter(deps.core.queueTroubles, `pulling from ${at.queue.brokerName} fails`)
    this.lastPullMs = options.clock.monotonicMs()
    this.lastConsumeMs = this.lastPullMs
  }

  get messages(): ProcessQueue<ReceivedMessage> {
    return this.#messages
  }

  get isDropped(): boolean {
    return this.#isDropped
  }

  /** Those from before a reset too. */
  get inHand(): number {
    return this.#inHand
  }

  get mayTake(): boolean {
    if (this.#isDropped || this.#messages.waiting === 0) return false
    return this.#deps.isOpen(this.queue) && !this.#deps.isPaused(this.queue)
  }

  /** The offset to commit; undefined when it is stored already, or when it may be another member's by now. */
  get uncommitted(): number | undefined {
    if (!this.#deps.isOpen(this.queue)) return undefined
    const { commitOffset } = this.#messages
    return commitOffset === this.#committed ? undefined : commitOffset
  }

  noteCommitted(queueOffset: number): void {
    this.#committed = queueOffset
  }

  /** Pulls until dropped. Never rejects. */
  async run(): Promise<void> {
    while (!this.#isDropped) {
      try {
        const next = this.#messages.hasRoom && !this.#deps.isPaused(this.queue) ? this.#pullOnce() : this.#room()
        // Requests leave at the end of the turn, and this comes behind them.
        if (this.#isOfferOwed) this.#deps.options.clock.endOfTurn(this.#offer)
        this.#isOfferOwed = false
        await next
      } catch (error) {
        if (this.#isDropped) return
        await this.#recover(error)
      }
    }
  }

  /** Gives the queue up: no more pulls, what waits is forgotten. Messages in hand may still be settled. */
  drop(): void {
    this.#isDropped = true
    this.#pulling.abort()
    this.#wakePull?.()
  }

  /** Begins anew at `queueOffset`, forgetting what waits. Whatever is in hand no longer counts. */
  reset(queueOffset: number): void {
    this.#messages = this.#newMessages(queueOffset)
    this.#givenBack.clear()
    this.#committed = undefined
    this.#restartPull()
  }

  /** It is not paused any more. */
  wake(): void {
    this.#wakePull?.()
  }

  /** Resolves when no message is in hand. */
  whenIdle(): Promise<void> {
    return this.#idle.when()
  }

  /** The route changed: a pull held by a broker that no longer leads is useless. Told once for each topic, which change together. */
  leaderChanged(): void {
    const reader = this.#deps.core.routes.reader(this.queue.brokerName)
    if (reader === this.#address || reader === this.#movedTo) return
    this.#movedTo = reader
    this.#restartPull()
  }

  take(): QueueDelivery | undefined {
    const taken = this.#messages.take()
    if (taken === undefined) return undefined
    this.#inHand += 1
    return new QueueDelivery(this, taken, this.#givenBack.get(taken.place) ?? 0)
  }

  handled(delivery: QueueDelivery, isCommitted: boolean): void {
    const { keepsHandled, log } = this.#deps.options
    if (!keepsHandled) return this.settle(delivery)
    const { source, place } = delivery
    source.keep(place)
    this.#inHand -= 1
    if (isCommitted) this.settleKept()
    this.#idle.look()
    if (source === this.#messages && source.isFullOfKept) {
      log.warn({ queue: this.queue }, 'nothing more is pulled before the program commits: its limits are full')
    }
  }

  /** What was handled so far counts as consumed. */
  settleKept(): void {
    this.#messages.settleKept()
    if (this.#messages.hasRoom) this.#wakePull?.()
  }

  rollBack({ source, place }: QueueDelivery): void {
    source.keep(place)
    source.releaseKept()
    this.#inHand -= 1
    this.#idle.look()
    this.#offer()
  }

  settle({ source, place }: QueueDelivery): void {
    source.settle(place)
    this.#inHand -= 1
    if (source === this.#messages && this.#givenBack.size > 0) this.#givenBack.delete(place)
    this.#idle.look()
    if (source === this.#messages && this.#wakePull !== undefined && source.hasRoom) this.#wakePull()
  }

  release({ source, place }: QueueDelivery): void {
    source.release(place)
    this.#inHand -= 1
    if (source === this.#messages) this.#givenBack.set(place, (this.#givenBack.get(place) ?? 0) + 1)
    this.#idle.look()
    this.#offer()
  }

  async #pullOnce(): Promise<void> {
    const { core, options, at } = this.#deps
    const address = core.routes.reader(this.queue.brokerName)
    if (address === undefined)
      throw clientErrors.create('CLIENT_NO_LEADER', `${this.queue.brokerName} has no leader now`)
    this.#address = address
    const source = this.#messages
    const { group, pullBatch, suspendTimeoutMs } = options
    const request = {
      group,
      queue: this.queue,
      queueOffset: source.pulledTo,
      maxMessages: pullBatch,
      suspendTimeoutMs,
      subscription: at.subscription,
    }
    this.lastPullMs = options.clock.monotonicMs()
    const timeoutMs = suspendTimeoutMs + PULL_GRACE_MS
    const answer = await pull(core.invoke, address, request, { timeoutMs, signal: this.#pulling.signal })
    if (this.#isDropped || source !== this.#messages) return
    this.#trouble.over()
    await this.#take(answer)
  }

  async #take(answer: PullAnswer): Promise<void> {
    const { options, at } = this.#deps
    const { subscription } = at
    const messages = this.#messages
    if (answer.status === 'offsetMoved') return this.#move(answer)
    // A broker that answers with a lower offset than was asked for knows less than this consumer: the offset stays.
    const nextOffset = Math.max(answer.nextOffset, messages.pulledTo)
    if (answer.status !== 'found') {
      const isFurther = nextOffset > messages.pulledTo
      messages.arrived([], nextOffset)
      // A slave of RocketMQ holds no pull: while its master is away it would be asked thousands of times a second.
      if (answer.status === 'noneMatched' && !isFurther) await this.#pause(REFUSED_PAUSE_MS)
      return
    }
    const from = { brokerName: this.queue.brokerName, namespace: options.namespace }
    const all = receivedMessages(answer.body, from, options.checkCrc)
    const wanted = all.filter(
      (message) =>
        message.queueOffset >= messages.pulledTo &&
        (subscription.tagsSet.length === 0 || wants(subscription, message.tag)),
    )
    const last = all.at(-1)
    messages.arrived(wanted, Math.max(nextOffset, last === undefined ? 0 : last.queueOffset + 1))
    this.rates.pulled(wanted.length, { startMs: this.lastPullMs, nowMs: options.clock.monotonicMs() })
    if (wanted.length === 0) return
    if (messages.pulledTo < answer.maxOffset) this.#isOfferOwed = true
    else this.#offer()
  }

  readonly #offer = (): void => {
    if (!this.#isDropped) this.#deps.onMessages(this)
  }

  /** The offset asked for is not in the queue any more, or not yet, or the group was moved: go where the broker says. */
  async #move(answer: PullAnswer): Promise<void> {
    const messages = this.#messages
    const { log } = this.#deps.options
    const moved = { queue: this.queue, from: messages.pulledTo, to: answer.nextOffset }
    if (messages.pulledTo >= answer.minOffset && messages.pulledTo <= answer.maxOffset) {
      log.info(moved, 'the offset was reset by an administrator')
      return this.reset(answer.nextOffset)
    }
    log.info(moved, 'the offset is outside the queue: consuming goes on where the broker says')
    if (answer.nextOffset >= messages.pulledTo) return messages.arrived([], answer.nextOffset)
    // Backwards: what is still to be handled lies above and is handled first.
    while (messages.size > 0 && !this.#isDropped && messages === this.#messages) await this.#room()
    if (!this.#isDropped && messages === this.#messages) this.reset(answer.nextOffset)
  }

  async #recover(error: unknown): Promise<void> {
    const { core } = this.#deps
    const code = errorCode(error)
    if (code === 'RMQ_ASSERTION') throw error
    if (code === 'CLIENT_ABORTED') return
    this.#trouble.met(error, { queue: this.queue }, this.lastPullMs)
    if (code === 'CLIENT_CONNECT') core.routes.suspect(this.#address)
    if (code === 'CLIENT_REFUSED' || code === 'CLIENT_PROTOCOL') {
      // A leader that was elected a moment ago may not know this group yet.
      if (await core.heartbeatTo(this.#address)) await this.#pause(REFUSED_PAUSE_MS)
    }
    try {
      await core.routes.refresh(this.queue.topic)
    } catch {
      await this.#pause(ROUTE_PAUSE_MS)
    }
    if (!core.routes.isUsable(this.queue.brokerName)) await this.#pause(ROUTE_PAUSE_MS)
  }

  async #pause(milliseconds: number): Promise<void> {
    await sleep(this.#deps.options.clock, milliseconds, this.#pulling.signal).catch(() => undefined)
  }

  /** Resolves when something was settled, or the feed ended or begins anew. */
  #room(): Promise<void> {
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
