/** Reconstructs the original send from a message that was truncated from the log. */
import { restoreBody } from '../../message/compression.ts'
import { decodeProperties, PropertyName } from '../../message/properties.ts'
import { type Place, realPlace } from '../../message/real-destination.ts'
import type { StoredMessage } from '../../message/record.ts'
import { isClosedForSend } from '../../message/topic-name.ts'

/** Maximum size of a decompressed body; the same limit as in consumers. */
const RESTORED_BYTES_MAX = 64 * 1024 * 1024

export interface SentAgain {
  readonly topic: string
  readonly body: Buffer
  readonly flag: number
  readonly properties: Readonly<Record<string, string>>
}

/** Whether the message was stored in a system topic as a delayed, timer or half message. */
export function isWaiting({ topic }: StoredMessage): boolean {
  return isClosedForSend(topic)
}

/** The topic and queue that the producer sent the message to. */
export function meantPlace(message: StoredMessage): Place {
  return (isWaiting(message) ? realPlace(message) : undefined) ?? message
}

/**
 * Builds the message to resend. It keeps its message ID so that consumers can deduplicate. A timer message keeps its
 * delivery time, a delay level restarts, and a half message is resolved by a transaction check.
 * @throws `MESSAGE_*` if the body cannot be decompressed.
 */
export function sentAgain(message: StoredMessage): SentAgain {
  const properties = decodeProperties(message.properties)
  const dueMs = properties.get(PropertyName.TIMER_OUT_MS)
  for (const name of made) properties.delete(name)
  if (dueMs !== undefined) {
    for (const name of delays) properties.delete(name)
    properties.set(PropertyName.TIMER_DELIVER_MS, dueMs)
  }
  const body = restoreBody(message.body, message.sysFlag, RESTORED_BYTES_MAX)
  return { topic: meantPlace(message).topic, body, flag: message.flag, properties: Object.fromEntries(properties) }
}

/** Properties added by the producer or the broker, which are set again on resend. */
const made = [
  PropertyName.WAIT,
  PropertyName.MSG_REGION,
  PropertyName.TRACE_ON,
  PropertyName.CLUSTER,
  PropertyName.REAL_TOPIC,
  PropertyName.REAL_QID,
  PropertyName.TIMER_OUT_MS,
  PropertyName.TRAN_PREPARED_QUEUE_OFFSET,
  PropertyName.TRANSACTION_CHECK_TIMES,
]
const delays = [PropertyName.TIMER_DELAY_SEC, PropertyName.TIMER_DELAY_MS]
