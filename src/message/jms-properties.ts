/**
 * How a record stores the headers and typed properties of a JMS message. RocketMQ properties are non-empty strings, so
 * each application property is stored as text, and `JMS_TYPES` lists their names and types.
 */
import { type Clock, nowMsFor } from '../lib/clock.ts'
import { recordBornTimestampMs, recordStoreTimestampMs } from './record.ts'
import { arrayOf, either, isString, literal, tupleOf } from '../lib/guards.ts'
import { tryParseJson } from '../lib/json.ts'
import { type Properties, PropertyName } from './properties.ts'

/** `JMSType` is the tag, `JMSMessageID` the unique key and `JMSTimestamp` the born timestamp. */
export const JmsProperty = {
  types: 'JMS_TYPES',
  /** `queue` or `topic`. A message without it reaches consumers of both. */
  domain: 'JMS_DOMAIN',
  /** Identifies the publishing client, for `noLocal` subscriptions. */
  origin: 'JMS_ORIGIN',
  correlationId: 'JMSCorrelationID',
  /** Absent for `PERSISTENT`. */
  deliveryMode: 'JMSDeliveryMode',
  /** Milliseconds since the Unix epoch, by the producer's clock. */
  expiration: 'JMSExpiration',
  /**
   * From this property the leader computes `expiresAtMs` by the group's clock. `expiresAtMs` takes precedence over
   * `expiration`.
   */
  timeToLiveMs: 'JMS_TTL_MS',
  expiresAtMs: 'JMS_EXPIRES_MS',
  priority: 'JMSPriority',
  groupId: 'JMSXGroupID',
} as const

/**
 * The message annotations, properties and footer of an AMQP message, in base64. They repeat its message id and creation
 * time.
 */
export const AMQP_SECTIONS = 'AMQP_SECTIONS'

export const DEFAULT_PRIORITY = 4

/** `opaque` is any other AMQP value, in base64. */
const isType = literal('string', 'boolean', 'byte', 'short', 'int', 'long', 'float', 'double', 'opaque')
export type PropertyType = 'string' | 'boolean' | 'byte' | 'short' | 'int' | 'long' | 'float' | 'double' | 'opaque'

export interface TypedProperty {
  readonly name: string
  /** Undefined if a RocketMQ client set the property. */
  readonly type: PropertyType | undefined
  readonly text: string
}

/** The third element is the text of a property that cannot be stored under its own name. */
const isTypeList = arrayOf(
  either(
    tupleOf<[string, PropertyType]>(isString, isType),
    tupleOf<[string, PropertyType, string]>(isString, isType, isString),
  ),
)

const SHARED: readonly string[] = [PropertyName.KEYS, PropertyName.TAGS, PropertyName.IDEMPOTENCY_KEY]
const SYSTEM: ReadonlySet<string> = new Set(Object.values(PropertyName).filter((name) => !SHARED.includes(name)))
const isReserved = (name: string): boolean => SYSTEM.has(name) || /^(?:__|_SYS|JMS|AMQP_|MQTT)/.test(name)

/** Whether `text` can be the name or the value of a RocketMQ property. */
export const isStorable = (text: string): boolean => text !== '' && !text.includes('\u0001') && !text.includes('\u0002')

/** Adds application properties to `properties`, without replacing or introducing one that a broker acts on. */
export function addTypedProperties(properties: Map<string, string>, typed: readonly TypedProperty[]): void {
  const list = typed.map(({ name, type = 'string', text }) => {
    const isPlain = type !== 'opaque' && isStorable(name) && isStorable(text) && !isReserved(name)
    if (!isPlain || properties.has(name)) return [name, type, text]
    properties.set(name, text)
    return [name, type]
  })
  properties.set(JmsProperty.types, JSON.stringify(list))
}

/** The application properties of any stored message. */
export function typedProperties(properties: Properties): TypedProperty[] {
  const types = properties.get(JmsProperty.types)
  const list = types === undefined ? undefined : tryParseJson(types)
  if (!isTypeList(list)) {
    return [...properties].flatMap(([name, text]) => (isReserved(name) ? [] : { name, type: undefined, text }))
  }
  return list.flatMap(([name, type, text = properties.get(name)]) => (text === undefined ? [] : { name, type, text }))
}

const INTEGER_BITS = { byte: 8, short: 16, int: 32, long: 64 } as const

/** Integers are bigints. Undefined for an opaque property, and for text that is invalid for its type. */
export function propertyValue({ type, text }: TypedProperty): string | boolean | number | bigint | undefined {
  if (type === undefined || type === 'string') return text
  if (type === 'opaque') return undefined
  if (type === 'boolean') return text === 'true'
  if (type === 'float') return Math.fround(Number(text))
  if (type === 'double') return Number(text)
  return /^-?\d{1,19}$/.test(text) ? BigInt.asIntN(INTEGER_BITS[type], BigInt(text)) : undefined
}

/** 0 if the message never expires. */
export function expirationMsOf(properties: Properties): number {
  const ms = Number(properties.get(JmsProperty.expiration))
  return Number.isSafeInteger(ms) && ms > 0 ? ms : 0
}

/** When the broker discards the message; 0 for never. */
export function deadlineMsOf(properties: Properties): number {
  const ms = Number(properties.get(JmsProperty.expiresAtMs))
  return Number.isSafeInteger(ms) && ms > 0 ? ms : expirationMsOf(properties)
}

/** `properties` are those of `record`. Either the broker or the producer has set the deadline. */
export function hasExpired(record: Buffer, properties: Properties, clock: Pick<Clock, 'nowMs' | 'steps'>): boolean {
  const ms = deadlineMsOf(properties)
  const hasPassed = (setMs: number): boolean => ms <= nowMsFor(clock, setMs)
  return ms > 0 && hasPassed(recordStoreTimestampMs(record, 0)) && hasPassed(recordBornTimestampMs(record, 0))
}

export function priorityOf(properties: Properties): number {
  const priority = Number(properties.get(JmsProperty.priority) ?? properties.get(PropertyName.PRIORITY))
  return Number.isInteger(priority) && priority >= 0 && priority <= 255 ? priority : DEFAULT_PRIORITY
}

/** Whether the name is that of a JMS queue's or subscription's consumer group. */
export const isJmsGroup = (group: string): boolean => /^JMS_[QDV]_/.test(group)

/** JMS requires the prefix. */
export function jmsMessageId(properties: Properties): string | undefined {
  const key = properties.get(PropertyName.UNIQ_KEY)
  return key === undefined || key.startsWith('ID:') ? key : `ID:${key}`
}
