/** A message as the commands print it: its body, or all of it as one line of JSON. */
import { isUtf8 } from 'node:buffer'
import type { ReceivedMessage } from '../../client/core/received-message.ts'
import { errorMessage } from '../../lib/errors.ts'

/** Anybody may have sent what is called compressed and is not: the others are listed all the same. */
export function bodyBytes(message: ReceivedMessage): Buffer {
  try {
    return message.body
  } catch (error) {
    return Buffer.from(`(${errorMessage(error)})`)
  }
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
    bornTime: new Date(bornTimestampMs).toISOString(),
    storeTime: new Date(storeTimestampMs).toISOString(),
    reconsumeTimes: message.reconsumeTimes,
    properties: Object.fromEntries(message.properties),
    body: body.toString(),
    // Of bytes that are no text the text alone would be a part.
    ...(isUtf8(body) ? {} : { bodyBase64: body.toString('base64') }),
  })
}
