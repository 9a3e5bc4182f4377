/** Outgoing messages and their encoding. */
import { inspect } from 'node:util'
import { compressBody, compressionSysFlag, type CompressionType } from '../../message/compression.ts'
import { PRIORITY_MAX } from '../../message/message-type.ts'
import { KEY_SEPARATOR, PropertyName } from '../../message/properties.ts'
import { PROPERTIES_BYTES_MAX } from '../../message/record.ts'
import { clientErrors } from '../core/errors.ts'
import type { MessageQueue } from '../core/message-queue.ts'
import { checkLiteTopic } from '../core/names.ts'

/** A message to send. Unknown or invalid fields fail with `CLIENT_MESSAGE_ILLEGAL`. */
export interface OutgoingMessage {
  /** The topic name. */
  readonly topic: string
  /**
   * The body, which must not be empty. Strings are encoded as UTF-8. Byte arrays are copied only if the message is
   * batched, so do not modify them until the send completes.
   */
  readonly body: Uint8Array | string
  /** Tag for consumer-side subscriptions to filter by. */
  readonly tag?: string | undefined
  /** Keys under which the broker indexes the message for lookup. */
  readonly keys?: string | readonly string[] | undefined
  /**
   * Application-defined properties, with non-empty values. To forward a received message, pass its `userProperties`.
   * Names reserved by RocketMQ are passed through unchanged.
   */
  readonly properties?: Readonly<Record<string, string>> | undefined
  /** Application-defined 32-bit integer. Default 0. */
  readonly flag?: number | undefined
  /** RocketMQ delay level, starting at 1. Mutually exclusive with `delayMs` and `deliverAt`. */
  readonly delayLevel?: number | undefined
  /** Delays delivery by this many milliseconds after the message is stored. */
  readonly delayMs?: number | undefined
  /** Delays delivery until this time. A time in the past delivers immediately. */
  readonly deliverAt?: Date | undefined
  /**
   * Messages with the same key go to the same queue. To preserve their order across a failover, await each send before
   * starting the next; concurrent sends can be reordered by retries.
   */
  readonly shardingKey?: string | undefined
  /**
   * The key that orders the message in a topic of type `LITE`: 1 to 64 letters, digits, `-` and `_`. A `LiteConsumer`
   * handles the messages of one lite topic in order, and different ones in parallel. Await each send before the next
   * with the same lite topic. Mutually exclusive with `shardingKey`, `priority` and `queue`.
   */
  readonly liteTopic?: string | undefined
  /**
   * In a topic with a deduplication window, a message with the key and content of an earlier one is not stored again,
   * even if another producer sends it. Ignored in other topics and in transactions.
   */
  readonly idempotencyKey?: string | undefined
  /**
   * A non-negative integer. In a `PRIORITY` topic, POP consumers receive higher priorities first. It selects the queue,
   * so values beyond the topic's last queue ID count as that ID. Mutually exclusive with delays, `shardingKey`,
   * `queue`, transactions and `sendBatch`.
   */
  readonly priority?: number | undefined
  /** Explicit destination queue; see `Producer.queues`. Overrides `shardingKey`. */
  readonly queue?: MessageQueue | undefined
}

/** The fields of a message that select its queue. */
export type Destination = Pick<OutgoingMessage, 'topic' | 'queue' | 'shardingKey' | 'liteTopic'>

/** An encoded message, reused for every attempt. */
export interface PreparedMessage {
  readonly messageId: string
  readonly body: Buffer
  /** `name 0x01 value 0x02 …` */
  readonly properties: string
  readonly sysFlag: number
  readonly flag: number
}

export interface PrepareOptions {
  readonly maxBodyBytes: number
  readonly compressOverBytes: number
  readonly compression: CompressionType
  readonly compressionLevel: number
}

/**
 * Validates and encodes a message.
 * @throws `CLIENT_MESSAGE_ILLEGAL`
 */
export function prepareMessage(message: OutgoingMessage, messageId: string, options: PrepareOptions): PreparedMessage {
  const plain = bodyBytes(message.body)
  if (plain.length === 0) throw illegal('body must not be empty')
  if (plain.length > options.maxBodyBytes) {
    throw illegal(`body size ${plain.length} exceeds maxBodyBytes (${options.maxBodyBytes})`)
  }
  const { flag = 0 } = message
  if ((flag | 0) !== flag) throw illegal(`flag must be a 32-bit integer, got ${flag}`)
  const properties = propertiesText(message, messageId)
  if (plain.length <= options.compressOverBytes) return { messageId, body: plain, properties, sysFlag: 0, flag }
  const body = compressBody(plain, options.compression, options.compressionLevel)
  // Incompressible data grows, and the broker limits the size that it receives.
  if (body.length > options.maxBodyBytes) return { messageId, body: plain, properties, sysFlag: 0, flag }
  return { messageId, body, properties, sysFlag: compressionSysFlag(options.compression), flag }
}

export function propertiesText(message: OutgoingMessage, messageId: string): string {
  let text = `${PropertyName.UNIQ_KEY}\u0001${messageId}\u0002`
  const { tag, keys, shardingKey, idempotencyKey, properties } = message
  // Accept an empty array, which is what a received message without keys has.
  if (keys !== undefined && (typeof keys === 'string' || keys.length > 0)) {
    text += pair(PropertyName.KEYS, keysText(keys))
  }
  if (tag !== undefined) text += pair(PropertyName.TAGS, tag)
  if (isDelayed(message)) text += delayText(message)
  if (shardingKey !== undefined) text += pair(PropertyName.SHARDING_KEY, shardingKey)
  if (message.liteTopic !== undefined) text += liteTopicText(message, message.liteTopic)
  if (message.priority !== undefined) text += priorityText(message, message.priority)
  if (idempotencyKey !== undefined) text += pair(PropertyName.IDEMPOTENCY_KEY, idempotencyKey)
  if (properties !== undefined) {
    for (const name of Object.keys(properties)) text += pair(name, properties[name] ?? '')
  }
  if (text.length * 3 > PROPERTIES_BYTES_MAX && Buffer.byteLength(text) > PROPERTIES_BYTES_MAX) {
    throw illegal(`properties exceed ${PROPERTIES_BYTES_MAX} bytes`)
  }
  return text
}

function keysText(keys: string | readonly string[]): string {
  const list = typeof keys === 'string' ? [keys] : keys
  for (const key of list) if (key.trim() === '') throw illegal('keys must not contain an empty key')
  return list.join(KEY_SEPARATOR)
}

/** Rejects combinations of fields in which a broker would silently ignore either the priority or the chosen queue. */
function priorityText(message: OutgoingMessage, priority: number): string {
  if (!Number.isInteger(priority) || priority < 0 || priority > PRIORITY_MAX) {
    throw illegal(`priority must be an integer from 0 to ${PRIORITY_MAX}, got ${inspect(priority)}`)
  }
  const isTransactional = message.properties?.[PropertyName.TRAN_MSG] !== undefined
  if (isDelayed(message) || isTransactional || (message.shardingKey ?? message.queue) !== undefined) {
    throw illegal('priority cannot be combined with a delay, a transaction, shardingKey or queue')
  }
  return pair(PropertyName.PRIORITY, String(priority))
}

/** The other fields would select another queue, possibly in another broker group, and break the order. */
function liteTopicText({ shardingKey, priority, queue }: OutgoingMessage, liteTopic: string): string {
  checkLiteTopic(liteTopic)
  if ((shardingKey ?? priority ?? queue) !== undefined) {
    throw illegal('liteTopic cannot be combined with shardingKey, priority or queue')
  }
  return pair(PropertyName.LITE_TOPIC, liteTopic)
}

export function isDelayed({ delayLevel, delayMs, deliverAt }: OutgoingMessage): boolean {
  return delayLevel !== undefined || delayMs !== undefined || deliverAt !== undefined
}

function delayText({ delayLevel, delayMs, deliverAt }: OutgoingMessage): string {
  if ([delayLevel, delayMs, deliverAt].filter((input) => input !== undefined).length > 1) {
    throw illegal('delayLevel, delayMs and deliverAt are mutually exclusive')
  }
  if (delayLevel !== undefined) {
    if (!Number.isInteger(delayLevel) || delayLevel < 1) {
      throw illegal(`delayLevel must be a positive integer, got ${inspect(delayLevel)}`)
    }
    return pair(PropertyName.DELAY, String(delayLevel))
  }
  if (delayMs !== undefined) {
    if (!Number.isSafeInteger(delayMs) || delayMs < 0) {
      throw illegal(`delayMs must be a non-negative integer, got ${inspect(delayMs)}`)
    }
    return pair(PropertyName.TIMER_DELAY_MS, String(delayMs))
  }
  const deliverMs = deliverAt?.getTime() ?? Number.NaN
  if (Number.isNaN(deliverMs)) throw illegal('deliverAt must be a valid Date')
  return pair(PropertyName.TIMER_DELIVER_MS, String(deliverMs))
}

/** Maps property names to message fields for error messages. */
const fieldNames: Readonly<Record<string, string>> = {
  [PropertyName.TAGS]: 'tag',
  [PropertyName.KEYS]: 'keys',
  [PropertyName.SHARDING_KEY]: 'shardingKey',
  [PropertyName.IDEMPOTENCY_KEY]: 'idempotencyKey',
}

function pair(name: string, value: string): string {
  if (name === '' || name.includes('\u0001') || name.includes('\u0002')) {
    throw illegal(`property name ${JSON.stringify(name)} must not be empty or contain U+0001 or U+0002`)
  }
  if (typeof value !== 'string') throw illegal(`${fieldNames[name] ?? `property ${name}`} must be a string`)
  if (value === '' || value.includes('\u0001') || value.includes('\u0002')) {
    throw illegal(`${fieldNames[name] ?? `property ${name}`} must not be empty or contain U+0001 or U+0002`)
  }
  return `${name}\u0001${value}\u0002`
}

function bodyBytes(body: Uint8Array | string): Buffer {
  if (typeof body === 'string') return Buffer.from(body)
  return Buffer.isBuffer(body) ? body : Buffer.from(body.buffer, body.byteOffset, body.byteLength)
}

function illegal(reason: string): Error {
  return clientErrors.create('CLIENT_MESSAGE_ILLEGAL', reason)
}
