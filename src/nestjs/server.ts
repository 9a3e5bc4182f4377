import { Server, type CustomTransportStrategy, type MessageHandler, type WritePacket } from '@nestjs/microservices'
import { isObservable, lastValueFrom, of, ReplaySubject, Subject, takeUntil, throwError, type Observable } from 'rxjs'
import { resolveConsumerOptions } from '../client/consumer/consumer-options.ts'
import { namespacedFields } from '../client/core/options.ts'
import { checkArgument } from '../client/core/validation.ts'
import {
  type AsyncCodec,
  clientErrors,
  type ClientHealth,
  LiteConsumer,
  type MessageContext,
  type Producer,
  PushConsumer,
  type PushConsumerOptions,
  type ReceivedMessage,
} from '../client/index.ts'
import type { Clock } from '../lib/clock.ts'
import { errorCode, errorMessage } from '../lib/errors.ts'
import type { Log } from '../lib/log.ts'
import { PropertyName } from '../message/properties.ts'
import { connectProducer, nestLog, NOT_CONNECTED, type RaftmqEvents, type RaftmqStatus } from './connection.ts'
import { RaftmqContext } from './context.ts'
import { codecSchema, decodePayload, encodeReply, errorReply } from './payload.ts'
import { filterOf, groupsOf, type Declaration, type Group, type Handler } from './subscriptions.ts'
import { TO_DEAD_LETTERS } from '../domain/rocketmq-constants.ts'

/** Binds a handler to this transport in an application with several: `@EventPattern('Orders', RAFTMQ_TRANSPORT)`. */
export const RAFTMQ_TRANSPORT: symbol = Symbol.for('raftmq')

/** Options of {@link RaftmqServer}: those of `PushConsumer`, and a codec. `log` defaults to Nest's logger. */
export interface RaftmqServerOptions extends PushConsumerOptions {
  /** Converts payloads and replies. Default: by content type; text, JSON or raw bytes. */
  readonly codec?: AsyncCodec<unknown> | undefined
}

/** The longest timeout of `Producer.request`. Also applies to a request without a valid TTL. */
const TTL_MAX_MS = 3_600_000
const WORST_FIRST = ['closed', 'unhealthy', 'starting', 'healthy'] as const

/**
 * A Nest microservice transport.
 *
 * ```ts
 * const strategy = new RaftmqServer({ namesrv: '127.0.0.1:9876', group: 'billing' })
 * const app = await NestFactory.createMicroservice(AppModule, { strategy })
 * await app.enableShutdownHooks().listen()
 * ```
 *
 * An event whose handler fails is retried and finally dead-lettered. A request whose handler fails gets an error reply.
 */
export class RaftmqServer extends Server<RaftmqEvents, RaftmqStatus> implements CustomTransportStrategy {
  override transportId: symbol = RAFTMQ_TRANSPORT
  readonly #options: PushConsumerOptions
  readonly #codec: AsyncCodec<unknown> | undefined
  readonly #clock: Clock
  readonly #log: Log
  readonly #declarations: Declaration[] = []
  readonly #consumers = new Map<string, PushConsumer | LiteConsumer>()
  readonly #healthChanges = new Subject<void>()
  #replier: Producer | undefined
  #started: Promise<void> | undefined
  #closing: Promise<void> | undefined

  /** @throws `CLIENT_OPTION` if an option is invalid. */
  constructor(options: RaftmqServerOptions) {
    super()
    const { codec, log = nestLog('RaftmqServer'), ...consumer } = { ...options }
    this.#options = { log, ...consumer }
    this.#clock = resolveConsumerOptions(this.#options).clock
    checkArgument('codec', codecSchema, codec)
    this.#codec = codec
    this.#log = log
  }

  /** The worst health of the consumers, with the problems of all. `closed` unless listening. */
  get health(): ClientHealth {
    const all = Array.from(this.#consumers.values(), ({ health }) => health)
    const status = WORST_FIRST.find((worst) => all.some((health) => health.status === worst))
    if (status !== undefined) return { status, problems: all.flatMap(({ problems }) => problems) }
    return this.#started === undefined ? NOT_CONNECTED : (this.#replier?.health ?? { status: 'starting', problems: [] })
  }

  /** Called by Nest. Unlike the base class, does not chain handlers: each has its own tags and group. */
  override addHandler(pattern: unknown, callback: MessageHandler, isEvent = false, options: object = {}): void {
    this.#declarations.push({ pattern, callback, isEvent, options })
    const route = typeof pattern === 'string' ? pattern : JSON.stringify(pattern)
    this.messageHandlers.set(route, Object.assign(callback, { isEventHandler: isEvent, extras: options }))
  }

  /** Called by Nest. Joins the consumer groups, and passes `CLIENT_OPTION` or a connection error to `callback`. */
  async listen(callback: (error?: unknown) => void): Promise<void> {
    try {
      await this.#closing
      this.#started ??= this.#start()
      await this.#started
    } catch (error) {
      await this.close()
      return callback(error)
    }
    callback()
  }

  /** Stops consuming, waits up to `closeTimeoutMs` for running handlers and their replies, and commits offsets. */
  close(): Promise<void> {
    this.#closing ??= this.#close().finally(() => {
      this.#closing = undefined
    })
    return this.#closing
  }

  /**
   * Calls `callback` whenever the status becomes `event`, and immediately if it is the current status; or when `health`
   * changes.
   */
  on(event: keyof RaftmqEvents, callback: RaftmqEvents['health']): void {
    if (event === 'health') this.#healthChanges.subscribe(() => callback(this.health))
    else this.status.subscribe((status) => status === event && callback(this.health))
  }

  /**
   * Returns the `PushConsumer` or `LiteConsumer` of each group, by name, for example to pause it. Empty unless
   * listening.
   */
  // oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- Nest's signature
  unwrap<T = ReadonlyMap<string, PushConsumer | LiteConsumer>>(): T {
    // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- Nest's signature
    return this.#consumers as T
  }

  async #start(): Promise<void> {
    const consumers = groupsOf(this.#declarations, this.#options, this.#log).map((group) => {
      const consumer = consumerOf(group)
      consumer.on('health', () => this.#healthChanges.next())
      this.#consumers.set(group.options.group, consumer)
      return { consumer, group }
    })
    const replier = await connectProducer(sharedOptions(this.#options))
    this.#replier = replier
    await Promise.all(
      consumers.map(({ consumer, group }) =>
        consumer.run((message, delivery) => this.#dispatch(group, replier, message, delivery)),
      ),
    )
    this._status$.next('connected')
  }

  async #close(): Promise<void> {
    if (this.#started === undefined) return
    await this.#started.catch(() => undefined)
    await Promise.all([...this.#consumers.values()].map((consumer) => consumer.close()))
    await this.#replier?.close()
    this.#consumers.clear()
    this.#started = undefined
    this._status$.next('disconnected')
  }

  async #dispatch(group: Group, replier: Producer, message: ReceivedMessage, delivery: MessageContext): Promise<void> {
    const { topic, tag = '' } = message
    const matching = group.handlersByTopic.get(topic)?.filter(({ tags }) => tags?.includes(tag) ?? true) ?? []
    // The retry of a dead letter names a topic that may have no handler. Fail rather than drop it.
    if (matching.length === 0) {
      throw clientErrors.create('CLIENT_STATE', `no handler for topic ${topic} and tag "${tag}"`)
    }
    const responder = matching.findLast(({ isEvent }) => !isEvent)
    const listeners = matching.filter(({ isEvent }) => isEvent)
    const contextOf = ({ pattern }: Handler): RaftmqContext => new RaftmqContext([message, delivery, pattern])
    if (responder !== undefined && message.property(PropertyName.REPLY_TO_CLIENT) !== undefined) {
      const context = contextOf(responder)
      return this.#withHooks(context, () => this.#respond(responder, context, replier))
    }
    // Wait for all handlers, or a retry could overlap with this delivery.
    const results = await Promise.allSettled(
      (listeners.length > 0 || responder === undefined ? listeners : [responder]).map((handler) => {
        const context = contextOf(handler)
        return this.#withHooks(context, async () =>
          lastValueFrom(await this.#call(handler, context), { defaultValue: undefined }),
        )
      }),
    )
    const failure = results.find((result) => result.status === 'rejected')
    if (failure === undefined) return
    // Exception filters replace errors with plain objects.
    const reason: unknown = failure.reason
    throw reason instanceof Error
      ? reason
      : new Error(errorMessage(Object(reason).message ?? reason), { cause: reason })
  }

  /** Calls the handler through Nest's guards, interceptors, pipes and filters. */
  async #call({ callback, codec = this.#codec }: Handler, context: RaftmqContext): Promise<Observable<unknown>> {
    let payload: unknown
    try {
      payload = decodePayload(context.getMessage(), codec)
      if (payload instanceof Promise) payload = await payload
    } catch (error) {
      // A retry cannot succeed, and would block an ordered queue forever.
      if (errorCode(error) === 'CLIENT_PAYLOAD') context.getDelivery().delayLevel = TO_DEAD_LETTERS
      throw error
    }
    const result: unknown = await callback(payload, context)
    return isObservable(result) ? result : of(result)
  }

  /** Never rejects: redelivering a request would repeat its side effects. */
  async #respond(handler: Handler, context: RaftmqContext, replier: Producer): Promise<void> {
    const request = context.getMessage()
    const { pattern, codec = this.#codec } = handler
    const fields = { pattern, messageId: request.messageId }
    const ttlMs = Math.min(Number(request.property(PropertyName.TTL)) || TTL_MAX_MS, TTL_MAX_MS)
    const remainingMs = Math.min(ttlMs, request.storeTimestampMs + ttlMs - this.#clock.nowMs())
    if (remainingMs <= 0) return this.#log.warn(fields, 'skipped a request whose sender has timed out')

    const deadlineMs = this.#clock.monotonicMs() + remainingMs
    // A promise cannot be cancelled, so await it even after the deadline: `concurrency` and shutdown must cover it.
    const results: Observable<unknown> = await this.#call(handler, context).catch((error: unknown) => {
      // The payload is malformed or an exception filter has thrown. Do not disclose the latter to the sender.
      this.#log.warn({ error: errorMessage(error), ...fields }, 'failed to handle a request')
      return throwError(() => errorReply(errorCode(error) === 'CLIENT_PAYLOAD' ? errorMessage(error) : undefined))
    })
    const stopped = new ReplaySubject<void>(1)
    let isStopped = false
    const stop = (): void => {
      isStopped = true
      stopped.next()
    }
    let sequence = 0
    const reply = async (packet: WritePacket): Promise<void> => {
      if (isStopped) return
      try {
        await replier.reply(request, encodeReply(packet, sequence, codec))
        sequence += 1
      } catch (error) {
        this.#log.warn({ error: errorMessage(error), ...fields }, 'failed to send a reply')
        stop()
        // The result may be too large or not serializable. Tell the sender rather than let it time out.
        await replier.reply(request, encodeReply({ err: errorReply() }, sequence, undefined)).catch(() => undefined)
      }
    }
    // The sender cannot cancel a stream, so end it when the sender stops waiting.
    const timer = this.#clock.after(Math.max(0, deadlineMs - this.#clock.monotonicMs()), stop)
    const { signal } = context.getDelivery()
    if (signal.aborted) stop()
    signal.addEventListener('abort', stop)
    await new Promise<void>((resolve) => {
      let previous = Promise.resolve()
      this.send(results.pipe(takeUntil(stopped)), (packet) => {
        previous = previous.then(() => reply(packet))
        if (packet.isDisposed === true) resolve(previous)
        return previous
      })
    })
    timer.cancel()
  }

  /** Runs `work` within the hooks that instrumentation libraries install. Early versions of Nest 11 have none. */
  async #withHooks(context: RaftmqContext, work: () => Promise<unknown>): Promise<void> {
    try {
      await new Promise((resolve, reject) => {
        const run = (): Promise<void> => work().then(resolve, reject)
        if (this.onProcessingStartHook === undefined) void run()
        else Promise.resolve(this.onProcessingStartHook(this.transportId, context, run)).catch(reject)
      })
    } finally {
      this.onProcessingEndHook?.(this.transportId, context)
    }
  }
}

/** The options that every client has. */
function sharedOptions(options: PushConsumerOptions) {
  const shared = Object.entries(options).filter(([name]) => Object.hasOwn(namespacedFields, name))
  return { namesrv: options.namesrv, group: options.group, ...Object.fromEntries(shared) }
}

function consumerOf({ options: { lite, ...options }, handlersByTopic }: Group): PushConsumer | LiteConsumer {
  if (lite === true) {
    const { concurrency, maxReconsumeTimes, invisibleMs, closeTimeoutMs, trace } = options
    const [topic = ''] = handlersByTopic.keys()
    return new LiteConsumer({
      ...sharedOptions(options),
      topic,
      concurrency,
      maxReconsumeTimes,
      invisibleMs,
      closeTimeoutMs,
      trace,
    })
  }
  const consumer = new PushConsumer(options)
  for (const [topic, handlers] of handlersByTopic) consumer.subscribe(topic, filterOf(handlers))
  return consumer
}
