/** The life cycle of a consumer that pops messages. */
import { oncePerTurn, type Timer } from '../../lib/clock.ts'
import { isRetryTopic, retryTopic } from '../../message/topic-name.ts'
import type { Route } from '../../remoting/route.ts'
import { brokerRequestRoutes } from '../core/broker-request-handlers.ts'
import {
  runBatchesOptions,
  signalOf,
  type RetryOptions,
  type RunBatchesOptions,
  type RunOptions,
} from '../core/call-options.ts'
import { ClientCore } from '../core/client-core.ts'
import { clientErrors, noRoute } from '../core/errors.ts'
import { FailureReporter } from '../core/failure-reporter.ts'
import { MonitoredClient } from '../core/health.ts'
import type { ReceivedMessage } from '../core/received-message.ts'
import { subscriptionOf, type SubscriptionData } from '../core/subscription.ts'
import { ConsumerRates } from '../core/topic-rates.ts'
import { consumedQueues } from '../core/topic-route.ts'
import { checkFunction } from '../core/validation.ts'
import { PopCapacity } from '../pop/popped-feed.ts'
import { PoppedFeeds } from '../pop/popped-feeds.ts'
import type { BatchHandler } from './batch-handling.ts'
import { ObservedHandling } from './observed-handling.ts'
import { consumerHeartbeat } from './consumer-heartbeat.ts'
import { HandlerScheduler } from './handler-scheduler.ts'
import { FailureHandling } from './failure-handling.ts'
import { sendBackVia } from './send-back.ts'
import type { MessageHandler } from './message-context.ts'
import { MessageOutlet } from './message-outlet.ts'
import type { ResolvedPopOptions } from './pop-options.ts'

const POP = 'CONSUME_POP'
/** Interval between route lookups for topics that do not exist yet. */
const TOPIC_LOOKUP_MS = 1_000

/**
 * What distinguishes one kind of consumer.
 * @internal
 */
export interface PoppingMode {
  /** Handlers for further requests from brokers. */
  readonly routes?: readonly Route<unknown>[]
  /** Runs once the routes are known, before the first pop. If it rejects, the consumer closes. */
  start(): Promise<void>
  /** Runs after the last acknowledgement. Never rejects. */
  stop?(): Promise<void>
}

/** The methods that {@link PopConsumer} and {@link LiteConsumer} share. */
export abstract class PoppingConsumer extends MonitoredClient implements AsyncIterable<ReceivedMessage> {
  readonly #options: ResolvedPopOptions
  readonly #core: ClientCore
  readonly #subscriptions: Map<string, SubscriptionData>
  readonly #mode: PoppingMode
  readonly #feeds: PoppedFeeds
  readonly #scheduler: HandlerScheduler
  readonly #observed: ObservedHandling
  readonly #outlet: MessageOutlet
  #state: 'new' | 'started' | 'closing' | 'closed' = 'new'
  #closed: Promise<void> | undefined
  #isPaused = false
  readonly #failures: FailureReporter
  #topicLookup: Timer | undefined

  /** @internal */
  protected constructor(options: ResolvedPopOptions, subscriptions: Map<string, SubscriptionData>, mode: PoppingMode) {
    super()
    this.#options = options
    this.#subscriptions = subscriptions
    this.#mode = mode
    const { clock, log, concurrency } = this.#options
    const rates = new ConsumerRates(clock)
    const core = new ClientCore({
      options: this.#options,
      // A follower that becomes leader notifies only the clients registered with it.
      heartbeatsFollowers: true,
      subscriptions: () => this.#subscriptions.values(),
      heartbeatData: (clientId) =>
        consumerHeartbeat(clientId, [...this.#subscriptions.values()], { ...this.#options, consumeType: POP }),
      routes: [
        ...(mode.routes ?? []),
        ...brokerRequestRoutes({
          member: { ...this.#options, consumeType: POP },
          startMs: clock.nowMs(),
          subscriptions: () => [...this.#subscriptions.values()],
          rates,
          onGroupChanged: (address) => this.#onGroupChanged(address),
          pulled: () => [],
          popped: () => this.#feeds.feeds,
          handleDirectly: (message) => this.#scheduler.handleDirectly(message),
        }),
      ],
    })
    this.#core = core
    this.monitor(core.health)
    this.#failures = new FailureReporter(this.#options, 'failed to look up a topic route')
    this.#feeds = new PoppedFeeds({
      core,
      options: { ...this.#options, isFromFirst: this.#options.from === 'first' },
      capacity: new PopCapacity(concurrency),
      rates,
      isPaused: () => this.#isPaused,
      onMessages: (feed) => this.#scheduler.offer(feed),
    })
    this.#observed = new ObservedHandling(core, this.#options)
    const failures = new FailureHandling({ ...this.#options, sendBack: sendBackVia(core, this.#options) })
    this.#scheduler = new HandlerScheduler({ options: this.#options, clock, log, failures })
    this.#outlet = new MessageOutlet(this.#scheduler, this.#observed, () => this.#feeds.whenSettled())
  }

  /** The ID that identifies this client to brokers. */
  get clientId(): string {
    return this.#core.clientId
  }

  /** @internal */
  protected get core(): ClientCore {
    return this.#core
  }

  /** @internal */
  protected get state(): 'new' | 'started' | 'closing' | 'closed' {
    return this.#state
  }

  /**
   * Starts popping. `run` and iteration call this implicitly. A `PopConsumer` does not fail if a server or topic is
   * unavailable, or the credentials are refused: see {@link health} and {@link checkHealth}.
   * @throws `CLIENT_STATE`, `CLIENT_CLOSED`; `CLIENT_REJECTED` if the broker rejects an SQL filter, and the error of a
   * `LiteConsumer` that cannot subscribe. The last two also close the consumer.
   */
  async start(): Promise<void> {
    this.#checkOpen()
    await this.#start()
  }

  /**
   * Starts the consumer and passes every message to `handler` until `close()`. Resolves once the consumer has started.
   * @throws `CLIENT_OPTION` and the errors of {@link start}.
   */
  async run(handler: MessageHandler, options?: RunOptions): Promise<void> {
    checkFunction('handler', handler)
    await this.#run(signalOf('run', options), () => this.#outlet.setHandler(handler))
  }

  /**
   * Like {@link run}, but passes the messages that have arrived to `handler` together. The consumer holds at most
   * `concurrency` messages, so that also limits a batch. See {@link BatchHandler} for partial failures.
   */
  async runBatches(handler: BatchHandler, options?: RunBatchesOptions): Promise<void> {
    checkFunction('handler', handler)
    const { signal, maxMessages } = runBatchesOptions(options)
    await this.#run(signal, () => this.#outlet.setBatchHandler(handler, maxMessages))
  }

  async #run(signal: AbortSignal | undefined, setHandler: () => Promise<void>): Promise<void> {
    this.#checkOpen()
    this.#checkSubscribed()
    await setHandler()
    signal?.addEventListener('abort', () => void this.close(), { once: true, signal: this.#core.closing })
    if (signal?.aborted === true) return this.close()
    await this.#start()
  }

  /**
   * Yields one message at a time. Requesting the next message acknowledges the previous one, unless it was passed to
   * {@link retry} or {@link deadLetter}. Exiting the loop releases it for redelivery and counts as one of its
   * `maxReconsumeTimes` retries. `close()` does not wait for the loop body.
   */
  [Symbol.asyncIterator](): AsyncIterator<ReceivedMessage, undefined> {
    this.#checkOpen()
    this.#checkSubscribed()
    return this.#outlet.iterate(() => this.#start())
  }

  /**
   * Fails the current message of a `for await` loop, as a handler does by throwing: it is redelivered after a delay, or
   * dead-lettered after `maxReconsumeTimes` retries. The loop continues.
   * @throws `CLIENT_STATE` for any other message; `CLIENT_OPTION`, `CLIENT_CLOSED`
   */
  async retry(message: ReceivedMessage, options?: RetryOptions): Promise<void> {
    this.#checkOpen()
    await this.#outlet.retry(message, options)
  }

  /**
   * Moves the current message of a `for await` loop to the group's dead-letter topic.
   * @throws `CLIENT_STATE` for any other message; `CLIENT_CLOSED`; a request error, after which the message is
   * redelivered.
   */
  async deadLetter(message: ReceivedMessage): Promise<void> {
    this.#checkOpen()
    await this.#outlet.deadLetter(message)
  }

  /**
   * Suspends popping and delivery until `resume()`. Running handlers continue. Buffered messages are redelivered,
   * possibly to other members, after `invisibleMs`.
   */
  pause(): void {
    this.#isPaused = true
  }

  /** Resumes consumption after {@link pause}. */
  resume(): void {
    this.#isPaused = false
    this.#feeds.resume()
  }

  /**
   * Calls `run` with the OpenTelemetry span of an iterated message, or one of a batch, active. The span ends when the
   * message is settled.
   */
  withSpan<T>(message: ReceivedMessage, run: () => T): T {
    return this.#observed.withSpan(message, run)
  }

  /**
   * Stops popping, waits up to `closeTimeoutMs` for running handlers and disconnects. Unfinished messages are
   * redelivered after `invisibleMs`. Idempotent. A handler may call `close()` but must not await it, or it blocks until
   * the timeout.
   */
  close(): Promise<void> {
    this.#closed ??= this.#close()
    return this.#closed
  }

  /** Calls {@link close}, for `await using` declarations. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close()
  }

  async #start(): Promise<void> {
    if (this.#state !== 'new') return
    this.#checkSubscribed()
    const { group, clock } = this.#options
    // The retry topic holds resent dead letters and messages sent back by pulling members.
    if (this.#options.isLite !== true) {
      this.#subscriptions.set(retryTopic(group), subscriptionOf(retryTopic(group), '*', clock.nowMs()))
    }
    this.#state = 'started'
    this.#core.start()
    await this.#observed.start()
    this.#core.routes.onChange(oncePerTurn(clock, () => this.#assignFeeds()))
    await Promise.allSettled([...this.#subscriptions.keys()].map((topic) => this.#core.routes.refresh(topic)))
    try {
      await this.#mode.start()
    } catch (error) {
      await this.close()
      throw error
    }
    // The consumer may have been closed during the awaits above.
    if (this.#isClosed()) return
    this.#assignFeeds()
    this.#topicLookup = this.#options.clock.every(TOPIC_LOOKUP_MS, () => this.#lookUpMissingTopics())
  }

  /** A notification from an unexpected address implies a new leader, so refresh the routes. */
  #onGroupChanged(address: string): void {
    const { routes } = this.#core
    if (routes.isLeader(address)) return
    for (const topic of this.#subscriptions.keys()) routes.refresh(topic).catch(() => undefined)
  }

  /** Retries topics that have no route yet; a producer may have created them since. */
  #lookUpMissingTopics(): void {
    const { routes } = this.#core
    for (const topic of this.#subscriptions.keys()) {
      if (routes.get(topic) !== undefined) continue
      routes.refresh(topic).then(
        (route) => {
          if (route === undefined && !isRetryTopic(topic)) this.#failures.report(noRoute(topic), { topic })
        },
        (error: unknown) => this.#failures.report(error, { topic }),
      )
    }
  }

  async #close(): Promise<void> {
    const wasStarted = this.#state === 'started'
    this.#state = 'closing'
    this.#topicLookup?.cancel()
    this.#feeds.dropAll()
    await this.#scheduler.stop(this.#options.closeTimeoutMs)
    await this.#feeds.whenSettled()
    if (wasStarted) await this.#mode.stop?.()
    const unregistering = wasStarted ? this.#core.unregisterAll({ consumerGroup: this.#options.group }) : undefined
    await Promise.all([unregistering, this.#observed.close()])
    await this.#feeds.finish()
    this.#state = 'closed'
    this.#core.close()
  }

  /**
   * Pops from all queues of a broker with one request. Ordered mode pops per queue, so that one blocked queue does not
   * delay the others.
   */
  #assignFeeds(): void {
    if (this.#state !== 'started') return
    this.#feeds.leaderChanged()
    for (const [topic, subscription] of this.#subscriptions) {
      const route = this.#core.routes.get(topic)
      const ofBrokers = [...(route?.brokers.keys() ?? [])].map((brokerName) => ({ topic, brokerName, queueId: -1 }))
      this.#feeds.assign(subscription, this.#options.ordered ? (route ? consumedQueues(route) : []) : ofBrokers)
    }
  }

  #checkSubscribed(): void {
    if (this.#subscriptions.size === 0) {
      throw clientErrors.create('CLIENT_STATE', 'the consumer has no subscriptions; call subscribe() first')
    }
  }

  #checkOpen(): void {
    if (this.#isClosed()) throw clientErrors.create('CLIENT_CLOSED', 'the consumer is closed')
  }

  /** A method, so that TypeScript does not narrow the state across awaits. */
  #isClosed(): boolean {
    return this.#state === 'closing' || this.#state === 'closed'
  }
}
