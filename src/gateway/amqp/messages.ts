/**
 * Converts between AMQP messages and stored records. Text and bytes are stored as the plain body, so RocketMQ clients
 * read them unchanged. What has no RocketMQ equivalent is kept in its AMQP encoding, in two properties.
 */
import { isUtf8 } from 'node:buffer'
import {
  addTypedProperties,
  AMQP_SECTIONS,
  DEFAULT_PRIORITY,
  expirationMsOf,
  isStorable,
  jmsMessageId,
  JmsProperty,
  priorityOf,
  propertyValue,
  typedProperties,
  type TypedProperty,
  deadlineMsOf,
} from '../../message/jms-properties.ts'
import { decodeProperties, type Properties, PropertyName } from '../../message/properties.ts'
import { READABLE_TIME_MS_MAX, type StoredMessage } from '../../message/record.ts'
import { isDlqTopic } from '../../message/topic-name.ts'
import {
  Composite,
  composite,
  decode,
  described,
  encode,
  entriesOf,
  integerOf,
  kindOf,
  type Name,
  nameOf,
  symbol,
  symbolMap,
  types,
  type Value,
} from './codec.ts'
import { AmqpError } from './errors.ts'
import { compressionTypeOf } from '../../message/compression.ts'
import { COMPRESSION_PROPERTY } from '../../message/paced-compression.ts'
import { isCompressed } from '../../message/plain-bodies.ts'

/**
 * `text`, `data`, `binary` (a binary value) or `sections` (the encoded body sections). A RocketMQ client may set it
 * too.
 */
const BODY_KIND = 'AMQP_BODY'

const BODY_SECTIONS: ReadonlySet<Name | undefined> = new Set(['data', 'amqp-sequence', 'amqp-value'])
const KEPT_SECTIONS: readonly Name[] = ['message-annotations', 'properties', 'footer']
const MAP_SECTIONS: readonly Name[] = [
  'delivery-annotations',
  'message-annotations',
  'application-properties',
  'footer',
]
/** Values of `x-opt-jms-msg-type`. */
const JMS_BYTES = 3
const JMS_TEXT = 5

/** The sections of an encoded message. The constructor throws `decode-error`. */
export class Sections {
  readonly body: Value[] = []
  readonly #bytes: Buffer
  readonly #others = new Map<Name, Value>()

  constructor(bytes: Buffer) {
    this.#bytes = bytes
    for (const section of decode(bytes)) {
      const name = nameOf(section)
      const kind = kindOf(section)
      const [first] = this.body
      let isValid = name !== undefined && !this.#others.has(name)
      if (BODY_SECTIONS.has(name)) {
        isValid = name === 'amqp-value' ? first === undefined : kind === (name === 'data' ? 'binary' : 'list')
        isValid &&= first === undefined || nameOf(first) === name
        this.body.push(section)
      } else if (name !== undefined) {
        if (name === 'header' || name === 'properties') isValid &&= kind === 'list'
        else isValid &&= MAP_SECTIONS.includes(name) && (kind === 'map' || kind === 'null')
        this.#others.set(name, section)
      }
      if (!isValid) {
        throw new AmqpError('decode-error', `the message has an invalid or repeated section: ${name ?? kind}`)
      }
    }
  }

  composite(name: 'header' | 'properties'): Composite | undefined {
    const section = this.#others.get(name)
    return section && new Composite(section)
  }

  map(name: 'message-annotations' | 'application-properties'): Map<string, Value> {
    return entriesOf(this.#others.get(name))
  }

  /** The encoding of a section or a value in it; empty if the section is absent. */
  raw(part: Name | Value): Buffer {
    const value = typeof part === 'string' ? this.#others.get(part) : part
    return this.#bytes.subarray(value?.start ?? 0, value?.end ?? 0)
  }
}

export interface Converted {
  readonly body: Buffer
  readonly properties: Map<string, string>
  readonly bornMs: number
}

export function toStored(sections: Sections, nowMs: number): Converted {
  const header = sections.composite('header')
  const fields = sections.composite('properties')
  const properties = new Map<string, string>()
  const set = (name: string, value: string | number | undefined): void => {
    if (value !== undefined && isStorable(String(value))) properties.set(name, String(value))
  }
  const [kind, body] = bodyOf(sections)
  set(BODY_KIND, kind)
  set(AMQP_SECTIONS, Buffer.concat(KEPT_SECTIONS.map((name) => sections.raw(name))).toString('base64'))
  const messageId = idText(fields?.value(0))
  if (messageId !== undefined && messageId.length <= 256) set(PropertyName.UNIQ_KEY, messageId)
  set(PropertyName.TAGS, fields?.text(3))
  set(JmsProperty.correlationId, idText(fields?.value(5)))
  set(JmsProperty.groupId, fields?.text(10))
  if (header?.flag(0) !== true) set(JmsProperty.deliveryMode, 'NON_PERSISTENT')
  const priority = header?.uint(1) ?? DEFAULT_PRIORITY
  if (priority !== DEFAULT_PRIORITY) set(JmsProperty.priority, priority)
  const ttlMs = header?.uint(2) ?? 0
  const expiryMs = integerOf(fields?.value(8)) ?? 0
  const createdMs = integerOf(fields?.value(9)) ?? 0
  set(JmsProperty.expiration, expiryMs || (ttlMs > 0 ? nowMs + ttlMs : undefined))
  // Store the time to live as a duration. The producer's clock may be wrong, but the difference between two of its
  // times is still right.
  if (ttlMs > 0) set(JmsProperty.timeToLiveMs, ttlMs)
  else if (expiryMs > 0 && createdMs > 0) set(JmsProperty.timeToLiveMs, Math.max(0, expiryMs - createdMs))
  const timer = timerOf(sections.map('message-annotations'))
  if (timer !== undefined) set(...timer)
  const typed = Array.from(sections.map('application-properties'), ([name, value]) => typedOf(name, value, sections))
  addTypedProperties(properties, typed)
  return { body, properties, bornMs: createdMs > 0 ? createdMs : nowMs }
}

/**
 * The gateway's clock is not used: the group decides when a message is due, and a repeated message must have the same
 * properties.
 */
function timerOf(annotations: ReadonlyMap<string, Value>): [property: string, ms: number] | undefined {
  const time = annotations.get('x-opt-delivery-time')
  const delay = annotations.get('x-opt-delivery-delay')
  if (time === undefined && delay === undefined) return undefined
  const ms = integerOf(time ?? delay)
  if (ms === undefined) {
    throw new AmqpError('invalid-field', 'the delivery time or delay must be a number of milliseconds')
  }
  return ms > 0 ? [time === undefined ? PropertyName.TIMER_DELAY_MS : PropertyName.TIMER_DELIVER_MS, ms] : undefined
}

function bodyOf(sections: Sections): [kind: string, body: Buffer] {
  const [only, ...others] = sections.body
  if (only !== undefined && others.length === 0) {
    if (kindOf(only) === 'string') return ['text', Buffer.from(String(only.value))]
    if (kindOf(only) === 'binary' && Buffer.isBuffer(only.value)) {
      return [nameOf(only) === 'data' ? 'data' : 'binary', only.value]
    }
  }
  return ['sections', Buffer.concat(sections.body.map((section) => sections.raw(section)))]
}

/** As Qpid JMS presents a message id or a correlation id. */
function idText(id: Value | undefined): string | undefined {
  if (typeof id?.value === 'string') return id.value
  if (typeof id?.value === 'number') return `ID:AMQP_ULONG:${id.value}`
  if (id === undefined || !Buffer.isBuffer(id.value)) return undefined
  const hex = id.value.toString('hex')
  if (kindOf(id) === 'uuid') return `ID:AMQP_UUID:${hex.replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-')}`
  return kindOf(id) === 'ulong' ? `ID:AMQP_ULONG:${BigInt(`0x${hex}`)}` : `ID:AMQP_BINARY:${hex.toUpperCase()}`
}

/** The JMS types that hold the unsigned ones. rhea sends every positive integer as unsigned. */
const WIDENED = { ubyte: 'short', ushort: 'int', uint: 'long', ulong: 'long' } as const

function typedOf(name: string, item: Value, sections: Sections): TypedProperty {
  const type = item.descriptor === undefined ? kindOf(item) : 'described'
  const raw = sections.raw(item)
  const text = (): string => (Object.is(item.value, -0) ? '-0' : String(item.value))
  switch (type) {
    case 'string':
    case 'byte':
    case 'short':
    case 'int':
    case 'double':
      return { name, type, text: text() }
    case 'boolean':
      return { name, type, text: String(Boolean(item.value)) }
    case 'long':
      // Read the 64 bits from the encoding, because rhea rounds large values.
      return { name, type, text: raw.length === 9 ? String(raw.readBigInt64BE(1)) : text() }
    case 'float': {
      const short = Number(Number(item.value).toPrecision(7))
      return { name, type, text: short !== 0 && Math.fround(short) === item.value ? String(short) : text() }
    }
    case 'ubyte':
    case 'ushort':
    case 'uint':
    case 'ulong':
      if (integerOf(item) === undefined) break
      return { name, type: type === 'uint' && Number(item.value) < 2 ** 31 ? 'int' : WIDENED[type], text: text() }
    default:
  }
  return { name, type: 'opaque', text: raw.toString('base64') }
}

/**
 * Encodes any stored message. A RocketMQ client may have set the AMQP properties to anything, so they are validated.
 * Without `plain`, the decompressed body, a compressed one is delivered as it is stored.
 */
export function toAmqp(stored: StoredMessage, failures: number, nowMs: number, plain?: Buffer): Buffer {
  const properties = decodeProperties(stored.properties)
  if (plain === undefined && isCompressed(stored)) {
    properties.set(COMPRESSION_PROPERTY, compressionTypeOf(stored.sysFlag) ?? 'unknown')
  }
  const expirationMs = deadlineMsOf(properties)
  const header = composite(
    'header',
    properties.get(JmsProperty.deliveryMode) !== 'NON_PERSISTENT',
    types.wrap_ubyte(priorityOf(properties)),
    expirationMs === 0 ? undefined : Math.min(Math.max(1, expirationMs - nowMs), 2 ** 32 - 1),
    undefined,
    failures,
  )
  const [body, isText] = bodySections(plain ?? stored.body, properties.get(BODY_KIND))
  const kept = properties.has(JmsProperty.types)
    ? attempt(() => new Sections(Buffer.from(properties.get(AMQP_SECTIONS) ?? '', 'base64')))
    : undefined
  const entries = applicationProperties(stored, properties).map(
    (property) => [types.wrap(property.name), valueOf(property)] as const,
  )
  return Buffer.concat([
    encode(header),
    ...(kept === undefined
      ? [nativeSections(stored, properties, isText)]
      : [kept.raw('message-annotations'), kept.raw('properties')]),
    ...(entries.length === 0 ? [] : [encode(described('application-properties', types.Map32(entries.flat())))]),
    body,
    ...(kept === undefined ? [] : [kept.raw('footer')]),
  ])
}

/**
 * The application properties to deliver. Each name is delivered once: a producer may list a name many times, which
 * would multiply its value and make the map invalid. A dead letter names its original topic, which also exempts it from
 * deduplication if the client sends it again.
 */
function applicationProperties({ topic }: StoredMessage, properties: Properties): TypedProperty[] {
  const typed = new Map(typedProperties(properties).map((property) => [property.name, property]))
  const name = PropertyName.RETRY_TOPIC
  const text = isDlqTopic(topic) ? properties.get(name) : undefined
  if (text !== undefined) typed.set(name, { name, type: 'string', text })
  return [...typed.values()]
}

const timestamp = (ms: number) => (ms > 0 ? types.wrap_timestamp(Math.min(ms, READABLE_TIME_MS_MAX)) : undefined)

/** The annotations and properties of a message from a RocketMQ client. */
function nativeSections({ bornTimestampMs }: StoredMessage, properties: Properties, isText: boolean): Buffer {
  const type = types.wrap_byte(isText ? JMS_TEXT : JMS_BYTES)
  return encode(
    described('message-annotations', symbolMap([['x-opt-jms-msg-type', type]])),
    composite(
      'properties',
      jmsMessageId(properties),
      undefined,
      undefined,
      properties.get(PropertyName.TAGS),
      undefined,
      properties.get(JmsProperty.correlationId),
      isText ? undefined : symbol('application/octet-stream'),
      undefined,
      timestamp(expirationMsOf(properties)),
      timestamp(bornTimestampMs),
      properties.get(JmsProperty.groupId),
    ),
  )
}

/** Without a `kind`, a body is text if it is UTF-8 and has no control characters other than white space. */
function bodySections(body: Buffer, kind: string | undefined): [encoded: Buffer, isText: boolean] {
  const sections = kind === 'sections' ? attempt(() => new Sections(body)) : undefined
  if (sections !== undefined) return [Buffer.concat(sections.body.map((section) => sections.raw(section))), false]
  const text = (kind === undefined || kind === 'text') && isUtf8(body) ? body.toString() : undefined
  // oxlint-disable-next-line no-control-regex -- they indicate binary data
  if (text !== undefined && (kind === 'text' || !/[\u0000-\u0008\u000e-\u001f]/.test(text))) {
    return [encode(described('amqp-value', text)), true]
  }
  return [encode(described(kind === 'binary' ? 'amqp-value' : 'data', body)), false]
}

function valueOf(property: TypedProperty): Value {
  const { type = 'string', text } = property
  if (type === 'opaque') {
    const value = attempt(() => decode(Buffer.from(text, 'base64'), 1)[0])
    return value !== undefined && attempt(() => encode(value)) !== undefined ? value : types.wrap(undefined)
  }
  const value = propertyValue(property)
  if (typeof value !== 'number' && typeof value !== 'bigint') return types.wrap(value)
  if (type !== 'long' && type !== 'string' && type !== 'boolean') return types[`wrap_${type}`](Number(value))
  const bytes = Buffer.alloc(8)
  bytes.writeBigInt64BE(BigInt(value))
  return types.wrap_long(bytes)
}

function attempt<T>(convert: () => T): T | undefined {
  try {
    return convert()
  } catch {
    return undefined
  }
}
