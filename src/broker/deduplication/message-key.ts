/**
 * Identifies a message in its topic's deduplication window: by its idempotency key or, without one, its message id, and
 * always by its content too, because stock clients occasionally give different messages the same id.
 */
import { createHash } from 'node:crypto'
import { parseProperties, PropertyName } from '../../message/properties.ts'

export interface MessageKey {
  /** 120 bits of SHA-256. */
  readonly digest: string
  /** The message id, if a duplicate may have another one; otherwise empty. */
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
])

/** Bounds the memory of an entry. Real ids have up to 56 characters. */
const UNIQUE_KEY_LENGTH_MAX = 64

/**
 * Undefined for a message with neither a key nor an id. The key of a half message is ignored: two transactions would
 * share one half message, and the rollback of one would discard the message of the other.
 */
export function messageKey(
  message: { readonly flag: number; readonly body: Uint8Array; readonly properties: string },
  isHalf = false,
): MessageKey | undefined {
  const properties = parseProperties(message.properties)
  const uniqueKey = properties.get(PropertyName.UNIQ_KEY) ?? ''
  const hasKey = !isHalf && properties.has(PropertyName.IDEMPOTENCY_KEY)
  if (!hasKey && uniqueKey === '') return undefined
  let head = `${message.body.length} ${message.flag} ${hasKey ? '' : uniqueKey}\u0002`
  for (const name of [...properties.keys()].sort()) {
    if (!NOT_CONTENT.has(name)) head += `${name}\u0001${properties.get(name)}\u0002`
  }
  return {
    digest: createHash('sha256').update(head).update(message.body).digest().toString('base64', 0, 15),
    uniqueKey: hasKey && uniqueKey.length <= UNIQUE_KEY_LENGTH_MAX ? uniqueKey : '',
  }
}
