/** Reconstructs the original send from a message that was truncated from the log. */
import { decompressBody } from '../../../message/compression.ts'
import { decodeProperties, PropertyName } from '../../../message/properties.ts'
import { type Destination, realDestination } from '../../../message/real-destination.ts'
import type { StoredMessage } from '../../../message/record.ts'
import { isSendForbidden } from '../../../message/topic-name.ts'
import { propertiesFrom } from '../../../message/trust.ts'

/** Maximum size of a decompressed body; the same limit as in consumers. */
const MAX_DECOMPRESSED_BYTES = 64 * 1024 * 1024

export interface MessageToResend {
  readonly topic: string
  readonly body: Buffer
  readonly flag: number
  readonly properties: Readonly<Record<string, string>>
}

/** Whether the message was stored in a system topic as a delayed, timer or half message. */
export function isInSystemTopic({ topic }: StoredMessage): boolean {
  return isSendForbidden(topic)
}

/** The topic and queue that the producer sent the message to. */
export function originalDestination(message: StoredMessage): Destination {
  return (isInSystemTopic(message) ? realDestination(message) : undefined) ?? message
}

/**
 * Builds the message to resend. It keeps its message ID so that consumers can deduplicate. A timer message keeps its
 * delivery time, a delay level restarts, and a half message is resolved by a transaction check.
 * @throws `MESSAGE_*` if the body cannot be decompressed.
 */
export function messageToResend(message: StoredMessage): MessageToResend {
  const properties = decodeProperties(message.properties)
  const dueMs = properties.get(PropertyName.TIMER_OUT_MS)
  for (const name of generatedProperties) properties.delete(name)
  if (dueMs !== undefined) {
    for (const name of relativeDelayProperties) properties.delete(name)
    properties.set(PropertyName.TIMER_DELIVER_MS, dueMs)
  }
  const body = decompressBody(message.body, message.sysFlag, MAX_DECOMPRESSED_BYTES)
  return {
    topic: originalDestination(message).topic,
    body,
    flag: message.flag,
    properties: Object.fromEntries(properties),
  }
}

/** Properties added by the producer or the broker, which are set again on resend. */
const generatedProperties = [PropertyName.WAIT, ...propertiesFrom('broker')]
const relativeDelayProperties = [PropertyName.TIMER_DELAY_SEC, PropertyName.TIMER_DELAY_MS]
