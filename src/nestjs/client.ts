import { ClientProxy, type ReadPacket, type WritePacket } from '@nestjs/microservices'
import { lastValueFrom, Subject, type Observable } from 'rxjs'
import { integer } from '../lib/value-types.ts'
import { checkArgument } from '../client/core/validation.ts'
import {
  type AsyncCodec,
  clientErrors,
  type ClientHealth,
  confirmed,
  type OutgoingMessage,
  type Producer,
  type ProducerOptions,
  type ReplyMessage,
  type SendResult,
} from '../client/index.ts'
import { resolveProducerOptions } from '../client/producer/producer-options.ts'
import { errorMessage } from '../lib/errors.ts'
import type { Log } from '../lib/log.ts'
import { connectProducer, nestLog, NOT_CONNECTED, type RaftmqEvents } from './connection.ts'
import { checkEvent, codecSchema, decodeReply, encodePayload, sequenceOf } from './payload.ts'
import { topicOf } from './topics.ts'

/** Options of {@link RaftmqClient}: those of `Producer`, and the following. `log` defaults to Nest's logger. */
export interface RaftmqClientOptions extends ProducerOptions {
  /** How long `send()` waits for its last reply, 1 to 3,600,000 ms. Default 30,000. */
  readonly replyTimeoutMs?: number | undefined
  /** Converts payloads and replies. Default: text for strings, raw bytes for byte arrays and JSON for other values. */
  readonly codec?: AsyncCodec<unknown> | undefined
}

/** The message fields of a {@link RaftmqRecord}, such as `tag`, `shardingKey` and `delayMs`. */
export interface RaftmqRecordOptions extends Omit<OutgoingMessage, 'topic' | 'body'> {
  /** Overrides the client's `replyTimeoutMs` for one `send()`. */
  readonly replyTimeoutMs?: number | undefined
}

/** A payload with message fields: `client.emit('Orders', new RaftmqRecord(order, { tag: 'paid' }))`. */
export class RaftmqRecord<Data = unknown> {
  readonly data: Data
  readonly options: RaftmqRecordOptions

  constructor(data: Data, options: RaftmqRecordOptions = {}) {
    this.data = data
    this.options = options
  }
}

/**
 * A Nest client. Register it with `RaftmqModule`, or as the `customClass` of `ClientsModule`. It connects on first use.
 * `emit()` yields a `SendResult` once the message is stored, and `send()` yields the handler's replies.
 */
export class RaftmqClient extends ClientProxy<RaftmqEvents> {
  readonly #options: ProducerOptions & { readonly log: Log }
  readonly #replyTimeoutMs: number
  readonly #codec: AsyncCodec<unknown> | undefined
  /** Unfinished `emit()` calls. They never reject. */
  readonly #emits = new Set<Promise<unknown>>()
  readonly #healthChanges = new Subject<void>()
  #connecting: Promise<Producer> | undefined
  #producer: Producer | undefined
  #closing: Promise<void> | undefined

  /** @throws `CLIENT_OPTION` if an option is invalid. */
  constructor(options: RaftmqClientOptions) {
    super()
    const { replyTimeoutMs = 30_000, codec, log = nestLog('RaftmqClient'), ...producer } = { ...options }
    this.#options = { log, ...producer }
    resolveProducerOptions(this.#options)
    checkArgument('replyTimeoutMs', integer(1, 3_600_000), replyTimeoutMs)
    checkArgument('codec', codecSchema, codec)
    this.#replyTimeoutMs = replyTimeoutMs
    this.#codec = codec
  }

  /** The health of the producer. `closed` unless connected. */
  get health(): ClientHealth {
    return this.#producer?.health ?? NOT_CONNECTED
  }

  /**
   * Connects, unless already connected. Rejects with `CLIENT_NO_NAMESRV` or `CLIENT_REJECTED`; the next call then tries
   * again.
   */
  connect(): Promise<Producer> {
    this.#connecting ??= this.#connect()
    return this.#connecting
  }

  /** Sends an event immediately. A failure is also logged, because callers often do not subscribe. */
  override emit<Result = SendResult>(pattern: unknown, data: unknown): Observable<Result> {
    const result = super.emit<Result>(pattern, data)
    const finished: Promise<unknown> = lastValueFrom(result)
      .catch((error: unknown) => this.#options.log.warn({ error: errorMessage(error) }, 'failed to emit an event'))
      .finally(() => this.#emits.delete(finished))
    this.#emits.add(finished)
    return result
  }

  /** Waits for earlier `emit()` calls, then disconnects. Requests that await a reply fail with `CLIENT_CLOSED`. */
  close(): Promise<void> {
    this.#closing ??= this.#close().finally(() => {
      this.#closing = undefined
    })
    return this.#closing
  }

  /** Nest calls this after its servers have stopped, so running handlers can still use the client. */
  onApplicationShutdown(): Promise<void> {
    return this.close()
  }

  /**
   * Calls `callback` whenever the status becomes `event`, and immediately if it is the current status; or when `health`
   * changes.
   */
  override on(event: keyof RaftmqEvents, callback: RaftmqEvents['health']): void {
    if (event === 'health') this.#healthChanges.subscribe(() => callback(this.health))
    else this.status.subscribe((status) => status === event && callback(this.health))
  }

  /**
   * Returns the underlying `Producer`.
   * @throws `CLIENT_STATE` unless the client is connected.
   */
  // oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- Nest's signature
  unwrap<T = Producer>(): T {
    if (this.#producer === undefined) throw clientErrors.create('CLIENT_STATE', 'not connected; call connect() first')
    // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- Nest's signature
    return this.#producer as T
  }

  protected async dispatchEvent<T>(packet: ReadPacket): Promise<T> {
    const { message } = this.#messageOf(packet)
    // A request is not validated, because the codec also has to accept its reply.
    await checkEvent(message, this.#codec)
    // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- Nest's signature
    return confirmed(await this.#openProducer().send(message)) as T
  }

  protected publish(packet: ReadPacket, callback: (packet: WritePacket) => void): () => void {
    const unsubscribed = new AbortController()
    this.#request(packet, callback, unsubscribed.signal).catch((err: unknown) => callback({ err }))
    return () => unsubscribed.abort()
  }

  async #request(packet: ReadPacket, callback: (packet: WritePacket) => void, signal: AbortSignal): Promise<void> {
    const { message, timeoutMs } = this.#messageOf(packet)
    let expected = 0
    let delivered: Promise<void> = Promise.resolve()
    const until = (reply: ReplyMessage): boolean => {
      // A redelivered request repeats its stream from the start.
      if (sequenceOf(reply) !== expected) return false
      expected += 1
      const decoded = decodeReply(reply, this.#codec)
      // An asynchronous codec may finish a later reply first.
      const settled = Promise.resolve(decoded.response).then(
        (response: unknown) => ({ ...decoded, response }),
        (err: unknown) => ({ err }),
      )
      delivered = delivered.then(() => settled).then(callback)
      return decoded.isDisposed === true
    }
    try {
      await this.#openProducer().request(message, { timeoutMs, signal, until })
    } finally {
      await delivered
    }
  }

  #messageOf({ pattern, data, metadata }: ReadPacket<unknown>): { message: OutgoingMessage; timeoutMs: number } {
    const record = data instanceof RaftmqRecord ? data : new RaftmqRecord(data)
    const { replyTimeoutMs: timeoutMs = this.#replyTimeoutMs, ...fields } = record.options
    const encoded = encodePayload(record.data, this.#codec)
    const properties = { ...metadata, ...encoded.properties, ...fields.properties }
    return { message: { ...fields, topic: topicOf(pattern), body: encoded.body, properties }, timeoutMs }
  }

  #openProducer(): Producer {
    if (this.#producer === undefined) throw clientErrors.create('CLIENT_CLOSED', 'the client is closed')
    return this.#producer
  }

  async #connect(): Promise<Producer> {
    try {
      const producer = await connectProducer(this.#options)
      this.#producer = producer.on('health', () => this.#healthChanges.next())
      this.#healthChanges.next()
      this._status$.next('connected')
      return producer
    } catch (error) {
      this.#connecting = undefined
      throw error
    }
  }

  async #close(): Promise<void> {
    await Promise.allSettled([...this.#emits, this.#connecting])
    const producer = this.#producer
    if (producer === undefined) return
    this.#producer = undefined
    this.#connecting = undefined
    this._status$.next('disconnected')
    await producer.close()
  }
}
