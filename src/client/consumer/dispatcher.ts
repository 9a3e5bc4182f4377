/**
 * Hands messages to handlers. Feeds with something to take stand in a list; `concurrency` lanes work through it. In order
 * (`ordered`) a feed has one lane and one message in hand at most, and a message whose handler failed stays the one in
 * hand until its pause is over: nothing of its queue passes it (RocketMQ ConsumeMessageOrderlyService).
 */
import { AsyncResource } from 'node:async_hooks'
import { sleep } from '../../lib/clock.ts'
import type { Clock, Timer } from '../../lib/clock.ts'
import { faultText, toError } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import { isPromiseLike } from '../../lib/promise-like.ts'
import { RateLimitedLogger } from '../../lib/rate-limited-logger.ts'
import { channels } from '../core/diagnostics.ts'
import type { ReceiveEvent } from '../core/diagnostics.ts'
import { clientErrors } from '../core/errors.ts'
import { Idle } from '../core/idle.ts'
import type { Namespace } from '../core/namespace.ts'
import type { ReceivedMessage } from '../core/received-message.ts'
import { controllerForMany } from '../core/signals.ts'
import type { FailureHandling } from './failure-handling.ts'
import type { Delivery, Feed } from '../core/feed.ts'
import { Context } from './message-context.ts'
import type { ContextTerms, MessageHandler } from './message-context.ts'
import { Roster } from './roster.ts'
import { RunningDelivery } from './running-delivery.ts'

export interface DispatcherDeps {
  readonly options: DispatcherOptions
  readonly clock: Clock
  readonly log: Log
  readonly failures: Pick<FailureHandling, 'of'>
}

export interface DispatcherOptions {
  readonly group: string
  readonly namespace: Namespace
  readonly concurrency: number
  readonly ordered: boolean
  readonly handlerTimeoutMs: number
  readonly retryPauseMs: number
}

const OVERDUE_CHECK_MS = 1_000
/** Messages one lane handles in one go before other feeds get their turn. */
const LANE_SHARE = 64

export class Dispatcher {
  readonly #deps: DispatcherDeps
  readonly #terms: ContextTerms
  readonly #ordered: boolean
  readonly #ready: Feed[] = []
  readonly #running = new Roster<RunningDelivery>()
  readonly #idle = new Idle(() => this.#running.isEmpty)
  readonly #overdue: Timer
  #handler: MessageHandler | undefined
  /** Who iterates waits here for a message. */
  #waiting: ((delivery: Delivery | undefined) => void) | undefined
  #lanes = 0
  #isStopped = false
  readonly #stopping = controllerForMany()
  readonly #warnings: RateLimitedLogger

  constructor(deps: DispatcherDeps) {
    this.#deps = deps
    const { namespace, group } = deps.options
    this.#terms = { ...deps.options, group: namespace.unwrap(group), clock: deps.clock }
    this.#ordered = deps.options.ordered
    this.#warnings = new RateLimitedLogger(deps)
    this.#overdue = deps.clock.every(OVERDUE_CHECK_MS, () => this.#lookForOverdue())
  }

  /** Hands messages to `handler` from now on. */
  handleBy(handler: MessageHandler): void {
    this.#handler = handler
    this.#pump()
  }

  /** The feed has messages, or may be taken from again. */
  offer(feed: Feed): void {
    if (this.#isStopped) return
    this.#list(feed)
    if (this.#waiting !== undefined) {
      const delivery = this.#takeNext()
      const waiting = this.#waiting
      if (delivery === undefined || waiting === undefined) return
      this.#waiting = undefined
      waiting(delivery)
    } else if (this.#handler !== undefined) this.#pump()
  }

  /** For iteration: the next message, or undefined once stopped. */
  next(): Promise<Delivery | undefined> {
    if (this.#isStopped) return Promise.resolve(undefined)
    const delivery = this.#takeNext()
    if (delivery !== undefined) return Promise.resolve(delivery)
    return new Promise((resolve) => {
      this.#waiting = resolve
    })
  }

  /** For iteration: the loop was left with `delivery` in hand. It comes again, unless it would only end the next loop, too. */
  async abandoned(delivery: Delivery): Promise<void> {
    if (!delivery.message.isBodyCorrupt) return delivery.release()
    const againInMs = await this.#deps.failures.of(delivery, new Context(this.#terms, delivery.deliveries, delivery))
    if (againInMs === undefined) delivery.settle()
    else delivery.release()
    this.offer(delivery.feed)
  }

  /** Whoever waits for the next message is told that there is none. */
  waitNoMore(): void {
    this.#waiting?.(undefined)
    this.#waiting = undefined
  }

  /** Tells the handlers that work on the feed why their messages are not theirs any more. */
  tell(feed: Feed, why: Error): void {
    for (const { delivery, context } of this.#running.all()) if (delivery.feed === feed) context.abort(why)
  }

  /** Hands out no more messages; waits for the handlers that run, `patienceMs` at most, then fires their signals. */
  async stop(patienceMs: number): Promise<void> {
    this.#isStopped = true
    this.#ready.length = 0
    this.waitNoMore()
    this.#stopping.abort()
    const idle = this.#idle.when()
    let timer: Timer | undefined
    const patience = new Promise<void>((resolve) => {
      timer = this.#deps.clock.after(patienceMs, resolve)
    })
    await Promise.race([idle, patience])
    timer?.cancel()
    this.#overdue.cancel()
    const late = this.#running.all().filter(({ isDone }) => !isDone).length
    const why = 'handlers did not end within closeTimeoutMs: their messages come again'
    if (late > 0) this.#deps.log.warn({ handlers: late }, why)
    for (const running of this.#running.all()) {
      running.isAbandoned = true
      running.context.abort(clientErrors.create('CLIENT_CLOSED', 'the consumer closes'))
    }
  }

  /** Runs the handler on a message that is in no queue here (request 309). */
  async handleDirectly(message: ReceivedMessage): Promise<void> {
    if (this.#handler === undefined) throw clientErrors.create('CLIENT_STATE', 'this consumer has no handler')
    await this.#handler(message, new Context(this.#terms, message.reconsumeTimes, undefined))
  }

  #list(feed: Feed): void {
    if (feed.isListed || !feed.mayTake) return
    if (this.#ordered && (feed.lanes > 0 || feed.inHand > 0)) return
    feed.isListed = true
    this.#ready.push(feed)
  }

  #takeNext(): Delivery | undefined {
    for (;;) {
      const feed = this.#ready.shift()
      if (feed === undefined) return undefined
      feed.isListed = false
      const delivery = feed.mayTake ? feed.take() : undefined
      if (delivery === undefined) continue
      this.#list(feed)
      return delivery
    }
  }

  #pump(): void {
    while (!this.#isStopped && this.#handler !== undefined && this.#lanes < this.#deps.options.concurrency) {
      const feed = this.#ready.shift()
      if (feed === undefined) return
      feed.isListed = false
      this.#lanes += 1
      feed.lanes += 1
      this.#work(feed, this.#handler)
    }
  }

  /**
   * One lane's work on one feed: until it is empty, its share is used up, or a handler has to be waited for. `begun`: how
   * much of the share was used before that.
   */
  #work(feed: Feed, handler: MessageHandler, begun = 0): void {
    // What an async handler says by `AsyncLocalStorage.enterWith`, a tenant or a user, is not the next one's. Those that end at once share
    // it: one for each message would cost a tenth of the rate.
    const own = new AsyncResource('RaftmqMessages')
    let startMs = this.#deps.clock.monotonicMs()
    for (let share = begun; share < LANE_SHARE && !this.#isStopped && feed.mayTake; share++) {
      const delivery = feed.take()
      if (delivery === undefined) break
      if (!this.#ordered) this.#list(feed)
      const running = this.#begin(delivery, startMs)
      let result: unknown
      try {
        result = own.runInAsyncScope(handler, undefined, delivery.message, running.context)
      } catch (error) {
        this.#failed(running, error)
        return
      }
      if (isPromiseLike(result)) {
        const used = share + 1
        result.then(
          () => {
            if (!running.isAbandoned && this.#succeeded(running)) this.#work(feed, handler, used)
          },
          (error: unknown) => {
            if (!running.isAbandoned) this.#failed(running, error)
          },
        )
        if (!this.#ordered) this.#pump()
        return
      }
      if (!this.#succeeded(running)) return
      // The next one begins when this one ended: the clock is read once for both.
      startMs = feed.lastConsumeMs
    }
    this.#endLane(feed)
  }

  #begin(delivery: Delivery, startMs: number): RunningDelivery {
    const context = new Context(this.#terms, delivery.deliveries, delivery)
    context.overdueMs = Math.min(startMs + this.#deps.options.handlerTimeoutMs, delivery.untilMs)
    const running = new RunningDelivery(delivery, context, startMs)
    this.#running.add(running)
    if (channels.receive.hasSubscribers) channels.receive.publish(this.#event(delivery))
    return running
  }

  #endLane(feed: Feed): void {
    this.#lanes -= 1
    feed.lanes -= 1
    if (!this.#isStopped) this.#list(feed)
    // In a turn of its own: synchronous handlers must not keep the event loop for as long as there are messages.
    this.#deps.clock.endOfTurn(this.#pumpLater)
  }

  readonly #pumpLater = (): void => this.#pump()

  /** False: the message comes again, and the lane does not go on. */
  #succeeded(running: RunningDelivery): boolean {
    const isRolledBack = running.context.verdict === 'rollback'
    if (!isRolledBack) this.#settle(running)
    this.#ended(running, undefined)
    if (isRolledBack) this.#giveBack(running)
    return !isRolledBack
  }

  #failed(running: RunningDelivery, thrown: unknown): void {
    const { feed, message } = running.delivery
    this.#ended(running, toError(thrown))
    const { messageId, queueOffset } = message
    const about = { messageId, queue: feed.queue, queueOffset, error: faultText(thrown) }
    this.#warnings.warn(about, 'a handler failed: its message comes again, or goes to the dead letters')
    this.#giveBack(running)
  }

  /**
   * The handler is done: only the way of its message is open. A queue in order does not hold its lane while it pauses:
   * other queues go on.
   */
  #giveBack(running: RunningDelivery): void {
    const { feed } = running.delivery
    running.isDone = true
    const away = this.#away(running)
    if (this.#ordered) this.#endLane(feed)
    else void away.then(() => this.#endLane(feed))
  }

  async #away(running: RunningDelivery): Promise<void> {
    const { delivery, context } = running
    const againInMs = await this.#deps.failures.of(delivery, context)
    if (running.isAbandoned) return
    if (againInMs === undefined) this.#settle(running)
    else {
      await sleep(this.#deps.clock, againInMs, this.#stopping.signal).catch(() => undefined)
      this.#running.delete(running)
      if (!this.#isStopped && context.verdict === 'rollback') delivery.rollBack()
      else if (!this.#isStopped) delivery.release()
      this.#idle.look()
    }
  }

  /** The message is done with: handled, or sent back. */
  #settle(running: RunningDelivery): void {
    const { delivery, context } = running
    this.#running.delete(running)
    if (running.isDone) delivery.settle()
    else delivery.handled(context.verdict === 'commit')
    // In order whoever failed gave up the lane: the feed's next message is offered anew.
    if (running.isDone && this.#ordered) this.offer(delivery.feed)
    this.#idle.look()
  }

  #lookForOverdue(): void {
    const { clock, log } = this.#deps
    const nowMs = clock.monotonicMs()
    for (const running of this.#running.all()) {
      if (running.isDone || running.isAbandoned || nowMs < running.context.overdueMs) continue
      if (!this.#ordered) void this.#abandon(running)
      else if (running.context.isAborted) continue
      else {
        const { feed, message } = running.delivery
        log.warn({ queue: feed.queue, queueOffset: message.queueOffset }, 'a handler takes too long: its queue waits')
        running.tellOverdue(nowMs)
      }
    }
  }

  /** Takes the message away from a handler that is stuck, and the lane with it. */
  async #abandon(running: RunningDelivery): Promise<void> {
    const { delivery, context } = running
    running.isAbandoned = true
    running.isDone = true
    this.#running.delete(running)
    running.tellOverdue(this.#deps.clock.monotonicMs())
    const about = { queue: delivery.feed.queue, queueOffset: delivery.message.queueOffset }
    this.#deps.log.warn(about, 'a handler takes too long: its message is sent back')
    if ((await this.#deps.failures.of(delivery, context)) === undefined) this.#settle(running)
    else delivery.release()
    this.#endLane(delivery.feed)
  }

  /** The handler is done: well, or with an error. */
  #ended(running: RunningDelivery, error: Error | undefined): void {
    const nowMs = this.#deps.clock.monotonicMs()
    const { startMs } = running
    const { feed } = running.delivery
    feed.lastConsumeMs = nowMs
    if (error === undefined) feed.rates.consumed({ startMs, nowMs })
    else feed.rates.failed({ startMs, nowMs })
    if (!channels.consumed.hasSubscribers) return
    const durationMs = nowMs - startMs
    const event = { ...this.#event(running.delivery), durationMs }
    channels.consumed.publish(error === undefined ? event : { ...event, error })
  }

  #event({ feed, message }: Delivery): ReceiveEvent {
    return { group: this.#terms.group, queue: feed.queue, queueOffset: message.queueOffset }
  }
}
