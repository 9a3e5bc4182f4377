/**
 * Takes the messages of a queue, or of all queues of a broker, by POP: the broker keeps track of each of them, and no
 * member of the group owns the queue. What is not acknowledged in its time comes again, here or elsewhere.
 */
import { sleep } from '../../lib/clock.ts'
import type { Clock } from '../../lib/clock.ts'
import { errorCode, errorMessage } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import type { Feed } from '../core/feed.ts'
import type { ClientCore } from '../core/client-core.ts'
import { clientErrors } from '../core/errors.ts'
import type { MessageQueue } from '../core/message-queue.ts'
import type { Namespace } from '../core/namespace.ts'
import { wants } from '../core/subscription.ts'
import type { SubscriptionData } from '../core/subscription.ts'
import type { ConsumerRates, TopicRates } from '../core/topic-rates.ts'
import { FailureReporter } from '../core/failure-reporter.ts'
import type { PopCapacity } from './pop-capacity.ts'
import { acknowledge, changeInvisible, pop } from './pop-requests.ts'
import type { Popped } from './pop-requests.ts'
import { PoppedDelivery } from './popped-delivery.ts'

export interface PoppedFeedOptions {
  readonly group: string
  readonly namespace: Namespace
  readonly clock: Clock
  readonly log: Log
  readonly popBatch: number
  readonly invisibleMs: number
  readonly pollMs: number
  readonly requestTimeoutMs: number
  readonly isFromFirst: boolean
  /** The queue gives nothing more until what it gave is acknowledged. */
  readonly ordered: boolean
  readonly maxReconsumeTimes: number
}

export interface PoppedFeedDeps {
  readonly core: ClientCore
  readonly options: PoppedFeedOptions
  readonly room: PopCapacity
  readonly rates: ConsumerRates
  /** queueId -1: all queues of the broker. */
  readonly queue: MessageQueue
  readonly subscription: SubscriptionData
  /** True: the program wants nothing now. */
  readonly isPaused: () => boolean
  /** Messages wait to be taken. */
  onMessages(feed: PoppedFeed): void
}

const TROUBLE_PAUSE_MS = { first: 200, longest: 5_000 }
const ANSWER_TIMEOUT_MS = 10_000
/** Between two pops that find nothing, where brokers are not to hold them for as long (`pollMs`). */
const NOTHING_PAUSE_MS = 100
/** What was popped and never handled is others' after this: a broker takes no shorter time for none. */
const GIVEN_BACK_MS = 100

export class PoppedFeed implements Feed {
  readonly queue: MessageQueue
  readonly subscription: SubscriptionData
  readonly options: PoppedFeedOptions
  readonly #deps: PoppedFeedDeps
  /** In the order in which they came. */
  #waiting: PoppedDelivery[] = []
  #inHand = 0
  #isDropped = false
  /** Who is asked for messages. */
  #address = ''
  /** Ends the waiting for a pop. */
  #moveOn: ((none: readonly Popped[]) => void) | undefined
  /** What brokers are told of messages. */
  readonly #answering = new Set<Promise<unknown>>()
  readonly #trouble: FailureReporter
  readonly rates: TopicRates
  lastPopMs: number
  lastConsumeMs: number
  isListed = false
  lanes = 0

  constructor(deps: PoppedFeedDeps) {
    this.#deps = deps
    this.queue = deps.queue
    this.subscription = deps.subscription
    this.options = deps.options
    this.rates = deps.rates.of(deps.queue.topic)
    this.#trouble = new FailureReporter(deps.core.queueTroubles, `popping from ${deps.queue.brokerName} fails`)
    this.lastPopMs = deps.options.clock.monotonicMs()
    this.lastConsumeMs = this.lastPopMs
  }

  get isDropped(): boolean {
    return this.#isDropped
  }

  get inHand(): number {
    return this.#inHand
  }

  /** Messages that are here and not answered for. */
  get unanswered(): number {
    return this.#waiting.length + this.#inHand
  }

  get mayTake(): boolean {
    this.#forgetOverdue()
    return !this.#isDropped && !this.#deps.isPaused() && this.#waiting.length > 0
  }

  take(): PoppedDelivery | undefined {
    const delivery = this.#waiting.shift()
    if (delivery !== undefined) this.#inHand += 1
    return delivery
  }

  /** The message in hand is done with; `isAcknowledged` false: it comes again. */
  settle(delivery: PoppedDelivery, isAcknowledged: boolean): void {
    this.#inHand -= 1
    if (isAcknowledged) this.#answer(delivery.known().then((popped) => this.#acknowledged(popped)))
    else this.#deps.room.giveBack(1)
  }

  release(delivery: PoppedDelivery): void {
    this.#inHand -= 1
    this.#waiting.unshift(delivery)
    if (this.#isDropped) this.#giveBackAll()
    else this.#deps.onMessages(this)
  }

  /** The message comes again after so long, unless it is acknowledged by what is returned. */
  change(popped: Popped, invisibleMs: number): Promise<Popped> {
    const { group } = this.options
    return this.#atLeader(popped, (address) =>
      changeInvisible(this.#deps.core.invoke, address, { group, popped, invisibleMs }),
    )
  }

  /** Pops until dropped. Never rejects. */
  async run(): Promise<void> {
    const { room, options, core, isPaused } = this.#deps
    let pauseMs = TROUBLE_PAUSE_MS.first
    while (!this.#isDropped) {
      if (room.free === 0 || isPaused() || (options.ordered && this.unanswered + this.#answering.size > 0)) {
        await room.whenFree()
        continue
      }
      try {
        const popped = await this.#popWhereLed(Math.min(options.popBatch, room.free))
        this.#arrived(popped)
        pauseMs = TROUBLE_PAUSE_MS.first
        this.#trouble.over()
        if (popped.length === 0 && options.pollMs < NOTHING_PAUSE_MS) {
          await sleep(options.clock, NOTHING_PAUSE_MS, core.closing)
        }
      } catch (error) {
        if (errorCode(error) === 'RMQ_ASSERTION') throw error
        if (this.#isDropped) return
        this.#trouble.met(error, { queue: this.queue }, this.lastPopMs)
        await core.routes.refresh(this.queue.topic).catch(() => undefined)
        await sleep(options.clock, pauseMs, core.closing).catch(() => undefined)
        pauseMs = Math.min(2 * pauseMs, TROUBLE_PAUSE_MS.longest)
      }
    }
  }

  /** The route changed: a pop held by a broker that no longer leads is waited for no longer. */
  leaderChanged(): void {
    if (this.#deps.core.routes.leader(this.queue.brokerName) !== this.#address) this.#moveOn?.([])
  }

  /** No more pops. What waits goes to others; what is in hand may still be settled. */
  drop(): void {
    this.#isDropped = true
    this.#giveBackAll()
    this.#deps.room.wake()
  }

  /** Resolves when brokers know, or cannot be told, what became of all that was settled. */
  async whenAnswered(): Promise<void> {
    while (this.#answering.size > 0) await Promise.allSettled(this.#answering)
  }

  /** None when another broker leads meanwhile. What the last one gives all the same is taken when it comes. */
  #popWhereLed(maxMessages: number): Promise<readonly Popped[]> {
    return new Promise((resolve, reject) => {
      let isMovedOn = false
      this.#moveOn = (none) => {
        isMovedOn = true
        resolve(none)
      }
      this.#pop(maxMessages).then((popped) => (isMovedOn ? this.#arrived(popped) : resolve(popped)), reject)
    })
  }

  async #pop(maxMessages: number): Promise<Popped[]> {
    const { core, options } = this.#deps
    const { subscription } = this
    const { topic, brokerName, queueId } = this.queue
    const address = core.routes.leader(brokerName)
    if (address === undefined) throw clientErrors.create('CLIENT_NO_LEADER', `${brokerName} has no leader now`)
    this.#address = address
    // A broker refuses a group that it has not heard of.
    await core.heartbeatOnce(address)
    const { group, namespace, invisibleMs, pollMs, isFromFirst, ordered, clock, requestTimeoutMs } = options
    this.lastPopMs = clock.monotonicMs()
    const place = { group, namespace, topic, brokerName, queueId, subscription }
    const request = { maxMessages, invisibleMs, pollMs, ordered, isFromFirst, bornMs: clock.nowMs(), ...place }
    const limits = { timeoutMs: pollMs + requestTimeoutMs, signal: core.closing }
    return pop(core.invoke, address, request, limits)
  }

  #arrived(all: readonly Popped[]): void {
    const { room } = this.#deps
    room.take(all.length)
    const nowMs = this.options.clock.monotonicMs()
    if (all.length > 0) this.rates.pulled(all.length, { startMs: this.lastPopMs, nowMs })
    const untilMs = nowMs + this.options.invisibleMs
    for (const popped of all) {
      const { message } = popped
      // Equal hashes are not equal tags: what is not wanted is done with.
      const isWanted = message.storedTopic !== this.queue.topic || wants(this.subscription, message.tag)
      if (isWanted) this.#waiting.push(new PoppedDelivery(this, popped, untilMs))
      else this.#answer(this.#acknowledged(popped))
    }
    if (this.#isDropped) this.#giveBackAll()
    else if (this.#waiting.length > 0) this.#deps.onMessages(this)
  }

  /** Their time was over before anybody took them: they come again by themselves. */
  #forgetOverdue(): void {
    const nowMs = this.#waiting.length === 0 ? 0 : this.options.clock.monotonicMs()
    while (this.#waiting[0] !== undefined && this.#waiting[0].untilMs <= nowMs) {
      this.#waiting.shift()
      this.#deps.room.giveBack(1)
    }
  }

  #giveBackAll(): void {
    for (const { popped } of this.#waiting.splice(0)) this.#answer(this.change(popped, GIVEN_BACK_MS))
  }

  #acknowledged(popped: Popped): Promise<void> {
    const { invoke } = this.#deps.core
    return this.#atLeader(popped, (address) => acknowledge(invoke, address, this.options.group, popped))
  }

  /** What a broker could not be told comes again. */
  #answer(telling: Promise<unknown>): void {
    const answering = telling
      .catch((error: unknown) => {
        this.options.log.debug({ queue: this.queue, error: errorMessage(error) }, 'a popped message comes again')
      })
      .finally(() => {
        this.#answering.delete(answering)
        this.#deps.room.giveBack(1)
      })
    this.#answering.add(answering)
  }

  #atLeader<T>({ message }: Popped, call: (address: string) => Promise<T>): Promise<T> {
    const at = { topic: this.queue.topic, brokerName: message.brokerName }
    return this.#deps.core.callLeader(at, call, { timeoutMs: ANSWER_TIMEOUT_MS })
  }
}
