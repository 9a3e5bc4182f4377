/** Converts between gRPC messages and stored records (RocketMQ SendMessageActivity, GrpcConverter). */
import { hash } from 'node:crypto'
import { encodeOffsetMessageId } from '../../message/message-id.ts'
import { type MessageTypeName, messageTypeOf, parsePriority } from '../../message/message-type.ts'
import { KEY_SEPARATOR, type Properties, PropertyName } from '../../message/properties.ts'
import { type Host, READABLE_TIME_MS_MAX, type StoredMessage } from '../../message/record.ts'
import { COMPRESSION_PROPERTY } from '../../message/paced-compression.ts'
import { type Body, bodyOf } from './bodies.ts'
import type { GrpcOptions } from './context.ts'
import { liteTopicOf } from './validation.ts'
import { DigestType, fromMs, type Message, MessageType, type SystemProperties, type Time, toMs } from './protocol.ts'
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

/** `message` must have passed through `unzipAll`. */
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
  const bornMs = bornMsOf(message, nowMs)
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
    bornMs,
  }
}

function priorityText({ priority }: Partial<SystemProperties>): string {
  if ((priority ?? 0) < 0) throw new StatusError('BAD_REQUEST', 'The priority must be greater than or equal to 0')
  return String(priority ?? '')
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

/**
 * Clamps a time to the range that SDKs can convert. A producer can set some times to any value, and an SDK that cannot
 * convert one fails the whole response.
 */
const timestampOf = (ms: number): Time => fromMs(Math.max(0, Math.min(ms, READABLE_TIME_MS_MAX)))

export function toMessage(
  stored: StoredMessage,
  properties: Properties,
  delivery: Delivery,
  { bytes: body, encoding: bodyEncoding, compression }: Body,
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

function ipText({ ip }: Host): string {
  if (ip.length === 4) return `${ip[0]}.${ip[1]}.${ip[2]}.${ip[3]}`
  return Buffer.from(ip)
    .toString('hex')
    .replace(/(.{4})(?!$)/g, '$1:')
}

/** `nowMs` if the message has no valid time. */
export function bornMsOf({ systemProperties: system }: Message, nowMs: number): number {
  const bornMs = system?.bornTimestamp ? toMs(system.bornTimestamp) : nowMs
  return Number.isSafeInteger(bornMs) ? bornMs : nowMs
}
