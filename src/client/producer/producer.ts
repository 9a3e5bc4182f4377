/** Sends messages. */
import { uniqueIds } from '../../message/message-id.ts'
import { checkBatch, sendMembers } from './batch-send.ts'
import { Batcher, weight, type BatchDone } from './batcher.ts'
import { signalOf, type SendOptions } from '../core/call-options.ts'
import { ClientCore } from '../core/client-core.ts'
import { PROPERTIES_BYTES_MAX } from '../../message/record.ts'
import { abortedError, clientErrors, noRoute } from '../core/errors.ts'
import type { MessageQueue } from '../core/message-queue.ts'
import { resolveProducerOptions, type ProducerOptions, type ResolvedProducerOptions } from './producer-options.ts'
import { checkTopicName } from '../core/names.ts'
import { checkFunction } from '../core/options.ts'
import { InFlight } from './in-flight.ts'
import { checkMessage } from './message-check.ts'
import { prepareMessage, type OutgoingMessage, type PreparedMessage } from './outgoing-message.ts'
import type { ProducerExtras } from './producer-extras.ts'
import { toError } from '../../lib/errors.ts'
import { aborted, nothing, refused, refusedLater, settle, unlessAborted } from './settling.ts'
import { checkedRecall, recallMessage, type RecallRequest } from './recall.ts'
import { observedSends, type ObservedSends } from './observed-sends.ts'
import { sendReply } from './reply.ts'
import { PendingRequests, replyEnvelope, replyTermsOf, requestProperties } from './requests.ts'
import type { ReplyMessage, RequestOptions } from './requests.ts'
import type { ReceivedMessage } from '../core/received-message.ts'
import type { SendHandle } from './send.ts'
import { SendCapacity } from './send-capacity.ts'
import { Sender } from './sender.ts'
import { TracedSend } from './traced-send.ts'
import { messageRequest, type SendDone, type SendRequest, type SendResult } from './send-request.ts'

export type SendCallback = SendDone

/**
 * ```ts
 * const producer = new Producer({ namesrv: '127.0.0.1:9876', group: 'orders' })
 * await producer.start()
 * const { queueOffset } = await producer.send({ topic: 'Orders', body: 'hello', tag: 'new' })
 * await producer.close()
 * ```
 *
 * Delivery is at least once. With `retryUndecided` (the default) a message whose answer was lost is sent again and may be
 * stored twice; consumers tell by `messageId`.
 */
export class Producer {
  readonly #options: ResolvedProducerOptions
  readonly #core: ClientCore
  readonly #sender: Sender
  readonly #batcher: Batcher<SendResult, SendHandle | undefined> | undefined
  readonly #newMessageId: () => string
  readonly #requests: PendingRequests
  readonly #traced: TracedSend | undefined
  readonly #inFlight: InFlight
  readonly #room: SendCapacity
  #observed: ObservedSends | undefined
  /** Of the last message. To look one up among thousands costs more than to check it again. */
  #legalTopic: string | undefined
  #state: 'new' | 'started' | 'closing' | 'closed' = 'new'
  #closed: Promise<void> | undefined
  /** Fires when a close has no more time. */
  readonly #hurry = new AbortController()

  /** Errors: `CLIENT_OPTION`. */
  constructor(options: ProducerOptions, extras?: ProducerExtras) {
    this.#options = resolveProducerOptions(options)
    const { clock, random, group, batch, trace } = this.#options
    this.#requests = new PendingRequests({ clock, max: this.#options.maxInFlight })
    this.#core = new ClientCore({
      options: this.#options,
      routes: [...this.#requests.routes(), ...(extras?.routes ?? [])],
      heartbeatData: (clientID) => ({ clientID, producerDataSet: [{ groupName: group }], consumerDataSet: [] }),
    })
    const none = { messages: 0, bytes: 0 }
    const turn = { gathered: () => this.#batcher ?? none, freed: () => this.#room.look() }
    this.#inFlight = new InFlight({ limits: this.#options, ...turn })
    this.#room = new SendCapacity(
      (bytes) => this.#state !== 'closed' && this.#inFlight.overload(1, bytes) !== undefined,
    )
    this.#sender = new Sender(this.#core, this.#options, this.#inFlight)
    this.#newMessageId = uniqueIds({ clock, random, ...this.#core.identity })
    const leader = (brokerName: string): string | undefined => this.#core.routes.leader(brokerName)
    if (trace) this.#traced = new TracedSend({ ...this.#options, leader, send: (rows) => this.#sendRows(rows) })
    extras?.attach(this.#core, this.#traced)
    if (batch !== undefined) {
      this.#batcher = new Batcher({
        clock,
        limits: batch,
        sendBatch: (first, members, done) => void this.#sendMembers(first, members, done),
        sendAlone: (first, prepared, done) => this.#sender.send(this.#request(first, prepared, true), done),
        giveUp: (alone, error) => this.#sender.giveUp(alone, error),
        flushed: () => this.#sender.flush(),
        inFlight: () => this.#inFlight.messages,
      })
    }
  }

  /** This client's name as brokers see it. */
  get clientId(): string {
    return this.#core.clientId
  }

  /** Messages sent and not settled; one that was given up while its batch is on its way counts until that is settled. */
  get inFlight(): number {
    return this.#inFlight.messages + (this.#batcher?.messages ?? 0)
  }

  /**
   * Resolves when one more message may be in flight (`maxInFlight`, `maxInFlightBytes`), or the producer is closed: for who
   * sends the next message, at once then, without waiting for the last one. `bytes`: of its body and its properties; default:
   * the most that it may have.
   */
  whenRoom(bytes = this.#options.maxBodyBytes + PROPERTIES_BYTES_MAX): Promise<void> {
    return this.#room.whenFree(Math.min(bytes, this.#options.maxInFlightBytes))
  }

  /** Makes the producer ready. Connections are made when they are needed. */
  async start(): Promise<void> {
    if (this.#state !== 'new') throw clientErrors.create('CLIENT_STATE', `the producer is ${this.#state}`)
    this.#state = 'started'
    this.#core.start()
    this.#observed = await observedSends(this.#options, this.#traced)
  }

  /**
   * Sends one message and waits until it is stored. Errors: `CLIENT_UNDECIDED` when it may or may not be stored, the
   * others of the table when it certainly is not.
   */
  send(message: OutgoingMessage, options?: SendOptions): Promise<SendResult> {
    return new Promise((resolve, reject) => {
      const signal = signalOf('send', options)
      const done: SendDone = (error, result) => settle(resolve, reject, error, result)
      if (signal === undefined) this.#start(message, done)
      else unlessAborted(signal, done, (ended) => this.#start(message, ended))
    })
  }

  /**
   * Sends a request and waits for the reply that a consumer gives with `reply`. Errors: those of `send`;
   * `CLIENT_NO_REPLY` when none came in time, `CLIENT_ABORTED`: the request may have been handled.
   */
  async request(message: OutgoingMessage, options: RequestOptions = {}): Promise<ReplyMessage> {
    const terms = replyTermsOf(options)
    this.#checkStarted()
    checkMessage(message)
    const correlationId = this.#newMessageId()
    const properties = requestProperties({ correlationId, clientId: this.clientId, ...terms })
    const reply = this.#requests.wait(correlationId, terms)
    const fail = (error: unknown): void => this.#requests.fail(correlationId, toError(error))
    // A broker knows where replies go from this client's heartbeat: that comes first.
    await Promise.race([reply, this.introduce(message.topic).catch(fail)])
    const giveUp = this.#start({ ...message, properties: { ...message.properties, ...properties } }, (error) => {
      if (error !== undefined) fail(error)
    })
    // What has not left by then is handled for nobody, and maybe beside the next request for the same.
    void reply.catch(giveUp)
    return reply
  }

  /** Has the topic's brokers know this client, for what they send it by themselves: see `ClientCore.introduce`. */
  async introduce(topic: string): Promise<void> {
    this.#checkStarted()
    await this.#core.introduce(await this.#sender.findRoute(topic))
  }

  /**
   * Takes back a message that was sent with `delayMs` or `deliverAt` and is not due yet: it is not delivered. Taken back
   * twice it is as once. Errors: `CLIENT_REFUSED` when its time is over, or the handle is none.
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
   * Replies to a request that a consumer took. Resolves when the one that asked has the reply. Errors:
   * `CLIENT_MESSAGE_ILLEGAL` for a message that is no request, `CLIENT_REFUSED` when nobody waits for it any more: from a handler
   * that fails for it the request would come again, for nobody.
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
   * As `send`, without a promise: for programs that keep thousands of messages in flight. `done` is called exactly once,
   * and may be called before this returns. It does not see the caller's `AsyncLocalStorage`, unless it goes through `AsyncResource.bind`.
   * Errors: `CLIENT_OPTION` for what cannot be called.
   */
  sendCallback(message: OutgoingMessage, done: SendCallback): void {
    checkFunction('done', done)
    this.#start(message, done)
  }

  /** Sends and waits for nothing. True: it left this process; nobody tells whether it arrived. */
  async sendOneway(message: OutgoingMessage): Promise<boolean> {
    this.#checkStarted()
    checkMessage(message)
    checkTopicName(message.topic)
    const prepared = prepareMessage(message, this.#newMessageId(), this.#options)
    this.#batcher?.flushBefore(message)
    return this.#sender.sendOneway(this.#request(message, prepared))
  }

  /**
   * Sends messages of one topic as one batch: stored next to each other in one queue, acknowledged or refused together.
   * Results are in the order of the messages. Errors: as `send`; `CLIENT_MESSAGE_ILLEGAL` for mixed topics, delays, or a
   * batch over `maxBodyBytes`.
   */
  async sendBatch(messages: readonly OutgoingMessage[], options?: SendOptions): Promise<SendResult[]> {
    const signal = signalOf('sendBatch', options)
    const first = checkBatch(messages)
    if (first === undefined) return []
    if (signal?.aborted === true) throw abortedError(signal)
    this.#checkStarted()
    checkTopicName(first.topic)
    const observed = this.#observed?.beginBatch(messages)
    const members = (observed?.messages ?? messages).map((message) => this.#prepareMember(message))
    this.#batcher?.flushBefore(first)
    return new Promise((resolve, reject) => {
      const done = (error: Error | undefined, results: SendResult[] | undefined): void => {
        observed?.done(error, results)
        settle(resolve, reject, error, results)
      }
      if (signal === undefined) this.#sendMembers(first, members, done)
      else unlessAborted(signal, done, (ended) => this.#sendMembers(first, members, ended))
    })
  }

  /** The queues of a topic that may be written, always in one order: for callers that choose one themselves. */
  async queues(topic: string): Promise<readonly MessageQueue[]> {
    this.#checkStarted()
    checkTopicName(topic)
    const route = await this.#sender.findRoute(topic)
    if (route === undefined) throw noRoute(topic)
    return route.writeQueues.map((queue) => this.#options.namespace.unwrapQueue(queue))
  }

  /**
   * Takes no more messages, waits for those in flight (each ends within `sendTimeoutMs`), says goodbye to the brokers and
   * closes. With `signal`, what is still in flight when it fires fails. Called again, it waits for the same end.
   */
  async close(options?: SendOptions): Promise<void> {
    const signal = signalOf('close', options)
    if (signal?.aborted === true) this.#hurry.abort()
    signal?.addEventListener('abort', () => this.#hurry.abort(), { once: true, signal: this.#core.closing })
    this.#closed ??= this.#close()
    await this.#closed
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close()
  }

  async #close(): Promise<void> {
    const wasStarted = this.#state === 'started'
    this.#state = 'closing'
    const { signal } = this.#hurry
    if (wasStarted) {
      this.#batcher?.flush()
      await Promise.race([this.#sender.whenIdle(), aborted(signal)])
      await Promise.race([this.#traced?.flush(), aborted(signal)])
      const goodbye = signal.aborted ? undefined : this.#core.unregisterAll({ producerGroup: this.#options.group })
      await Promise.race([goodbye, aborted(signal)])
    }
    this.#state = 'closed'
    this.#requests.close()
    this.#core.close()
    this.#sender.close()
    this.#room.look()
  }

  #start(message: OutgoingMessage, done: SendCallback): (error: Error) => void {
    try {
      checkMessage(message)
    } catch (error) {
      return refused(error, done)
    }
    const observed = this.#observed?.begin(message, done)
    return observed === undefined ? this.#startNow(message, done) : this.#startNow(observed.message, observed.done)
  }

  #startNow(message: OutgoingMessage, done: SendCallback): (error: Error) => void {
    const refusal = this.#refusal()
    if (refusal !== undefined) return refused(refusal, done)
    let prepared: PreparedMessage
    try {
      if (message.topic !== this.#legalTopic) checkTopicName(message.topic)
      this.#legalTopic = message.topic
      prepared = prepareMessage(message, this.#newMessageId(), this.#options)
    } catch (error) {
      return refused(error, done)
    }
    const batcher = this.#batcher
    if (batcher?.takes(message, prepared) === true) {
      const overload = this.#inFlight.overload(1, weight(prepared))
      if (overload === undefined) return batcher.add(message, prepared, done)
      refusedLater(this.#options.clock, overload, done)
      return nothing
    }
    batcher?.flushBefore(message)
    const handle = this.#sender.send(this.#request(message, prepared), done)
    return (error) => this.#sender.giveUp(handle, error)
  }

  /** Rows of the trace leave by themselves, also while the producer closes. */
  #sendRows(message: OutgoingMessage): Promise<SendResult> {
    const prepared = prepareMessage(message, this.#newMessageId(), this.#options)
    return new Promise((resolve, reject) => {
      this.#sender.send(this.#request(message, prepared), (error, result) => settle(resolve, reject, error, result))
    })
  }

  #request(message: OutgoingMessage, prepared: PreparedMessage, isGathered = false): SendRequest {
    const { clock, namespace } = this.#options
    return messageRequest(message, prepared, { bornMs: clock.nowMs(), isGathered, namespace })
  }

  /** Members of a batch are not compressed: its format has no place for their sysFlag. */
  #prepareMember(message: OutgoingMessage): PreparedMessage {
    const options = { ...this.#options, compressOverBytes: Number.POSITIVE_INFINITY }
    return prepareMessage(message, this.#newMessageId(), options)
  }

  #sendMembers(
    first: OutgoingMessage,
    members: readonly PreparedMessage[],
    done: BatchDone<SendResult>,
  ): (error: Error) => void {
    return sendMembers({ sender: this.#sender, options: this.#options }, { first, members }, done)
  }

  #checkStarted(): void {
    const refusal = this.#refusal()
    if (refusal !== undefined) throw refusal
  }

  #refusal(): Error | undefined {
    if (this.#state === 'started') return undefined
    if (this.#state === 'new') return clientErrors.create('CLIENT_STATE', 'the producer is not started: await start()')
    return clientErrors.create('CLIENT_CLOSED', 'the producer is closed')
  }
}
