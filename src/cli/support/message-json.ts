/** Formats messages for output, as a raw body or as one line of JSON. */
import { isUtf8 } from 'node:buffer'
import type { ReceivedMessage } from '../../client/core/received-message.ts'
import { errorMessage } from '../../lib/errors.ts'

/** The body, or the error text if it cannot be decompressed, so that one malformed message does not abort a listing. */
export function bodyBytes(message: ReceivedMessage): Buffer {
  try {
    return message.body
  } catch (error) {
    return Buffer.from(`(${errorMessage(error)})`)
  }
}

/** In ISO 8601, or as the number if a client has set a time that is out of range. */
export function clientTime(ms: number): string {
  const date = new Date(ms)
  return Number.isNaN(date.getTime()) ? String(ms) : date.toISOString()
}

export function messageJson(message: ReceivedMessage): string {
  const { topic, brokerName, queueId, queueOffset, messageId, tag, keys, bornTimestampMs, storeTimestampMs } = message
  const body = bodyBytes(message)
  return JSON.stringify({
    topic,
    brokerName,
    queueId,
    queueOffset,
    messageId,
    tag,
    keys,
    liteTopic: message.liteTopic,
    bornTime: clientTime(bornTimestampMs),
    storeTime: new Date(storeTimestampMs).toISOString(),
    reconsumeTimes: message.reconsumeTimes,
    properties: Object.fromEntries(message.properties),
    body: body.toString(),
    // UTF-8 decoding loses information for binary bodies.
    ...(isUtf8(body) ? {} : { bodyBase64: body.toString('base64') }),
  })
}
