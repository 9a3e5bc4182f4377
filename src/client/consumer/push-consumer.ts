/** Consumes messages: pulls ahead, hands them to a handler or an iteration, keeps the group's offsets. */
import { retryTopic } from '../../message/topic-name.ts'
import { signalOf } from '../core/call-options.ts'
import type { RunOptions } from '../core/call-options.ts'
import { ClientCore } from '../core/client-core.ts'
import { clientErrors } from '../core/errors.ts'
import type { MessageQueue } from '../core/message-queue.ts'
import { checkTopicName } from '../core/names.ts'
import { checkFunction } from '../core/options.ts'
import type { ReceivedMessage } from '../core/received-message.ts'
import { subscriptionOf } from '../core/subscription.ts'
import type { Filter } from '../core/subscription.ts'
import { ConsumerRates } from '../core/topic-rates.ts'
import { PopCapacity } from '../pop/pop-capacity.ts'
import { PoppedFeeds } from '../pop/popped-feeds.ts'
import { assignmentOf } from './assignment.ts'
import { brokerAssignment } from './broker-assignment.ts'
import { consumerHeartbeat } from './consumer-heartbeat.ts'
import { resolveConsumerOptions } from './consumer-options.ts'
import type { PushConsumerOptions, ResolvedConsumerOptions } from './consumer-options.ts'
import { consumerRequests } from './consumer-requests.ts'
import { ObservedHandling } from '../producer/observed-handling.ts'
import { Dispatcher } from './dispatcher.ts'
import { FailureHandling } from './failure-handling.ts'
import { Membership } from './membership.ts'
import type { MessageHandler } from './message-context.ts'
import { offsetStoreOf } from './offset-stores.ts'
import { MessageOutlet } from './message-outlet.ts'
import { sendBackVia } from './send-back.ts'
import { SubscriptionMismatch } from './subscription-mismatch.ts'

const PUSH = 'CONSUME_PASSIVELY'
/** The most that a broker gives to one pop. */
const POP_BATCH = 32

/**
 * ```ts
 * const consumer = new PushConsumer({ namesrv: '127.0.0.1:9876', group: 'billing', from: 'first' })
 * consumer.subscribe('Orders', 'new || changed')
 * await consumer.run(async (message) => { await bill(JSON.parse(message.body.toString())) })
 * …
 * await consumer.close()
 * ```
 *
 * or, one message at a time, each settled when the next is asked for:
 *
 * ```ts
 * for await (const message of consumer) await bill(message)
 * ```
 *
 * Delivery is at least once. With `ordered`, messages of one queue are handled strictly one after the other.
 */
export class PushConsumer implements AsyncIterable<ReceivedMessage> {
  readonly #options: ResolvedConsumerOptions
  readonly #core: ClientCore
  readonly #membership: Membership
  readonly #popped: PoppedFeeds | undefined
  readonly #dispatcher: Dispatcher
  readonly #observed: ObservedHandling
  readonly #outlet: MessageOutlet
  #state: 'new' | 'started' | 'closing' | 'closed' = 'new'
  #closed: Promise<void> | undefined
  #isPaused = false

  /** Errors: `CLIENT_OPTION`. */
  constructor(options: PushConsumerOptions) {
    this.#options = resolveConsumerOptions(options)
    const { clock, log, ordered, model, clientRebalance } = this.#options
    const rates = new ConsumerRates(clock)
    const watch = new SubscriptionMismatch(this.#options)
    const core = new ClientCore({
      options: this.#options,
      isFollowerTold: true,
      heartbeatData: (clientId) =>
        consumerHeartbeat(clientId, this.#membership.subscriptions, { ...this.#options, consumeType: PUSH }),
      onConnectionLost: () => this.#membership.connectionLost(),
      onHeartbeat: (address, news) => {
        this.#membership.heard(address, news.members)
        watch.heard(news.subscribedApart)
      },
      routes: consumerRequests({
        member: { ...this.#options, consumeType: PUSH },
        startMs: clock.nowMs(),
        rates,
        popped: () => this.#popped?.feeds ?? [],
        membership: () => this.#membership,
        handleDirectly: (message) => this.#dispatcher.handleDirectly(message),
      }),
    })
    this.#core = core
    this.#popped = clientRebalance ? undefined : this.#poppedFeeds(core, rates)
    this.#membership = new Membership({
      core,
      options: this.#options,
      offsets: offsetStoreOf(core, this.#options),
      rates,
      isLocking: ordered && model === 'cluster',
      popped: this.#popped,
      use: {
        share: (topic, listed) =>
          clientRebalance
            ? assignmentOf(core, this.#options, topic, listed)
            : brokerAssignment(core, this.#options, topic),
        onMessages: (feed) => this.#dispatcher.offer(feed),
        isPaused: () => this.#isPaused,
        onLost: (feed, why) => this.#dispatcher.tell(feed, why),
      },
    })
    this.#observed = new ObservedHandling(this.#options)
    const failures = new FailureHandling({ ...this.#options, sendBack: sendBackVia(core, this.#options) })
    this.#dispatcher = new Dispatcher({ options: this.#options, clock, log, failures })
    this.#outlet = new MessageOutlet(this.#dispatcher, this.#observed)
  }

  /** This client's name as brokers see it. */
  get clientId(): string {
    return this.#core.clientId
  }

  /** The queues this consumer holds now, and those that it pops (`clientRebalance: false`; queueId -1: all of a broker). */
  get assigned(): readonly MessageQueue[] {
    const { namespace } = this.#options
    const feeds = [...this.#membership.feeds, ...(this.#popped?.feeds ?? [])]
    return feeds.map(({ queue }) => namespace.unwrapQueue(queue))
  }

  /**
   * Adds a topic, or changes its filter; before or after the start. All members of a group should subscribe to the same.
   * Errors: `CLIENT_OPTION`, `CLIENT_MESSAGE_ILLEGAL` for an impossible topic name.
   */
  subscribe(topic: string, filter: Filter = '*'): this {
    checkTopicName(topic)
    this.#checkOpen()
    const { clock, namespace } = this.#options
    this.#membership.subscribe(subscriptionOf(namespace.wrap(topic), filter, clock.nowMs()))
    return this
  }

  unsubscribe(topic: string): void {
    this.#membership.unsubscribe(this.#options.namespace.wrap(topic))
  }

  /**
   * Joins the group and begins to pull. `run` and iteration do it by themselves. Errors: `CLIENT_STATE`; `CLIENT_REFUSED` for
   * an SQL filter that brokers do not understand, after which the consumer is closed.
   */
  async start(): Promise<void> {
    if (this.#state !== 'new') throw clientErrors.create('CLIENT_STATE', `the consumer is ${this.#state}`)
    this.#checkSubscribed()
    const { clock, model, group } = this.#options
    this.#state = 'started'
    if (model === 'cluster') this.#membership.subscribe(subscriptionOf(retryTopic(group), '*', clock.nowMs()))
    await this.#observed.start()
    if (this.#state === 'started') await this.#membership.join().catch((error: unknown) => this.#failed(error))
  }

  /** Hands every message to `handler`. Resolves when the consumer has started; it runs until `close`. Errors: `CLIENT_OPTION`. */
  async run(handler: MessageHandler, options?: RunOptions): Promise<void> {
    checkFunction('handler', handler)
    const signal = signalOf('run', options)
    this.#checkOpen()
    if (this.#state === 'new') this.#checkSubscribed()
    await this.#outlet.handleBy(handler)
    signal?.addEventListener('abort', () => void this.close(), { once: true, signal: this.#core.closing })
    if (signal?.aborted === true) return this.close()
    if (this.#state === 'new') await this.start()
  }

  /**
   * One message at a time. Asking for the next settles the last; leaving the loop gives the last one back, and so does a `close`
   * beside it, which waits for handlers alone.
   */
  [Symbol.asyncIterator](): AsyncIterator<ReceivedMessage, undefined> {
    this.#checkOpen()
    if (this.#state === 'new') this.#checkSubscribed()
    return this.#outlet.iterate(async () => {
      if (this.#state === 'new') await this.start()
    })
  }

  /**
   * Takes and hands out nothing more until `resume`, as while a database is away: messages wait, and do not fail one after the other until
   * they are dead letters. What handlers have begun goes on.
   */
  pause(): void {
    this.#isPaused = true
  }

  resume(): void {
    this.#isPaused = false
    this.#popped?.resume()
    for (const feed of this.#membership.feeds) {
      feed.wake()
      this.#dispatcher.offer(feed)
    }
  }

  /**
   * Runs something that belongs to the message an iteration gave last: with OpenTelemetry its span, which lasts until the
   * message is settled, is the active one meanwhile.
   */
  within<T>(message: ReceivedMessage, run: () => T): T {
    return this.#observed.within(message, run)
  }

  /**
   * Commits what is consumed now, without waiting for the interval; with `autoCommit: false` all that was handled so far is.
   * Errors: those of the offset store.
   */
  async commit(): Promise<void> {
    for (const feed of this.#membership.feeds) feed.settleKept()
    const failure = await this.#membership.commit()
    if (failure !== undefined) throw failure
  }

  /**
   * Stops pulling, waits for the handlers that run (at most `closeTimeoutMs`), commits, leaves the group, closes. Safe to
   * call twice.
   * A handler that awaits it waits for itself until then: it may call it, and return.
   */
  close(): Promise<void> {
    this.#closed ??= this.#close()
    return this.#closed
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close()
  }

  async #failed(error: unknown): Promise<never> {
    await this.close()
    throw error
  }

  async #close(): Promise<void> {
    const wasStarted = this.#state === 'started'
    this.#state = 'closing'
    this.#membership.stop()
    await this.#dispatcher.stop(this.#options.closeTimeoutMs)
    await this.#popped?.whenAnswered()
    await Promise.all([wasStarted ? this.#membership.leave() : undefined, this.#observed.close()])
    this.#state = 'closed'
    this.#core.close()
  }

  #poppedFeeds(core: ClientCore, rates: ConsumerRates): PoppedFeeds {
    const { from, concurrency, suspendTimeoutMs: pollMs } = this.#options
    return new PoppedFeeds({
      core,
      options: { ...this.#options, isFromFirst: from === 'first', pollMs, popBatch: POP_BATCH },
      room: new PopCapacity(concurrency),
      rates,
      isPaused: () => this.#isPaused,
      onMessages: (feed) => this.#dispatcher.offer(feed),
    })
  }

  #checkSubscribed(): void {
    if (this.#membership.subscriptions.length > 0) return
    throw clientErrors.create('CLIENT_STATE', 'nothing is subscribed to')
  }

  #checkOpen(): void {
    if (this.#state === 'closing' || this.#state === 'closed') {
      throw clientErrors.create('CLIENT_CLOSED', 'the consumer is closed')
    }
  }
}
