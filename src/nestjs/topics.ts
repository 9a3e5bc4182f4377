/** The mapping from Nest patterns to topic names. */
import { createHash } from 'node:crypto'
import { invalidValue } from '../client/core/validation.ts'
import { topicNameError } from '../message/topic-name.ts'

/** Leaves room for the hash and a namespace within the 127 characters of a topic name. */
const READABLE_LENGTH_MAX = 64
const HASH_LENGTH = 12

/**
 * Returns the topic that carries a pattern. A valid topic name is its own topic. Any other pattern maps to its letters
 * and digits followed by a hash, for example `order_created-` and 12 hexadecimal digits for `order.created`. The order
 * of an object's keys does not matter.
 * @throws `CLIENT_OPTION` unless the pattern is a string, a number or a plain object.
 */
export function topicOf(pattern: unknown): string {
  const text = typeof pattern === 'string' ? pattern : canonicalJson(pattern)
  if (topicNameError(text) === undefined) return text
  const readable = (text.match(/[a-z\d]+/gi)?.join('_') ?? 'pattern').slice(0, READABLE_LENGTH_MAX)
  return `${readable}-${createHash('sha256').update(text).digest('hex').slice(0, HASH_LENGTH)}`
}

/** Nest's own normalization depends on its version and the locale, but a topic name must never change. */
function canonicalJson(pattern: unknown): string {
  if (typeof pattern !== 'number' && !isRecord(pattern)) {
    throw invalidValue('pattern', 'a string, a number or a plain object', pattern)
  }
  return JSON.stringify(pattern, (_key, value: unknown) =>
    isRecord(value) ? Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1))) : value,
  )
}

function isRecord(value: unknown): value is object {
  return Object.prototype.toString.call(value) === '[object Object]'
}
