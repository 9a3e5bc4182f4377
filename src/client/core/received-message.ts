/** A message as a consumer sees it. Fields are read from the record's bytes when they are asked for. */
import { inspect } from 'node:util'
import { encodeOffsetMessageId } from '../../message/message-id.ts'
import { KEY_SEPARATOR, PropertyName, decodeProperties, findProperty } from '../../message/properties.ts'
import {
  decodeRecord,
  recordBodyLength,
  recordBornTimestampMs,
  recordFault,
  recordFlag,
  recordProperties,
  recordQueueId,
  recordQueueOffset,
  recordReconsumeTimes,
  recordSize,
  recordStoreTimestampMs,
  recordSysFlag,
  recordOffset,
  recordTopic,
  recordBody,
} from '../../message/record.ts'
import { errorCode, toError } from '../../lib/errors.ts'
import { restoreBody } from '../../message/compression.ts'
import { isRetryTopic } from '../../message/topic-name.ts'
import { clientErrors } from './errors.ts'
import type { Namespace } from './namespace.ts'

/** Bytes a compressed body may grow to: far above the 4 MiB a broker takes. */
const RESTORED_BYTES_MAX = 64 * 1024 * 1024
/** Larger decompressed bodies are cached weakly: a batch of tiny messages could otherwise pin gigabytes. */
const PINNED_BYTES_MAX = 1024 * 1024

/** Properties that RocketMQ uses itself. */
const ownNames: ReadonlySet<string> = new Set(Object.values(PropertyName))

export interface MessageOrigin {
  readonly brokerName: string
  /** The consumer's, whose names come without it. */
  readonly namespace?: Namespace | undefined
}

export class ReceivedMessage {
  readonly #namespace: Namespace | undefined
  readonly #record: Buffer
  readonly #at: number
  readonly brokerName: string
  /** The place in its queue: unique together with topic, broker name and queue id, and never changing. */
  readonly queueOffset: number
  /** The record's size, as stored. */
  readonly bytes: number
  #body: Buffer | WeakRef<Buffer> | undefined
  #corruption: Error | undefined
  #properties: ReadonlyMap<string, string> | undefined
  #topic: string | undefined

  /** `record[at…]` begins with a whole record (`recordFault` said undefined). */
  constructor(record: Buffer, at: number, { brokerName, namespace }: MessageOrigin) {
    this.#namespace = namespace
    this.#record = record
    this.#at = at
    this.brokerName = brokerName
    this.queueOffset = recordQueueOffset(record, at)
    this.bytes = recordSize(record, at)
  }

  /** The topic it was sent to; for a message that comes again, not the retry topic but the first one. */
  get topic(): string {
    this.#topic ??= this.#firstTopic()
    return this.#topic
  }

  /** The topic it lies in, as brokers know it: `%RETRY%group` when it comes again. */
  get storedTopic(): string {
    return recordTopic(this.#record, this.#at)
  }

  get queueId(): number {
    return recordQueueId(this.#record, this.#at)
  }

  /**
   * The body, decompressed if necessary. A view of the pull's bytes: copy what you keep for long. Throws
   * `MESSAGE_BAD_COMPRESSION` if it is corrupt or decompresses to more than 64 MiB.
   */
  get body(): Buffer {
    const cached = this.#body instanceof WeakRef ? this.#body.deref() : this.#body
    if (cached !== undefined) return cached
    if (this.#corruption !== undefined) throw this.#corruption
    const stored = recordBody(this.#record, this.#at)
    try {
      const body = restoreBody(stored, this.sysFlag, RESTORED_BYTES_MAX)
      this.#body = body === stored || body.length <= PINNED_BYTES_MAX ? body : new WeakRef(body)
      return body
    } catch (error) {
      if (errorCode(error) === 'MESSAGE_BAD_COMPRESSION') this.#corruption = toError(error)
      throw error
    }
  }

  /** Whether reading `body` has failed with `MESSAGE_BAD_COMPRESSION`, as it will on every delivery. */
  get isBodyCorrupt(): boolean {
    return this.#corruption !== undefined
  }

  /** Size of the body as stored. */
  get storedBodyBytes(): number {
    return recordBodyLength(this.#record, this.#at)
  }

  get properties(): ReadonlyMap<string, string> {
    this.#properties ??= decodeProperties(recordProperties(this.#record, this.#at))
    return this.#properties
  }

  /**
   * What its producer added of its own, as a message that passes it on takes it. `properties` has what RocketMQ adds, too: sent on,
   * some of that makes a message wait once more, or for the end of a transaction that is over.
   */
  get userProperties(): Readonly<Record<string, string>> {
    return Object.fromEntries([...this.properties].filter(([name]) => !ownNames.has(name)))
  }

  /** One property; cheaper than all of them. */
  property(name: string): string | undefined {
    return this.#properties === undefined
      ? findProperty(recordProperties(this.#record, this.#at), name)
      : this.#properties.get(name)
  }

  get tag(): string | undefined {
    return this.property(PropertyName.TAGS)
  }

  get keys(): readonly string[] {
    return (
      this.property(PropertyName.KEYS)
        ?.split(KEY_SEPARATOR)
        .filter((key) => key !== '') ?? []
    )
  }

  get shardingKey(): string | undefined {
    return this.property(PropertyName.SHARDING_KEY)
  }

  /** The id its producer gave it; the offset id when a foreign producer gave none. */
  get messageId(): string {
    return this.property(PropertyName.UNIQ_KEY) ?? this.offsetMessageId
  }

  /** Store host and CommitLog offset in hex: where it lies. */
  get offsetMessageId(): string {
    const { storeHost, offset } = decodeRecord(this.#record.subarray(this.#at, this.#at + this.bytes), 0)
    return encodeOffsetMessageId(storeHost, offset)
  }

  get bornTimestampMs(): number {
    return recordBornTimestampMs(this.#record, this.#at)
  }

  get storeTimestampMs(): number {
    return recordStoreTimestampMs(this.#record, this.#at)
  }

  /** How often it was sent back before: 0 the first time. */
  get reconsumeTimes(): number {
    return recordReconsumeTimes(this.#record, this.#at)
  }

  /** The producer's own int32. */
  get flag(): number {
    return recordFlag(this.#record, this.#at)
  }

  get sysFlag(): number {
    return recordSysFlag(this.#record, this.#at)
  }

  /** Its byte offset in the CommitLog, which names it when it is sent back. */
  get offset(): number {
    return recordOffset(this.#record, this.#at)
  }

  /** What logs show of it: what it is, and not what is in it. */
  toJSON(): object {
    const { topic, messageId, tag, keys, brokerName, queueId, queueOffset, reconsumeTimes, storedBodyBytes } = this
    return { topic, messageId, tag, keys, brokerName, queueId, queueOffset, reconsumeTimes, storedBodyBytes }
  }

  [inspect.custom](): object {
    return this.toJSON()
  }

  #firstTopic(): string {
    const { storedTopic } = this
    const first = isRetryTopic(storedTopic) ? (this.property(PropertyName.RETRY_TOPIC) ?? storedTopic) : storedTopic
    return this.#namespace?.unwrap(first) ?? first
  }
}

/**
 * The messages of a pull's body, each checked to be whole and, if asked, against its checksum.
 * Errors: `CLIENT_PROTOCOL`.
 */
export function receivedMessages(body: Buffer, from: MessageOrigin, checkCrc: boolean): ReceivedMessage[] {
  const messages: ReceivedMessage[] = []
  for (let at = 0; at < body.length; ) {
    const fault = recordFault(body, at, body.length, checkCrc)
    if (fault !== undefined) throw clientErrors.create('CLIENT_PROTOCOL', `a pulled message is damaged: ${fault}`)
    messages.push(new ReceivedMessage(body, at, from))
    at += recordSize(body, at)
  }
  return messages
}
