/** Defensive accessors for the JSON bodies of RocketMQ servers. */
import { errorMessage } from '../../lib/errors.ts'
import { parseJson } from '../../net/json-dialect.ts'
import { clientErrors } from './errors.ts'

/**
 * Parses standard JSON and the fastjson dialect, in which maps with object keys become `Map`s.
 * @throws `CLIENT_PROTOCOL`
 */
export function parseBody(body: Buffer): unknown {
  try {
    return parseJson(body.toString())
  } catch (error) {
    throw clientErrors.create('CLIENT_PROTOCOL', `response body is not valid JSON: ${errorMessage(error)}`, error)
  }
}

/** Returns a field of an object or map, or undefined for any other value. */
export function field(value: unknown, name: string): unknown {
  if (value instanceof Map) return value.get(name)
  return isObject(value) && Object.hasOwn(value, name) ? value[name] : undefined
}

export function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}

/** Returns the entries of an object or map, or an empty array for any other value. */
export function rowsOf(value: unknown): [key: unknown, value: unknown][] {
  if (value instanceof Map) return [...value]
  return isObject(value) ? Object.entries(value) : []
}

export function listOf(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value : []
}

export function textOf(value: unknown): string | undefined {
  return typeof value === 'string' ? value : typeof value === 'number' ? String(value) : undefined
}

/** Returns a safe integer from a number or a decimal string. */
export function integerOf(value: unknown): number | undefined {
  const number = typeof value === 'string' && value.trim() !== '' ? Number(value) : value
  return typeof number === 'number' && Number.isSafeInteger(number) ? number : undefined
}
