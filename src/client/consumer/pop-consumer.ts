/** Takes messages by POP: the broker keeps track of every single one, and no member of the group owns a queue. */
import { oncePerTurn } from '../../lib/clock.ts'
import type { Timer } from '../../lib/clock.ts'
import { isRetryTopic, retryTopic } from '../../message/topic-name.ts'
import { askedConsumer } from '../core/broker-request-handlers.ts'
import { signalOf } from '../core/call-options.ts'
import type { RunOptions } from '../core/call-options.ts'
import { ClientCore } from '../core/client-core.ts'
import { clientErrors, noRoute } from '../core/errors.ts'
import { checkFilters } from '../core/filter-check.ts'
import { checkTopicName } from '../core/names.ts'
import { checkFunction } from '../core/options.ts'
import type { ReceivedMessage } from '../core/received-message.ts'
import { subscriptionOf } from '../core/subscription.ts'
import type { Filter, SubscriptionData } from '../core/subscription.ts'
import { ConsumerRates } from '../core/topic-rates.ts'
import { FailureReporter } from '../core/failure-reporter.ts'
import { PopCapacity } from '../pop/pop-capacity.ts'
import { PoppedFeeds } from '../pop/popped-feeds.ts'
import { ObservedHandling } from '../producer/observed-handling.ts'
import { consumerHeartbeat } from './consumer-heartbeat.ts'
import { Dispatcher } from './dispatcher.ts'
import { FailureHandling } from './failure-handling.ts'
import type { MessageHandler } from './message-context.ts'
import { MessageOutlet } from './message-outlet.ts'
import { resolvePopOptions } from './pop-options.ts'
import type { PopConsumerOptions, ResolvedPopOptions } from './pop-options.ts'
import { sendBackVia } from './send-back.ts'

const POP = 'CONSUME_POP'
/** How often topics are looked for that are not there. */
const LOOK_MS = 1_000

/**
 * ```ts
 * const consumer = new PopConsumer({ namesrv: '127.0.0.1:9876', group: 'billing', from: 'first' })
 * consumer.subscribe('Orders')
 * await consumer.run(async (message) => { await bill(message) })
 * …
 * await consumer.close()
 * ```
 *
 * or, one message at a time, `for await (const message of consumer) …`.
 *
 * Delivery is at least once: a message whose handler fails, or is not done within `invisibleMs`, comes again. Messages come
 * in no order, unless `ordered` is set: then a queue gives nothing more until what it gave is acknowledged.
 */
export class PopConsumer implements AsyncIterable<ReceivedMessage> {
  readonly #options: ResolvedPopOptions
  readonly #core: ClientCore
  readonly #subscriptions = new Map<string, SubscriptionData>()
  readonly #feeds: PoppedFeeds
  readonly #dispatcher: Dispatcher
  readonly #observed: ObservedHandling
  readonly #outlet: MessageOutlet
  #state: 'new' | 'started' | 'closing' | 'closed' = 'new'
  #closed: Promise<void> | undefined
  #isPaused = false
  readonly #trouble: FailureReporter
  #looking: Timer | undefined

  /** Errors: `CLIENT_OPTION`. */
  constructor(options: PopConsumerOptions) {
    this.#options = resolvePopOptions(options)
    const { clock, log, concurrency } = this.#options
    const rates = new ConsumerRates(clock)
    const core = new ClientCore({
      options: this.#options,
      // One of them may lead next: it says so to whom it knows.
      isFollowerTold: true,
      heartbeatData: (clientId) =>
        consumerHeartbeat(clientId, [...this.#subscriptions.values()], { ...this.#options, consumeType: POP }),
      routes: askedConsumer({
        member: { ...this.#options, consumeType: POP },
        startMs: clock.nowMs(),
        subscriptions: () => [...this.#subscriptions.values()],
        rates,
        noticed: (address) => this.#noticed(address),
        pulled: () => [],
        popped: () => this.#feeds.feeds,
        handleDirectly: (message) => this.#dispatcher.handleDirectly(message),
      }),
    })
    this.#core = core
    this.#trouble = new FailureReporter(this.#options, 'looking for a topic fails')
    this.#feeds = new PoppedFeeds({
      core,
      options: { ...this.#options, isFromFirst: this.#options.from === 'first' },
      room: new PopCapacity(concurrency),
      rates,
      isPaused: () => this.#isPaused,
      onMessages: (feed) => this.#dispatcher.offer(feed),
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

  /** Adds a topic; before the start. Errors: `CLIENT_OPTION`, `CLIENT_STATE`, `CLIENT_MESSAGE_ILLEGAL`. */
  subscribe(topic: string, filter: Filter = '*'): this {
    checkTopicName(topic)
    if (this.#state !== 'new') throw clientErrors.create('CLIENT_STATE', `the consumer is ${this.#state}`)
    const { clock, namespace } = this.#options
    const subscription = subscriptionOf(namespace.wrap(topic), filter, clock.nowMs())
    this.#subscriptions.set(subscription.topic, subscription)
    return this
  }

  /**
   * Hands every message to `handler`. Resolves when the consumer has started; it runs until `close`. Errors: `CLIENT_OPTION`;
   * `CLIENT_REFUSED` for an SQL filter that brokers do not understand, after which the consumer is closed.
   */
  async run(handler: MessageHandler, options?: RunOptions): Promise<void> {
    checkFunction('handler', handler)
    const signal = signalOf('run', options)
    this.#checkOpen()
    this.#checkSubscribed()
    await this.#outlet.handleBy(handler)
    signal?.addEventListener('abort', () => void this.close(), { once: true, signal: this.#core.closing })
    if (signal?.aborted === true) return this.close()
    await this.#start()
  }

  /**
   * One message at a time. Asking for the next acknowledges the last; leaving the loop gives the last one back, and a `close` beside
   * it waits for handlers alone.
   */
  [Symbol.asyncIterator](): AsyncIterator<ReceivedMessage, undefined> {
    this.#checkOpen()
    this.#checkSubscribed()
    return this.#outlet.iterate(() => this.#start())
  }

  /**
   * Takes and hands out nothing more until `resume`, as while a database is away. What handlers have begun goes on; what was taken and waits
   * here comes again, to others too, after `invisibleMs`.
   */
  pause(): void {
    this.#isPaused = true
  }

  resume(): void {
    this.#isPaused = false
    this.#feeds.resume()
  }

  /**
   * Runs something that belongs to the message an iteration gave last: with OpenTelemetry its span, which lasts until the
   * message is settled, is the active one meanwhile.
   */
  within<T>(message: ReceivedMessage, run: () => T): T {
    return this.#observed.within(message, run)
  }

  /**
   * Takes no more messages and waits for the handlers, at most `closeTimeoutMs`. What they are not done with then comes
   * again after `invisibleMs`. Safe to call twice.
   * A handler that awaits it waits for itself until then: it may call it, and return.
   */
  close(): Promise<void> {
    this.#closed ??= this.#close()
    return this.#closed
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close()
  }

  async #start(): Promise<void> {
    if (this.#state !== 'new') return
    this.#checkSubscribed()
    const { group, clock } = this.#options
    // Dead letters that are sent again to the group, and what members that pull gave back.
    this.#subscriptions.set(retryTopic(group), subscriptionOf(retryTopic(group), '*', clock.nowMs()))
    this.#state = 'started'
    this.#core.start()
    await this.#observed.start()
    this.#core.routes.onChange(oncePerTurn(clock, () => this.#popEverywhere()))
    await Promise.allSettled([...this.#subscriptions.keys()].map((topic) => this.#core.routes.refresh(topic)))
    try {
      await checkFilters(this.#core, this.#options.group, [...this.#subscriptions.values()])
    } catch (error) {
      await this.close()
      throw error
    }
    // It may have been closed meanwhile.
    if (this.#isOver()) return
    this.#popEverywhere()
    this.#looking = this.#options.clock.every(LOOK_MS, () => this.#lookForTopics())
  }

  /** Another broker than the last leader gives notice: pops may be held where nobody leads any more. */
  #noticed(address: string): void {
    const { routes } = this.#core
    if (routes.isLeader(address)) return
    for (const topic of this.#subscriptions.keys()) routes.refresh(topic).catch(() => undefined)
  }

  /** Those that were not there yet: a send may have made them meanwhile. */
  #lookForTopics(): void {
    const { routes } = this.#core
    for (const topic of this.#subscriptions.keys()) {
      if (routes.get(topic) !== undefined) continue
      routes.refresh(topic).then(
        (route) => {
          if (route === undefined && !isRetryTopic(topic)) this.#trouble.met(noRoute(topic), { topic })
        },
        (error: unknown) => this.#trouble.met(error, { topic }),
      )
    }
  }

  async #close(): Promise<void> {
    const wasStarted = this.#state === 'started'
    this.#state = 'closing'
    this.#looking?.cancel()
    this.#feeds.dropAll()
    await this.#dispatcher.stop(this.#options.closeTimeoutMs)
    await this.#feeds.whenAnswered()
    const leaving = wasStarted ? this.#core.unregisterAll({ consumerGroup: this.#options.group }) : undefined
    await Promise.all([leaving, this.#observed.close()])
    this.#state = 'closed'
    this.#core.close()
  }

  /** A pop takes of all queues of a broker; in order of one, so that another one's messages need not wait for it. */
  #popEverywhere(): void {
    if (this.#state !== 'started') return
    this.#feeds.leaderChanged()
    for (const [topic, subscription] of this.#subscriptions) {
      const route = this.#core.routes.get(topic)
      const ofBrokers = [...(route?.brokers.keys() ?? [])].map((brokerName) => ({ topic, brokerName, queueId: -1 }))
      this.#feeds.assign(subscription, this.#options.ordered ? (route?.readQueues ?? []) : ofBrokers)
    }
  }

  #checkSubscribed(): void {
    if (this.#subscriptions.size === 0) throw clientErrors.create('CLIENT_STATE', 'nothing is subscribed to')
  }

  #checkOpen(): void {
    if (this.#isOver()) throw clientErrors.create('CLIENT_CLOSED', 'the consumer is closed')
  }

  /** Asked by call: what is awaited in between may change it. */
  #isOver(): boolean {
    return this.#state === 'closing' || this.#state === 'closed'
  }
}
