/** Converts between gRPC messages and stored records (RocketMQ SendMessageActivity, GrpcConverter). */
import { hash } from 'node:crypto'
import { compressionTypeOf } from '../../message/compression.ts'
import { encodeOffsetMessageId } from '../../message/message-id.ts'
import { type MessageTypeName, messageTypeOf, parsePriority } from '../../message/message-type.ts'
import { KEY_SEPARATOR, type Properties, PropertyName } from '../../message/properties.ts'
import { type Host, READABLE_TIME_MS_MAX, type StoredMessage } from '../../message/record.ts'
import { SysFlag } from '../../message/sys-flag.ts'
import {
  COMPRESSION_PROPERTY,
  type Converter,
  pacedDecompress,
  pacedGunzip,
  pacedGzip,
} from '../../message/paced-compression.ts'
import { ownerOf } from '../../broker/foundation/limits/owner.ts'
import { type CallContext, type GrpcOptions, type HandlerDeps, liteTopicOf } from './context.ts'
import {
  DigestType,
  Encoding,
  fromMs,
  type Message,
  MessageType,
  type SystemProperties,
  type Time,
  toMs,
} from './protocol.ts'
import { StatusError } from './status.ts'

/** A validated message of a `SendMessage` request. */
export interface Outgoing {
  readonly messageId: string
  readonly type: MessageTypeName
  /** The message group or else the lite topic, which selects the queue. Empty if the message has neither. */
  readonly orderKey: string
  /** Equal for all attempts to send the message. */
  readonly identity: string
  readonly body: Buffer
  readonly properties: string
  readonly bornMs: number
}

/** Not in RocketMQ's MessageConst.STRING_HASH_SET, so clients see them as user properties. */
const VISIBLE: readonly string[] = [
  PropertyName.IDEMPOTENCY_KEY,
  PropertyName.SHARDING_KEY,
  PropertyName.TRACE_CONTEXT,
  PropertyName.TRANSACTION_ID,
  PropertyName.TRANSACTION_CHECK_TIMES,
  PropertyName.CHECK_IMMUNITY_TIME_IN_SECONDS,
]
const SYSTEM_PROPERTIES: ReadonlySet<string> = new Set(
  Object.values(PropertyName).filter((name) => !VISIBLE.includes(name)),
)

const USER_PROPERTIES_MAX = 128
const USER_PROPERTY_BYTES_MAX = 16_384
const MESSAGE_GROUP_BYTES_MAX = 63
const TRANSACTION_RECOVERY_SECONDS_MAX = 3_600
// oxlint-disable-next-line no-control-regex -- they would break the encoding of properties
const CONTROL = /[\u0000-\u001f\u007f-\u009f]/
const isBlank = (text: string): boolean => text.trim() === ''
const pair = (name: string, value: string): string => (value === '' ? '' : `${name}\u0001${value}\u0002`)

function checkText(text: string, what: string, code: ConstructorParameters<typeof StatusError>[0]): string {
  if (text === '') return text
  if (isBlank(text)) throw new StatusError(code, `${what} cannot be the char sequence of whitespace`)
  if (CONTROL.test(text)) throw new StatusError(code, `${what} cannot contain control character`)
  return text
}

interface SendContext {
  readonly topic: string
  readonly nowMs: number
  readonly options: GrpcOptions
}

/** `message` must have passed through `gunzipAll`. */
export function toOutgoing(message: Message, context: SendContext): Outgoing {
  const { topic, nowMs, options } = context
  const system: Partial<SystemProperties> = message.systemProperties ?? {}
  if ((system.messageType ?? 0) > MessageType.PRIORITY) {
    throw new StatusError('MESSAGE_PROPERTY_CONFLICT_WITH_TYPE', `unknown message type ${system.messageType}`)
  }
  const body = bodyOf(message, options.maxMessageSize)
  let properties = userProperties(message.userProperties, system)
  const { messageId = '', orphanedTransactionRecoveryDuration: recovery, deliveryTimestamp } = system
  if (isBlank(messageId)) throw new StatusError('ILLEGAL_MESSAGE_ID', 'message id cannot be empty')
  properties += pair(PropertyName.UNIQ_KEY, checkText(messageId, 'message id', 'ILLEGAL_MESSAGE_ID'))
  const isTransaction = system.messageType === MessageType.TRANSACTION
  if (isTransaction) properties += pair(PropertyName.TRAN_MSG, 'true')
  if (isTransaction && recovery) {
    const seconds = Math.trunc(toMs(recovery) / 1000)
    if (seconds > TRANSACTION_RECOVERY_SECONDS_MAX) {
      const limit = `max is ${TRANSACTION_RECOVERY_SECONDS_MAX}`
      throw new StatusError('BAD_REQUEST', `the max transaction recovery time of message is too large, ${limit}`)
    }
    properties += pair(PropertyName.CHECK_IMMUNITY_TIME_IN_SECONDS, String(seconds))
  }
  if (deliveryTimestamp) {
    const deliverMs = Math.max(0, toMs(deliveryTimestamp))
    if (deliverMs - nowMs > options.maxDelayTimeMills) {
      const limit = `max is ${options.maxDelayTimeMills}`
      throw new StatusError('ILLEGAL_DELIVERY_TIME', `the max delay time of message is too large, ${limit}`)
    }
    properties += pair(PropertyName.TIMER_DELIVER_MS, String(deliverMs))
  }
  const messageGroup = checkText(system.messageGroup ?? '', 'message group', 'ILLEGAL_MESSAGE_GROUP')
  if (Buffer.byteLength(messageGroup) > MESSAGE_GROUP_BYTES_MAX) {
    throw new StatusError('ILLEGAL_MESSAGE_GROUP', `message group exceed the max size ${MESSAGE_GROUP_BYTES_MAX + 1}`)
  }
  const priority = priorityText(system)
  const liteTopic = system.liteTopic ? liteTopicOf(system.liteTopic) : ''
  properties +=
    pair(PropertyName.PRIORITY, priority) +
    // The broker asks the producers of this group about a pending transaction.
    (isTransaction ? pair(PropertyName.PGROUP, topic) : '') +
    pair(PropertyName.SHARDING_KEY, messageGroup) +
    pair(PropertyName.LITE_TOPIC, liteTopic) +
    pair(PropertyName.TRACE_CONTEXT, checkText(system.traceContext ?? '', 'trace context', 'BAD_REQUEST')) +
    pair(PropertyName.BORN_HOST, checkText(system.bornHost?.trim() ?? '', 'born host', 'BAD_REQUEST'))
  const bornMs = system.bornTimestamp ? toMs(system.bornTimestamp) : nowMs
  const plainType = liteTopic === '' ? 'NORMAL' : 'LITE'
  const immediateType = messageGroup !== '' ? 'FIFO' : priority !== '' ? 'PRIORITY' : plainType
  const type = isTransaction ? 'TRANSACTION' : deliveryTimestamp ? 'DELAY' : immediateType
  const identity = message.userProperties[PropertyName.IDEMPOTENCY_KEY] ?? messageId
  return {
    messageId,
    identity,
    type,
    orderKey: messageGroup || liteTopic,
    body,
    properties,
    bornMs: Number.isSafeInteger(bornMs) ? bornMs : nowMs,
  }
}

function priorityText({ priority }: Partial<SystemProperties>): string {
  if ((priority ?? 0) < 0) throw new StatusError('BAD_REQUEST', 'The priority must be greater than or equal to 0')
  return String(priority ?? '')
}

const tooLarge = (maxBytes: number): Error =>
  new StatusError('MESSAGE_BODY_TOO_LARGE', `message body cannot exceed the max ${maxBytes}`)

function bodyOf({ body }: Message, maxBytes: number): Buffer {
  if (!Buffer.isBuffer(body) || body.length === 0) {
    throw new StatusError('MESSAGE_BODY_EMPTY', 'message body cannot be empty')
  }
  if (body.length > maxBytes) throw tooLarge(maxBytes)
  return body
}

export const isGzip = ({ systemProperties }: Message): boolean => systemProperties?.bodyEncoding === Encoding.GZIP

/**
 * A gzip body is stored uncompressed, because remoting consumers cannot read gzip. All bodies together may expand to
 * `maxBytes`. `charge` is called with the size of each.
 */
export async function gunzipAll(
  messages: readonly Message[],
  maxBytes: number,
  converter: Converter,
  charge: (bytes: number) => void,
): Promise<Message[]> {
  const plain: Message[] = []
  let left = maxBytes
  for (const message of messages) {
    if (!isGzip(message)) {
      plain.push(message)
      continue
    }
    const body = await pacedGunzip(bodyOf(message, maxBytes), Math.max(1, left), converter).catch((error: unknown) => {
      throw error instanceof RangeError
        ? tooLarge(maxBytes)
        : new StatusError('MESSAGE_CORRUPTED', 'the body is not valid gzip')
    })
    if (body === undefined) throw new StatusError('BAD_REQUEST', 'the call has ended')
    left -= body.length
    charge(body.length)
    plain.push({ ...message, body })
  }
  return plain
}

function userProperties(user: Message['userProperties'], { tag, keys = [] }: Partial<SystemProperties>): string {
  const names = Object.keys(user)
  if (names.length > USER_PROPERTIES_MAX) {
    throw new StatusError('MESSAGE_PROPERTIES_TOO_LARGE', `too many user properties, max is ${USER_PROPERTIES_MAX}`)
  }
  let text = ''
  let bytes = 0
  for (const name of names) {
    const value = user[name] ?? ''
    if (SYSTEM_PROPERTIES.has(name)) {
      throw new StatusError('ILLEGAL_MESSAGE_PROPERTY_KEY', `property is used by system: ${name}`)
    }
    if (CONTROL.test(name) || CONTROL.test(value)) {
      const part = CONTROL.test(name) ? 'key' : 'value'
      throw new StatusError('ILLEGAL_MESSAGE_PROPERTY_KEY', `the ${part} of property cannot contain control character`)
    }
    bytes += Buffer.byteLength(name) + Buffer.byteLength(value)
    if (name !== '') text += pair(name, value)
  }
  if (tag?.includes('|') === true) throw new StatusError('ILLEGAL_MESSAGE_TAG', "tag cannot contain '|'")
  const tags = checkText(tag ?? '', 'tag', 'ILLEGAL_MESSAGE_TAG')
  bytes += Buffer.byteLength(tags)
  for (const key of keys) bytes += Buffer.byteLength(checkText(key, 'key', 'ILLEGAL_MESSAGE_KEY'))
  if (bytes > USER_PROPERTY_BYTES_MAX) {
    const limit = `max is ${USER_PROPERTY_BYTES_MAX}`
    throw new StatusError('MESSAGE_PROPERTIES_TOO_LARGE', `the total size of user property is too large, ${limit}`)
  }
  return text + pair(PropertyName.TAGS, tags) + pair(PropertyName.KEYS, keys.join(KEY_SEPARATOR))
}

export interface Delivery {
  /** The topic that the client knows. A retried message is stored under another one. */
  readonly topic: string
  readonly receiptHandle?: string
  /** Earlier deliveries, if the record does not count them. */
  readonly deliveries?: number
}

export const isCompressed = ({ sysFlag }: StoredMessage): boolean => (sysFlag & SysFlag.compressed) !== 0

/** A body as an SDK can read it. */
export interface Body {
  readonly bytes: Buffer
  readonly encoding: number
  /** The algorithm, if `bytes` are still as a remoting producer has compressed them. */
  readonly compression?: string
  /** What `bytes` expand to, if they are gzip. */
  readonly plainBytes?: number
}

/**
 * Clamps a time to the range that SDKs can convert. A producer can set some times to any value, and an SDK that cannot
 * convert one fails the whole response.
 */
const timestampOf = (ms: number): Time => fromMs(Math.max(0, Math.min(ms, READABLE_TIME_MS_MAX)))

export function toMessage(
  stored: StoredMessage,
  properties: Properties,
  delivery: Delivery,
  { bytes: body, encoding: bodyEncoding, compression }: Body = { bytes: stored.body, encoding: Encoding.IDENTITY },
): Message {
  const { topic, receiptHandle, deliveries = stored.reconsumeTimes } = delivery
  const user: Record<string, string> = {}
  for (const [name, value] of properties) if (!SYSTEM_PROPERTIES.has(name)) user[name] = value
  if (compression !== undefined) user[COMPRESSION_PROPERTY] = compression
  const deliverMs = Number(properties.get(PropertyName.TIMER_DELIVER_MS))
  const originTopic = properties.get(PropertyName.DLQ_ORIGIN_TOPIC)
  const originId = properties.get(PropertyName.DLQ_ORIGIN_MESSAGE_ID)
  return {
    topic: { name: topic },
    userProperties: user,
    body,
    systemProperties: {
      tag: properties.get(PropertyName.TAGS),
      keys: properties.get(PropertyName.KEYS)?.split(KEY_SEPARATOR) ?? [],
      messageId: properties.get(PropertyName.UNIQ_KEY) ?? encodeOffsetMessageId(stored.storeHost, stored.offset),
      // MD5, because the SDKs disagree on the format of a CRC-32.
      bodyDigest: { type: DigestType.MD5, checksum: hash('md5', body, 'hex').toUpperCase() },
      bodyEncoding,
      messageType: MessageType[messageTypeOf(properties)],
      bornTimestamp: timestampOf(stored.bornTimestampMs),
      bornHost: properties.get(PropertyName.BORN_HOST) ?? ipText(stored.bornHost),
      storeTimestamp: timestampOf(stored.storeTimestampMs),
      storeHost: `${ipText(stored.storeHost)}:${stored.storeHost.port}`,
      deliveryTimestamp: Number.isSafeInteger(deliverMs) ? timestampOf(deliverMs) : undefined,
      receiptHandle,
      queueId: stored.queueId,
      queueOffset: stored.queueOffset,
      deliveryAttempt: Math.min(deliveries + 1, 2 ** 31 - 1),
      messageGroup: properties.get(PropertyName.SHARDING_KEY),
      liteTopic: properties.get(PropertyName.LITE_TOPIC),
      traceContext: properties.get(PropertyName.TRACE_CONTEXT),
      priority: parsePriority(properties.get(PropertyName.PRIORITY)),
      deadLetterQueue:
        originTopic === undefined || originId === undefined ? undefined : { topic: originTopic, messageId: originId },
    },
  }
}

/**
 * A decompressed body above this size is compressed again with gzip, so that a response with many of them stays small.
 */
const PLAIN_BYTES_MAX = 1024 * 1024
/** The most that one body may expand to. No `maxMessageSize` is larger. */
const INFLATED_BYTES_MAX = 16 * 1024 * 1024
/**
 * The most bytes of bodies in one response, unless the first body alone is larger. A pop returns no more than this
 * either.
 */
const RESPONSE_BYTES_MAX = 4 * 1024 * 1024
/** The most that the gzip bodies of one response may expand to, because the SDKs decompress all of them at once. */
const RESPONSE_PLAIN_BYTES_MAX = 2 * INFLATED_BYTES_MAX
/**
 * Converting the bodies of a response stops after this time, so that the response is sent well before the deadline of
 * its call.
 */
const CONVERSION_MS = 1_000

/**
 * Converts a compressed body for a gRPC consumer. Remoting producers compress with zlib, LZ4 or Zstandard, but gRPC
 * consumers know only gzip. The result is no larger than a message that could have been sent uncompressed, so it cannot
 * exhaust the consumer's memory. A body is labeled as gzip only if the gateway has compressed it itself, because an SDK
 * decompresses such a body without a limit, and fails the whole response if that does not work.
 */
export async function transcoded(
  { body, sysFlag }: StoredMessage,
  maxMessageSize: number,
  converter: Converter,
  plainBytesMax = PLAIN_BYTES_MAX,
): Promise<Body> {
  // RocketMQ's proxy stores gzip bodies with the compressed flag.
  const isStoredGzip = body[0] === 0x1f && body[1] === 0x8b
  const plain = isStoredGzip
    ? await pacedGunzip(body, INFLATED_BYTES_MAX, converter).catch(() => undefined)
    : await pacedDecompress(body, sysFlag, INFLATED_BYTES_MAX, converter)
  if (plain !== undefined && plain.length <= plainBytesMax) return { bytes: plain, encoding: Encoding.IDENTITY }
  const zipped = plain && (await pacedGzip(plain, maxMessageSize, converter).catch(() => undefined))
  if (plain && zipped) return { bytes: zipped, encoding: Encoding.GZIP, plainBytes: plain.length }
  if (plain !== undefined && plain.length <= maxMessageSize) return { bytes: plain, encoding: Encoding.IDENTITY }
  const compression = isStoredGzip ? 'gzip' : (compressionTypeOf(sysFlag) ?? 'unknown')
  return { bytes: body, encoding: Encoding.IDENTITY, compression }
}

export function converterOf({ clock }: Pick<HandlerDeps, 'clock'>, context: CallContext): Converter {
  return { clock, owner: ownerOf(context), isWanted: () => !context.call.closed }
}

/**
 * Transcodes the compressed bodies of one response, in order. The broker has limited the response by their stored size,
 * so the returned function resolves with undefined for a message that does not fit any more, and for all that follow.
 */
export function responseBodies(
  deps: Pick<HandlerDeps, 'clock' | 'options'>,
  context: CallContext,
): (stored: StoredMessage) => Body | Promise<Body | undefined> | undefined {
  const { clock, options } = deps
  let bytes = 0
  let grownBytes = 0
  let inflatedBytes = 0
  let endMs = Infinity
  let isFull = false
  const convert = async (stored: StoredMessage): Promise<Body | undefined> => {
    endMs = Math.min(endMs, clock.monotonicMs() + Math.min(CONVERSION_MS, context.call.remainingMs / 2))
    // Once the response is half full, further bodies are compressed with gzip, so that all messages of an ordinary pop
    // fit.
    const plainBytesMax = Math.min(PLAIN_BYTES_MAX, RESPONSE_BYTES_MAX / 2 - bytes)
    const body = await transcoded(stored, options.maxMessageSize, converterOf(deps, context), plainBytesMax)
    grownBytes += body.bytes.length - stored.body.length
    isFull = context.call.closed || (bytes > 0 && grownBytes > 0 && bytes + body.bytes.length > RESPONSE_BYTES_MAX)
    if (!isFull) {
      inflatedBytes += body.plainBytes ?? 0
      isFull = inflatedBytes > RESPONSE_PLAIN_BYTES_MAX
    }
    bytes += body.bytes.length
    return isFull ? undefined : body
  }
  return (stored) => {
    isFull ||= isCompressed(stored) && bytes > 0 && clock.monotonicMs() > endMs
    if (isFull) return undefined
    if (isCompressed(stored)) return convert(stored)
    bytes += stored.body.length
    return { bytes: stored.body, encoding: Encoding.IDENTITY }
  }
}

function ipText({ ip }: Host): string {
  if (ip.length === 4) return `${ip[0]}.${ip[1]}.${ip[2]}.${ip[3]}`
  return Buffer.from(ip)
    .toString('hex')
    .replace(/(.{4})(?!$)/g, '$1:')
}
