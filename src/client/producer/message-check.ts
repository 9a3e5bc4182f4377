/** Type checks for outgoing messages. Hand-written rather than schema-based, because they run on every send. */
import { isAnyArrayBuffer, isDate, isMap } from 'node:util/types'
import { knownKeys } from '../../lib/known-keys.ts'
import { clientErrors } from '../core/errors.ts'
import { unknownName } from '../core/validation.ts'
import type { OutgoingMessage } from './outgoing-message.ts'

const keys = knownKeys<OutgoingMessage>({
  topic: true,
  body: true,
  tag: true,
  keys: true,
  properties: true,
  flag: true,
  delayLevel: true,
  delayMs: true,
  deliverAt: true,
  shardingKey: true,
  liteTopic: true,
  idempotencyKey: true,
  priority: true,
  queue: true,
})

/**
 * Checks field names and types. Names, sizes and ranges are validated where they are used.
 * @throws `CLIENT_MESSAGE_ILLEGAL`
 */
export function checkMessage(message: OutgoingMessage): void {
  if (typeof message !== 'object' || message === null) {
    throw illegal(`message must be an object, got ${String(message)}`)
  }
  for (const name in message) {
    // Fast path for common fields; a set lookup is three times slower.
    switch (name) {
      case 'topic':
      case 'body':
      case 'tag':
      case 'keys':
      case 'properties':
      case 'shardingKey':
        break
      default:
        if (Array.isArray(message)) {
          throw illegal('message must be an object, got an array; use sendBatch() to send several messages')
        }
        if (!keys.has(name)) throw illegal(unknownName('message field', name, keys))
    }
  }
  const { topic, body } = message
  if (typeof topic !== 'string') throw illegal(`topic must be a string, got ${String(topic)}`)
  if (typeof body !== 'string' && !ArrayBuffer.isView(body)) throw illegalBody(body)
  checkOptionalFields(message)
}

function checkOptionalFields({ keys, properties, deliverAt, queue }: OutgoingMessage): void {
  if (keys !== undefined && typeof keys !== 'string' && !isStringArray(keys)) {
    throw illegal('keys must be a string or an array of strings')
  }
  if (properties !== undefined && (typeof properties !== 'object' || properties === null)) {
    throw illegal('properties must be an object with string values')
  }
  // A Map has no enumerable keys, so its entries would be dropped silently.
  if (properties !== undefined && isMap(properties)) {
    throw illegal('properties must be a plain object, got a Map; to forward a received message, use its userProperties')
  }
  if (deliverAt !== undefined && !isDate(deliverAt)) throw illegal(`deliverAt must be a Date, got ${String(deliverAt)}`)
  if (queue !== undefined && (typeof queue?.brokerName !== 'string' || !Number.isInteger(queue.queueId))) {
    throw illegal('queue must be an object with topic, brokerName and queueId')
  }
}

function illegalBody(body: unknown): Error {
  // Commonly returned by `fetch`. The JSON.stringify hint below would be wrong for it.
  if (isAnyArrayBuffer(body)) {
    return illegal('body must be a string or a Uint8Array, got an ArrayBuffer; wrap it in new Uint8Array()')
  }
  const hint = typeof body === 'object' ? '; serialize objects with JSON.stringify()' : ''
  return illegal(`body must be a string or a Uint8Array${hint}`)
}

function isStringArray(list: readonly string[]): boolean {
  return Array.isArray(list) && list.every((item) => typeof item === 'string')
}

function illegal(reason: string): Error {
  return clientErrors.create('CLIENT_MESSAGE_ILLEGAL', reason)
}
