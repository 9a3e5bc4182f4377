/** Decodes responses with the schemas in `src/remoting`, or with the guards of contracts. */
import { errorMessage } from '../../lib/errors.ts'
import type { Guard } from '../../lib/guards.ts'
import { clientErrors } from './errors.ts'

/**
 * Decodes a response's body with a body schema, or its fields with a header schema.
 * @throws `CLIENT_PROTOCOL`
 */
export function decodeResponse<Input, Value>(schema: { decode(input: Input): Value }, input: NoInfer<Input>): Value {
  try {
    return schema.decode(input)
  } catch (error) {
    throw clientErrors.create('CLIENT_PROTOCOL', `malformed response: ${errorMessage(error)}`, error)
  }
}

/**
 * Parses JSON in which `null` stands for no result.
 * @throws `CLIENT_PROTOCOL`
 */
export function decodeJson<Value>(guard: Guard<Value>, what: string, text: string): Value {
  const value: unknown = decodeResponse({ decode: JSON.parse }, text) ?? undefined
  if (guard(value)) return value
  throw clientErrors.create('CLIENT_PROTOCOL', `malformed ${what}`)
}
