/** The mapping between MQTT messages and the records of the RocketMQ topic `MQTT` (docs/client/mqtt.md). */
import { isUtf8 as isValidUtf8 } from 'node:buffer'
import { arrayOf, isString, tupleOf } from '../../../lib/guards.ts'
import { decompressBody } from '../../../message/compression.ts'
import { isStorable } from '../../../message/jms-properties.ts'
import {
  MQTT_AFTER_PROPERTY,
  MQTT_CLIENT_ID_PROPERTY,
  MQTT_HEADER_PROPERTY,
  MQTT_TOPIC_PROPERTY,
  mqttContentOf,
  parseJson,
} from '../../../message/mqtt-names.ts'
import { parseProperties, PropertyName } from '../../../message/properties.ts'
import {
  PROPERTIES_BYTES_MAX,
  recordQueueOffset,
  recordSize,
  recordStoreTimestampMs,
  recordSysFlag,
} from '../../../message/record.ts'
import { SysFlag } from '../../../message/sys-flag.ts'
import type { MqttMessage, Qos } from './shapes.ts'
import { isReserved, isTopicName } from './topics.ts'

const Name = {
  topic: MQTT_TOPIC_PROPERTY,
  qos: 'MQTT_QOS',
  retain: 'MQTT_RETAIN',
  clientId: MQTT_CLIENT_ID_PROPERTY,
  username: 'MQTT_USER',
  expirySeconds: 'MQTT_EXPIRY_SECONDS',
  isUtf8: 'MQTT_UTF8',
  contentType: 'MQTT_CONTENT_TYPE',
  responseTopic: 'MQTT_RESPONSE_TOPIC',
  correlationData: 'MQTT_CORRELATION_DATA',
  /** JSON, because RocketMQ properties have no order, duplicates or empty values. */
  userProperties: 'MQTT_USER_PROPERTIES',
  headerBytes: MQTT_HEADER_PROPERTY,
  /** Only in messages that were stored while the cluster had shards. */
  after: MQTT_AFTER_PROPERTY,
} as const

const SYSTEM_NAMES: ReadonlySet<string> = new Set(
  Object.values(PropertyName).filter((name) => name !== PropertyName.IDEMPOTENCY_KEY),
)
/** Leaves space for the properties that retries and dead letters add. */
const PROPERTIES_BUDGET_BYTES = PROPERTIES_BYTES_MAX - 2_048
const TAG_LENGTH_MAX = 255
/** The most JSON values in the user properties: a packet may have 4,096, each an array with two strings. */
const USER_VALUES_MAX = 3 * 4_096

const isUserName = (name: string): boolean =>
  !SYSTEM_NAMES.has(name) && !name.startsWith('MQTT_') && !name.startsWith('_')
const pair = (name: string, value: string): string => `${name}\u0001${value}\u0002`
const isPairs = arrayOf(tupleOf(isString, isString))

export interface EncodedMessage {
  readonly properties: string
  readonly body: Buffer
}

export interface Publisher {
  readonly clientId: string
  /** Empty without access control. */
  readonly username: string
}

export function encodeMessage(
  message: MqttMessage,
  { clientId, username }: Publisher,
  uniqueKey: string,
): EncodedMessage {
  const { topic, payload, userProperties } = message
  const fields: [string, string][] = [
    [Name.topic, topic],
    [Name.qos, String(message.qos)],
    [Name.clientId, clientId],
  ]
  const add = (name: string, value: string | undefined): void => {
    if (value !== undefined && value !== '') fields.push([name, value])
  }
  add(Name.username, username)
  add(Name.retain, message.retain ? 'true' : undefined)
  add(Name.expirySeconds, message.expirySeconds?.toString())
  add(Name.isUtf8, message.isUtf8?.toString())
  add(Name.contentType, message.contentType)
  add(Name.responseTopic, message.responseTopic)
  add(Name.correlationData, message.correlationData?.toString('base64'))
  add(Name.userProperties, userProperties && JSON.stringify(userProperties))

  const [tag = ''] = topic.split('/', 1)
  let common = pair(PropertyName.UNIQ_KEY, uniqueKey)
  if (isStorable(tag) && tag.length <= TAG_LENGTH_MAX) common += pair(PropertyName.TAGS, tag)
  let properties = common
  for (const [name, value] of fields) properties += pair(name, value)
  let withCopies = properties
  for (const [name, value] of userProperties ?? []) {
    if (isUserName(name) && isStorable(name) && isStorable(value)) withCopies += pair(name, value)
  }
  if (fields.every(([, value]) => isStorable(value))) {
    if (Buffer.byteLength(withCopies) <= PROPERTIES_BUDGET_BYTES) return { properties: withCopies, body: payload }
    if (Buffer.byteLength(properties) <= PROPERTIES_BUDGET_BYTES) return { properties, body: payload }
  }
  const header = Buffer.from(JSON.stringify(Object.fromEntries(fields)))
  return { properties: common + pair(Name.headerBytes, String(header.length)), body: Buffer.concat([header, payload]) }
}

/** What a retained message needs of its properties, besides its topic. `others` are encoded. */
interface RetainedFields {
  readonly clientId: string
  readonly others: string
}

const IMPLIED_NAMES: ReadonlySet<string> = new Set([Name.topic, Name.qos, Name.clientId, Name.retain, Name.after])

/** `properties` are those of `encodeMessage`. */
export function retainedFieldsOf(properties: Buffer): RetainedFields {
  const fields = parseProperties(properties.toString())
  let others = ''
  for (const [name, value] of fields) {
    if (name.startsWith('MQTT_') && !IMPLIED_NAMES.has(name)) others += pair(name, value)
  }
  return { clientId: fields.get(Name.clientId) ?? '', others }
}

/** The inverse of `retainedFieldsOf`. */
export function retainedProperties(topic: string, { qos, clientId, others }: RetainedFields & { qos: number }): Buffer {
  // A message whose fields do not fit in the properties has them in a header of its body, so nothing is added.
  if (others.startsWith(Name.headerBytes)) return Buffer.from(others)
  const implied = pair(Name.topic, topic) + pair(Name.qos, String(qos)) + pair(Name.clientId, clientId)
  return Buffer.from(implied + pair(Name.retain, 'true') + others)
}

/** The records in the result of a read. */
export function* recordsIn(slices: readonly Buffer[]): Generator<Buffer, void, void> {
  for (const slice of slices) {
    for (let at = 0; at < slice.length; at += recordSize(slice, at)) {
      yield slice.subarray(at, at + recordSize(slice, at))
    }
  }
}

/** A stored record as an MQTT message. A RocketMQ producer may have written it, so nothing in it is trusted. */
export class MqttRecord {
  readonly queueOffset: number
  /** Undefined if the record names no valid MQTT topic, or a reserved one. */
  readonly topic: string | undefined
  readonly qos: Qos
  readonly clientId: string | undefined
  readonly username: string
  /** Infinity if the message never expires. */
  readonly expiresAtMs: number
  readonly storedAtMs: number
  readonly #fields: ReadonlyMap<string, string>
  readonly #body: Buffer
  readonly #sysFlag: number

  constructor(record: Buffer) {
    const { topic, fields, body } = mqttContentOf(record)
    const qos = fields.get(Name.qos)
    const expiry = fields.get(Name.expirySeconds) ?? ''
    this.queueOffset = recordQueueOffset(record, 0)
    this.qos = qos === '0' ? 0 : qos === '2' ? 2 : 1
    this.clientId = (recordSysFlag(record, 0) & SysFlag.fromMqtt) === 0 ? undefined : fields.get(Name.clientId)
    this.username = fields.get(Name.username) ?? ''
    this.topic = isTopicName(topic) && !isReserved(topic, this.clientId) ? topic : undefined
    this.storedAtMs = recordStoreTimestampMs(record, 0)
    this.expiresAtMs = /^\d{1,10}$/.test(expiry) ? this.storedAtMs + 1_000 * Number(expiry) : Infinity
    this.#fields = fields
    this.#body = body
    this.#sysFlag = recordSysFlag(record, 0)
  }

  get isEmpty(): boolean {
    return this.#body.length === 0
  }

  /** A copy that shares no memory with the record. Undefined if it has no topic or cannot be decompressed. */
  message(bytesMax: number): MqttMessage | undefined {
    const { topic, qos } = this
    const fields = this.#fields
    if (topic === undefined) return undefined
    let payload: Buffer
    try {
      payload = decompressBody(this.#body, this.#sysFlag, bytesMax)
    } catch {
      return undefined
    }
    const [isUtf8, responseTopic, correlationData] = [Name.isUtf8, Name.responseTopic, Name.correlationData].map(
      (name) => fields.get(name),
    )
    const contentType = fields.get(Name.contentType)
    const json = fields.get(Name.userProperties)
    const pairs =
      json === undefined ? [...fields].filter(([name]) => isUserName(name)) : parseJson(json, USER_VALUES_MAX)
    return {
      topic,
      payload: payload === this.#body ? Buffer.from(payload) : payload,
      qos,
      retain: fields.get(Name.retain) === 'true',
      // A subscriber may close its connection if the payload is not what the indicator says.
      isUtf8: isUtf8 === undefined ? undefined : isUtf8 === 'true' && isValidUtf8(payload),
      contentType: contentType !== undefined && isMqttString(contentType) ? contentType : undefined,
      responseTopic: responseTopic !== undefined && isTopicName(responseTopic) ? responseTopic : undefined,
      correlationData:
        correlationData === undefined ? undefined : Buffer.from(correlationData, 'base64').subarray(0, 65_535),
      userProperties: isPairs(pairs) ? pairs.filter((texts) => texts.every(isMqttString)) : undefined,
    }
  }
}

const isMqttString = (text: string): boolean => !text.includes('\0') && Buffer.byteLength(text) <= 65_535
