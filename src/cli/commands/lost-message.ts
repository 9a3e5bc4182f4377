/** A message that was set aside, as it was meant and as it is sent again. Pure. */
import { restoreBody } from '../../message/compression.ts'
import { decodeProperties, PropertyName } from '../../message/properties.ts'
import { type Place, realPlace } from '../../message/real-destination.ts'
import type { StoredMessage } from '../../message/record.ts'
import { isClosedForSend } from '../../message/topic-name.ts'

/** Bytes a compressed body may grow to, as for consumers. */
const RESTORED_BYTES_MAX = 64 * 1024 * 1024

export interface SentAgain {
  readonly topic: string
  readonly body: Buffer
  readonly flag: number
  readonly properties: Readonly<Record<string, string>>
}

/** Whether it waited for its time, or for the end of its transaction: under a topic of the broker's. */
export function isWaiting({ topic }: StoredMessage): boolean {
  return isClosedForSend(topic)
}

/** Where its producer sent it. */
export function meantPlace(message: StoredMessage): Place {
  return (isWaiting(message) ? realPlace(message) : undefined) ?? message
}

/**
 * The message's own id stays, so that consumers can tell it. A time that it waited for is the same, a delay level begins
 * anew, and a half message waits again for its transaction: the broker asks its producers. Throws `MESSAGE_…` for a body
 * that cannot be restored.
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

/** What producer and broker add to every message, and what kept the place of one that waited. */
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
