/**
 * Identifies a message in its topic's deduplication window: by its idempotency key or, without one, its message id, and
 * always by its content too, because stock clients occasionally give different messages the same id.
 */
import { createHash } from 'node:crypto'
import { AMQP_SECTIONS, JmsProperty, typedProperties } from '../../../message/jms-properties.ts'
import { parseProperties, type Properties, PropertyName } from '../../../message/properties.ts'
import { COMPRESSION_MASK, SysFlag } from '../../../message/sys-flag.ts'
import { MQTT_AFTER_PROPERTY, MQTT_CLIENT_ID_PROPERTY } from '../../../message/mqtt-names.ts'

export interface MessageKey {
  /** 120 bits of SHA-256. */
  readonly digest: string
  /** The message id, if a duplicate may have a different id or a recall can refer to it; otherwise empty. */
  readonly uniqueKey: string
}

/** Properties that describe the attempt to send a message rather than the message. */
const NOT_CONTENT: ReadonlySet<string> = new Set([
  PropertyName.UNIQ_KEY,
  PropertyName.WAIT,
  PropertyName.BORN_HOST,
  PropertyName.BORN_TIMESTAMP,
  PropertyName.TRACE_CONTEXT,
  PropertyName.TRACE_ON,
  PropertyName.MSG_REGION,
  'traceparent',
  'tracestate',
  'baggage',
  JmsProperty.origin,
  // Stored digests leave out the time to live. The expiration time still counts as content.
  JmsProperty.timeToLiveMs,
  MQTT_CLIENT_ID_PROPERTY,
  MQTT_AFTER_PROPERTY,
])

/** Bounds the memory of an entry. Real ids have up to 56 characters. */
const UNIQUE_KEY_LENGTH_MAX = 64

/**
 * Undefined for a message with neither a key nor an id, and for one that has been retried or dead-lettered, because it
 * is sent again on purpose. The key of a half message is ignored: two transactions would share one half message, and
 * the rollback of one would discard the message of the other. `stored` has the id that the record gets.
 */
export function messageKey(
  message: { readonly flag: number; readonly sysFlag?: number; readonly body: Uint8Array; readonly properties: string },
  stored?: { readonly uniqueKey: string; readonly isHalf: boolean; readonly isTimer: boolean },
): MessageKey | undefined {
  const properties = parseProperties(message.properties)
  const ownId = properties.get(PropertyName.UNIQ_KEY) ?? ''
  const { uniqueKey = ownId, isHalf = false, isTimer = false } = stored ?? {}
  const hasKey = !isHalf && properties.has(PropertyName.IDEMPOTENCY_KEY)
  if (!hasKey && ownId === '') return undefined
  if (isRepeatedOnPurpose(properties)) return undefined
  const isKept = uniqueKey.length <= UNIQUE_KEY_LENGTH_MAX
  // Without its id, the window could not tell whether a timer message has been recalled, so it is not deduplicated.
  if (isTimer && !isKept) return undefined
  if (hasKey) properties.delete(AMQP_SECTIONS)
  // The same bytes mean something else to a consumer if they are marked as compressed.
  const { sysFlag = 0 } = message
  const compression = (sysFlag & SysFlag.compressed) === 0 ? 0 : sysFlag & (SysFlag.compressed | COMPRESSION_MASK)
  let head = `${message.body.length} ${message.flag} ${compression} ${hasKey ? '' : ownId}\u0002`
  for (const name of [...properties.keys()].sort()) {
    if (!NOT_CONTENT.has(name)) head += `${name}\u0001${properties.get(name)}\u0002`
  }
  return { digest: digestOf(head, message.body), uniqueKey: (hasKey || isTimer) && isKept ? uniqueKey : '' }
}

function isRepeatedOnPurpose(properties: Properties): boolean {
  const { ORIGIN_MESSAGE_ID, RETRY_TOPIC } = PropertyName
  if (properties.has(ORIGIN_MESSAGE_ID) || properties.has(RETRY_TOPIC)) return true
  // A JMS application property with a reserved name is stored only in the list of types.
  const mayBeListed = properties.get(JmsProperty.types)?.includes(RETRY_TOPIC) === true
  return mayBeListed && typedProperties(properties).some(({ name }) => name === RETRY_TOPIC)
}

/** Marks in a window that the timer message with this due time and id has been recalled. No message has this digest. */
export const recallDigest = (dueMs: number, uniqueKey: string): string => digestOf(`recall ${dueMs} `, uniqueKey)

const digestOf = (head: string, rest: Uint8Array | string): string =>
  createHash('sha256').update(head).update(rest).digest().toString('base64', 0, 15)
