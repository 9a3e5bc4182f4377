/** Codecs convert between payload values and message bodies. */
import { errorMessage } from '../lib/errors.ts'
import { clientErrors } from './core/errors.ts'

/** Converts between payload values and message bodies. See {@link json} and {@link text}. */
export interface Codec<Value> {
  /** MIME type, sent as the message property `content-type`. */
  readonly contentType: string
  /** Serializes a value. Errors propagate to the caller of `TypedTopic.message`. */
  encode(value: Value): Uint8Array | string
  /** Deserializes a body. Errors are wrapped in `CLIENT_PAYLOAD`. */
  decode(body: Buffer): Value
}

/**
 * Creates a JSON codec. The optional `check` validates each parsed body and returns the typed value, or throws.
 *
 * ```ts
 * const codec = json((value) => Order.parse(value))
 * ```
 */
export function json(): Codec<unknown>
export function json<Value>(check: (value: unknown) => Value): Codec<Value>
export function json(check: (value: unknown) => unknown = (value) => value): Codec<unknown> {
  return {
    contentType: 'application/json',
    encode(value) {
      const serialized: string | undefined = JSON.stringify(value)
      if (serialized !== undefined) return serialized
      throw clientErrors.create('CLIENT_PAYLOAD', `cannot serialize ${typeof value} as JSON`)
    },
    decode: (body) => check(JSON.parse(body.toString())),
  }
}

/** Codec for UTF-8 text. */
export const text: Codec<string> = {
  contentType: 'text/plain; charset=utf-8',
  encode: (value) => value,
  decode: (body) => body.toString(),
}

export function payloadError(context: string, cause: unknown): Error {
  return clientErrors.create('CLIENT_PAYLOAD', `${context}: ${errorMessage(cause)}`, cause)
}
