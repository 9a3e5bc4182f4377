/** Producer (RocketMQ DefaultMQProducer). */
import { toError } from '../../lib/errors.ts'
import { uniqueIdGenerator } from '../../message/message-id.ts'
import { PROPERTIES_BYTES_MAX } from '../../message/record.ts'
import type { Route } from '../../remoting/route.ts'
import { signalOf, type SendOptions } from '../core/call-options.ts'
import { ClientCore } from '../core/client-core.ts'
import { abortedError, clientErrors, noRoute } from '../core/errors.ts'
import { MonitoredClient } from '../core/health.ts'
import type { MessageQueue } from '../core/message-queue.ts'
import { checkTopicName } from '../core/names.ts'
import type { ReceivedMessage } from '../core/received-message.ts'
import { checkFunction } from '../core/validation.ts'
import { checkBatch, type ResultOf, sendMembers } from './batch-send.ts'
import { batchedSize, Batcher } from './batcher.ts'
import { aborted, type Done, failImmediately, failLater, noop, settling, unlessAborted } from './callbacks.ts'
import { type BatchBody, EncodedBatch } from './encoded-batch.ts'
import { checkMessage } from './message-check.ts'
import { observedSends, type ObservedSends } from './observed-sends.ts'
import { type Destination, prepareMessage, type OutgoingMessage, type PreparedMessage } from './outgoing-message.ts'
import { resolveProducerOptions, type ProducerOptions, type ResolvedProducerOptions } from './producer-options.ts'
import { checkedRecall, recallMessage, type RecallRequest } from './recall.ts'
import {
  PendingRequests,
  replyEnvelope,
  replyLimitsOf,
  requestProperties,
  sendReply,
  type ReplyMessage,
  type RequestOptions,
} from './requests.ts'
import { messageRequest, type SendDone, type SendRequest, type SendResult } from './send-request.ts'
import type { SendHandle } from './send.ts'
import { InFlight, Sender } from './sender.ts'
import { TracedSend } from './traced-send.ts'

/** Receives the outcome of {@link Producer.sendCallback}. Exactly one of its arguments is defined. */
export type SendCallback = SendDone

/**
 * Sends messages to topics.
 *
 * ```ts
 * const producer = new Producer({ namesrv: '127.0.0.1:9876', group: 'orders' })
 * await producer.start()
 * const { queueOffset } = await producer.send({ topic: 'Orders', body: 'hello', tag: 'new' })
 * await producer.close()
 * ```
 *
 * A message whose response was lost is resent, and a RaftMQ broker stores it only once (`idempotent`). Delivery to
 * consumers is at least once.
 */
export class Producer extends MonitoredClient {
  readonly #options: ResolvedProducerOptions
  readonly #core: ClientCore
  readonly #sender: Sender
  readonly #batcher: Batcher<SendResult, SendHandle | undefined> | undefined
  readonly #newMessageId: () => string
  readonly #requests: PendingRequests
  readonly #traced: TracedSend | undefined
  readonly #inFlight: InFlight
  readonly #capacity: SendCapacity
  #observed: ObservedSends | undefined
  /** The last validated topic name. A larger cache would cost more than validating again. */
  #validTopic: string | undefined
  #state: 'new' | 'started' | 'closing' | 'closed' = 'new'
  #closed: Promise<void> | undefined
  /** Aborted to cut a graceful close short. */
  readonly #forceClose = new AbortController()

  /**
   * `extras` is for internal use.
   * @throws `CLIENT_OPTION` if an option is invalid.
   */
  constructor(options: ProducerOptions, extras?: ProducerExtras) {
    super()
    this.#options = resolveProducerOptions(options)
    const { clock, random, group, batch, trace } = this.#options
    this.#requests = new PendingRequests({ clock, max: this.#options.maxInFlight })
    this.#core = new ClientCore({
      options: this.#options,
      routes: [...this.#requests.routes(), ...(extras?.routes ?? [])],
      heartbeatData: (clientID) => ({ clientID, producerDataSet: [{ groupName: group }], consumerDataSet: [] }),
    })
    this.monitor(this.#core.health)
    const empty = { messages: 0, bytes: 0 }
    const hooks = { batched: () => this.#batcher ?? empty, freed: () => this.#capacity.wake() }
    this.#inFlight = new InFlight({ limits: this.#options, ...hooks })
    this.#capacity = new SendCapacity(
      (bytes) => this.#state !== 'closed' && this.#inFlight.overload(1, bytes) !== undefined,
    )
    this.#sender = new Sender(this.#core, this.#options, this.#inFlight)
    this.#newMessageId = uniqueIdGenerator({ clock, random, ...this.#core.identity })
    const leader = (brokerName: string): string | undefined => this.#core.routes.leader(brokerName)
    if (trace) this.#traced = new TracedSend({ ...this.#options, leader, send: (rows) => this.#sendTrace(rows) })
    extras?.attach(this.#core, this.#traced)
    if (batch !== undefined) {
      this.#batcher = new Batcher({
        clock,
        limits: batch,
        sendBatch: (to, body, done) => void this.#sendMembers(to, body, done),
        sendSingle: (to, prepared, done) => this.#sender.send(this.#request(to, prepared, true), done),
        cancel: (handle, error) => this.#sender.cancel(handle, error),
        flushed: () => this.#sender.flush(),
        inFlight: () => this.#inFlight.messages,
      })
    }
  }

  /** The ID that identifies this client to brokers. */
  get clientId(): string {
    return this.#core.clientId
  }

  /** Number of messages in flight. An aborted message counts until its batch completes. */
  get inFlight(): number {
    return this.#inFlight.messages + (this.#batcher?.messages ?? 0)
  }

  /**
   * Backpressure for pipelined sends: resolves when another message fits within `maxInFlight` and `maxInFlightBytes`,
   * or when the producer closes. Send immediately afterwards. `bytes` is the size of the next message's body and
   * properties; it defaults to the maximum.
   */
  waitForCapacity(bytes = this.#options.maxBodyBytes + PROPERTIES_BYTES_MAX): Promise<void> {
    return this.#capacity.whenFree(Math.min(bytes, this.#options.maxInFlightBytes))
  }

  /**
   * Starts the producer, without waiting for a server: see {@link health} and {@link checkHealth}.
   * @throws `CLIENT_STATE` if it was already started.
   */
  async start(): Promise<void> {
    if (this.#state !== 'new') throw clientErrors.create('CLIENT_STATE', `the producer is ${this.#state}`)
    this.#state = 'started'
    this.#core.start()
    this.#observed = await observedSends(this.#core, this.#traced)
  }

  /**
   * Sends a message and resolves once it is stored. A SYNC_MASTER can return another status than `SEND_OK`, which
   * {@link confirmed} turns into an error.
   * @throws A {@link ClientError}. After `CLIENT_OUTCOME_UNKNOWN`, `CLIENT_ABORTED` or `CLIENT_CLOSED` the message may
   * have been stored (see {@link mayBeStored}); after any other error it was not.
   */
  send(message: OutgoingMessage, options?: SendOptions): Promise<SendResult> {
    return new Promise((resolve, reject) => {
      const signal = signalOf('send', options)
      const done = settling(resolve, reject)
      if (signal === undefined) this.#start(message, done)
      else unlessAborted(signal, done, (ended) => this.#start(message, ended))
    })
  }

  /**
   * Sends a request and resolves with the reply that a consumer sends using {@link reply}.
   * @throws The errors of {@link send}; `CLIENT_NO_REPLY` on timeout. After a timeout or an abort, the request may
   * still have been processed.
   */
  async request(message: OutgoingMessage, options: RequestOptions = {}): Promise<ReplyMessage> {
    const limits = replyLimitsOf(options)
    this.#checkStarted()
    checkMessage(message)
    const correlationId = this.#newMessageId()
    const properties = requestProperties({ correlationId, clientId: this.clientId, ...limits })
    const reply = this.#requests.wait(correlationId, limits)
    const fail = (error: unknown): void => this.#requests.fail(correlationId, toError(error))
    // Register first: brokers route replies using the client's heartbeat registration.
    await Promise.race([reply, this.register(message.topic).catch(fail)])
    const cancel = this.#start({ ...message, properties: { ...message.properties, ...properties } }, (error) => {
      if (error !== undefined) fail(error)
    })
    // Cancel an unsent request once its caller stops waiting, so that it cannot race with the caller's retry.
    void reply.catch(cancel)
    return reply
  }

  /**
   * Registers with the topic's brokers, so that they can push replies and transaction checks to this client. Called
   * implicitly when needed.
   */
  async register(topic: string): Promise<void> {
    this.#checkStarted()
    await this.#core.register(await this.#sender.findRoute(topic))
  }

  /**
   * Cancels a message that was scheduled with `delayMs` or `deliverAt` and is not yet due. Idempotent.
   * @throws `CLIENT_MESSAGE_ILLEGAL` for a malformed handle; `CLIENT_REJECTED` if the message is already due.
   */
  async recall(request: RecallRequest): Promise<void> {
    const { topic, recallHandle } = checkedRecall(request)
    this.#checkStarted()
    const recall = (): Promise<void> =>
      recallMessage(this.#core, { topic, recallHandle, ...this.#options }, (messageId, isSuccess) =>
        this.#traced?.recalled({ topic, messageId }, isSuccess),
      )
    await (this.#observed?.settle('recall', topic, recall) ?? recall())
  }

  /**
   * Replies to a request received by a consumer. Resolves once the reply has reached the requester.
   * @throws `CLIENT_MESSAGE_ILLEGAL` if `request` is not a request; `CLIENT_REJECTED` if the requester is gone. Catch
   * the latter in handlers to avoid a pointless redelivery.
   */
  async reply(request: ReceivedMessage, reply: Pick<OutgoingMessage, 'body' | 'properties' | 'flag'>): Promise<void> {
    this.#checkStarted()
    const { topic, properties } = replyEnvelope(request)
    const message = { ...reply, topic, properties: { ...reply.properties, ...properties } }
    checkMessage(message)
    const prepared = prepareMessage(message, this.#newMessageId(), this.#options)
    await sendReply(this.#core, request, { ...this.#request(message, prepared), topic }, this.#options)
  }

  /**
   * Callback variant of {@link send}, with less overhead per message. `done` is called exactly once, possibly
   * synchronously. Use `AsyncResource.bind` to preserve `AsyncLocalStorage` context.
   * @throws `CLIENT_OPTION` if `done` is not a function.
   */
  sendCallback(message: OutgoingMessage, done: SendCallback): void {
    checkFunction('done', done)
    this.#start(message, done)
  }

  /**
   * Sends a message without waiting for an acknowledgement. Returns whether it was written to a connection, which does
   * not guarantee that it is stored.
   */
  async sendOneway(message: OutgoingMessage): Promise<boolean> {
    this.#checkStarted()
    checkMessage(message)
    checkTopicName(message.topic)
    const send = (observed: OutgoingMessage): Promise<boolean> => {
      const prepared = prepareMessage(observed, this.#newMessageId(), this.#options)
      this.#batcher?.flushBefore(observed)
      return this.#sender.sendOneway(this.#request(observed, prepared))
    }
    return this.#observed?.oneway(message, send) ?? send(message)
  }

  /**
   * Stores messages contiguously in one queue; they succeed or fail together. Results are in input order.
   * @throws The errors of {@link send}; `CLIENT_MESSAGE_ILLEGAL` for mixed topics or queues, delayed messages or a
   * batch larger than `maxBodyBytes`.
   */
  async sendBatch(messages: readonly OutgoingMessage[], options?: SendOptions): Promise<SendResult[]> {
    const signal = signalOf('sendBatch', options)
    const first = checkBatch(messages)
    if (first === undefined) return []
    if (signal?.aborted === true) throw abortedError(signal)
    this.#checkStarted()
    checkTopicName(first.topic)
    const observed = this.#observed?.beginBatch(messages)
    // Batched messages are not compressed, because the batch format has no per-message sysFlag.
    const plain = { ...this.#options, compressOverBytes: Number.POSITIVE_INFINITY }
    const members = (observed?.messages ?? messages).map((one) => prepareMessage(one, this.#newMessageId(), plain))
    const batch = EncodedBatch.of(members).whole()
    this.#batcher?.flushBefore(first)
    return new Promise((resolve, reject) => {
      const settle = settling(resolve, reject)
      const done: Done<ResultOf> = (error, resultOf) => {
        const results = resultOf && batch.ids.map((_, n) => resultOf(n))
        observed?.done(error, results)
        settle(error, results)
      }
      if (signal === undefined) this.#sendMembers(first, batch, done)
      else unlessAborted(signal, done, (ended) => this.#sendMembers(first, batch, ended))
    })
  }

  /**
   * Lists the writable queues of a topic in a stable order, for use as a message's `queue`.
   * @throws `CLIENT_NO_ROUTE` if the topic does not exist and cannot be auto-created.
   */
  async queues(topic: string): Promise<readonly MessageQueue[]> {
    this.#checkStarted()
    checkTopicName(topic)
    const route = await this.#sender.findRoute(topic)
    if (route === undefined) throw noRoute(topic)
    return route.writeQueues.map((queue) => this.#options.namespace.unwrapQueue(queue))
  }

  /**
   * Stops accepting messages, waits for those in flight (at most `sendTimeoutMs`), unregisters and disconnects.
   * Aborting `signal` fails the remaining sends immediately. Idempotent.
   */
  async close(options?: SendOptions): Promise<void> {
    const signal = signalOf('close', options)
    if (signal?.aborted === true) this.#forceClose.abort()
    signal?.addEventListener('abort', () => this.#forceClose.abort(), { once: true, signal: this.#core.closing })
    this.#closed ??= this.#close()
    await this.#closed
  }

  /** Calls {@link close}, for `await using` declarations. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close()
  }

  async #close(): Promise<void> {
    const wasStarted = this.#state === 'started'
    this.#state = 'closing'
    const { signal } = this.#forceClose
    if (wasStarted) {
      this.#batcher?.flush()
      await Promise.race([this.#sender.whenIdle(), aborted(signal)])
      await Promise.race([this.#traced?.flush(), aborted(signal)])
      const unregistering = signal.aborted
        ? undefined
        : this.#core.unregisterAll({ producerGroup: this.#options.group })
      await Promise.race([unregistering, aborted(signal)])
    }
    this.#state = 'closed'
    this.#requests.close()
    this.#core.close()
    this.#sender.close()
    this.#capacity.wake()
  }

  #start(message: OutgoingMessage, done: SendCallback): (error: Error) => void {
    try {
      checkMessage(message)
    } catch (error) {
      return failImmediately(error, done)
    }
    const observed = this.#observed?.begin(message, done)
    return observed === undefined ? this.#startNow(message, done) : this.#startNow(observed.message, observed.done)
  }

  #startNow(message: OutgoingMessage, done: SendCallback): (error: Error) => void {
    const stateError = this.#stateError()
    if (stateError !== undefined) return failImmediately(stateError, done)
    let prepared: PreparedMessage
    try {
      if (message.topic !== this.#validTopic) checkTopicName(message.topic)
      this.#validTopic = message.topic
      prepared = prepareMessage(message, this.#newMessageId(), this.#options)
    } catch (error) {
      return failImmediately(error, done)
    }
    const batcher = this.#batcher
    if (batcher?.accepts(message, prepared) === true) {
      const overload = this.#inFlight.overload(1, batchedSize(prepared))
      if (overload === undefined) return batcher.add(message, prepared, done)
      failLater(this.#options.clock, overload, done)
      return noop
    }
    batcher?.flushBefore(message)
    const handle = this.#sender.send(this.#request(message, prepared), done)
    return (error) => this.#sender.cancel(handle, error)
  }

  /** Trace messages bypass batching and can be sent while the producer is closing. */
  #sendTrace(message: OutgoingMessage): Promise<SendResult> {
    const prepared = prepareMessage(message, this.#newMessageId(), this.#options)
    return new Promise((resolve, reject) => {
      this.#sender.send(this.#request(message, prepared), settling(resolve, reject))
    })
  }

  #request(message: Destination, prepared: PreparedMessage, isCombinable = false): SendRequest {
    const { clock, namespace } = this.#options
    return messageRequest(message, prepared, { bornMs: clock.nowMs(), isCombinable, namespace })
  }

  #sendMembers(to: Destination, batch: BatchBody, done: Done<ResultOf>): (error: Error) => void {
    return sendMembers({ sender: this.#sender, options: this.#options }, to, batch, done)
  }

  #checkStarted(): void {
    const error = this.#stateError()
    if (error !== undefined) throw error
  }

  #stateError(): Error | undefined {
    if (this.#state === 'started') return undefined
    if (this.#state === 'new') {
      return clientErrors.create('CLIENT_STATE', 'the producer is not started; call start() first')
    }
    return clientErrors.create('CLIENT_CLOSED', 'the producer is closed')
  }
}

/** Internal hooks used by `TransactionProducer`. */
interface ProducerExtras {
  /** Additional handlers for broker requests. */
  readonly routes: readonly Route<unknown>[]
  /** Called during construction, before anything is sent. */
  readonly attach: (core: ClientCore, trace: TracedSend | undefined) => void
}

/** Admits waiters for in-flight capacity one at a time. Waking all of them would overload the producer again. */
class SendCapacity {
  readonly #isFull: (bytes: number) => boolean
  /** The last waiter. Each waiter checks capacity only after its predecessor has sent. */
  #last: Promise<void> = Promise.resolve()
  #wake: (() => void) | undefined

  /** `isFull` returns whether a message of the given size would be rejected. */
  constructor(isFull: (bytes: number) => boolean) {
    this.#isFull = isFull
  }

  /** Resolves when a message of the given size fits. The caller must send immediately. */
  whenFree(bytes: number): Promise<void> {
    this.#last = this.#last.then(() => this.#free(bytes))
    return this.#last
  }

  /** Signals that capacity may be available. */
  wake(): void {
    this.#wake?.()
  }

  async #free(bytes: number): Promise<void> {
    while (this.#isFull(bytes)) {
      await new Promise<void>((resolve) => {
        this.#wake = resolve
      })
    }
    this.#wake = undefined
  }
}
