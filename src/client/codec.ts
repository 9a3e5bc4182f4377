/** Codecs convert between payload values and message bodies. */
import { errorCode, errorMessage, toError } from '../lib/errors.ts'
import { isObject } from '../lib/guards.ts'
import { isPromiseLike } from '../lib/promise-like.ts'
import { clientErrors } from './core/errors.ts'

/** A {@link Codec} whose `decode` may be asynchronous, and may return another type than `encode` takes. */
export interface AsyncCodec<Value, Input = Value> {
  /** MIME type, sent as the message property `content-type`. */
  readonly contentType: string
  /**
   * Whether `decode` validates. If so, a sender decodes each body first, so that it sends nothing that consumers would
   * refuse.
   */
  readonly validates?: boolean | undefined
  /** Serializes a value. Errors propagate to the caller of `TypedTopic.message`. */
  encode(value: Input): Uint8Array | string
  /**
   * Deserializes a body. Thrown errors are wrapped in `CLIENT_PAYLOAD`. A rejection with another code than that means
   * that the body could not be examined, so a consumer retries the message.
   */
  decode(body: Buffer): Value | Promise<Value>
}

/** Converts between payload values and message bodies. See {@link json} and {@link text}. */
export interface Codec<Value> extends AsyncCodec<Value> {
  /** Deserializes a body. Errors are wrapped in `CLIENT_PAYLOAD`. */
  decode(body: Buffer): Value
}

/** What the client uses of a [Standard Schema](https://standardschema.dev), such as one of Zod, Valibot or ArkType. */
export interface StandardSchema<Input = unknown, Output = Input> {
  readonly '~standard': {
    readonly version: 1
    readonly validate: (value: unknown) => SchemaResult<Output> | Promise<SchemaResult<Output>>
    readonly types?: { readonly input: Input; readonly output: Output } | undefined
  }
}

/** The result of a {@link StandardSchema}'s validation. */
export type SchemaResult<Output> =
  | { readonly value: Output; readonly issues?: undefined }
  | {
      readonly issues: readonly {
        readonly message: string
        readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined
      }[]
    }

const ISSUES_SHOWN = 5

/**
 * Creates a JSON codec. It validates with a Standard Schema, or with a function that returns the typed value or throws.
 * The body is the JSON of the schema's input, and consumers receive the schema's output.
 *
 * ```ts
 * const codec = json(z.object({ id: z.number() }))
 * ```
 */
export function json(): Codec<unknown>
export function json<Input, Output>(schema: StandardSchema<Input, Output>): AsyncCodec<Output, Input>
export function json<Value>(check: (value: unknown) => Value): Codec<Value>
export function json(validator?: StandardSchema | ((value: unknown) => unknown)): Codec<unknown> {
  // Some schemas are functions too.
  const check = isStandardSchema(validator) ? checkOf(validator) : validator
  return {
    contentType: 'application/json',
    validates: check !== undefined,
    encode(value) {
      let serialized: string | undefined
      try {
        serialized = JSON.stringify(value)
      } catch (error) {
        throw clientErrors.create('CLIENT_PAYLOAD', `cannot serialize the value as JSON: ${errorMessage(error)}`, error)
      }
      if (serialized !== undefined) return serialized
      throw clientErrors.create('CLIENT_PAYLOAD', `cannot serialize ${typeof value} as JSON`)
    },
    decode(body) {
      const value: unknown = JSON.parse(body.toString())
      return check === undefined ? value : check(value)
    },
  }
}

/** Codec for UTF-8 text. */
export const text: Codec<string> = {
  contentType: 'text/plain; charset=utf-8',
  encode: (value) => value,
  decode: (body) => body.toString(),
}

function isStandardSchema(value: unknown): value is StandardSchema {
  return '~standard' in Object(value)
}

function checkOf(schema: StandardSchema): (value: unknown) => unknown {
  return (value) => {
    const result = isZod4(schema) ? validateWithZod(schema, value) : schema['~standard'].validate(value)
    return isPromiseLike(result) ? result.then(outputOf) : outputOf(result)
  }
}

interface ZodPayload {
  readonly value: unknown
  readonly issues: readonly unknown[]
}

interface Zod4Schema extends StandardSchema {
  readonly _zod: { run(payload: ZodPayload, context: { readonly async: true }): ZodPayload | Promise<ZodPayload> }
  safeParseAsync(value: unknown): Promise<{ readonly data?: unknown; readonly error?: SchemaResult<unknown> }>
}

function isZod4(schema: StandardSchema): schema is Zod4Schema {
  return (
    'safeParseAsync' in schema && '_zod' in schema && isObject(schema._zod) && typeof schema._zod['run'] === 'function'
  )
}

/**
 * Zod's `~standard.validate` first tries a schema synchronously, and abandons the promise of an asynchronous check,
 * whose rejection then ends the process. `safeParseAsync` does not, but would make every schema asynchronous. It is
 * built on `run`, which returns a promise only if a check does. The issues of `run` have no messages yet, so an invalid
 * value is examined again.
 */
function validateWithZod(schema: Zod4Schema, value: unknown): SchemaResult<unknown> | Promise<SchemaResult<unknown>> {
  let result: ZodPayload | Promise<ZodPayload>
  try {
    result = schema._zod.run({ value, issues: [] }, { async: true })
  } catch (error) {
    // As in Zod, a check that throws does not show that the value is invalid.
    return Promise.reject(toError(error))
  }
  if (!(result instanceof Promise)) {
    return result.issues.length === 0 ? { value: result.value } : schema['~standard'].validate(value)
  }
  return result.then(async (payload) => {
    if (payload.issues.length === 0) return { value: payload.value }
    const { data, error } = await schema.safeParseAsync(value)
    return error ?? { value: data }
  })
}

function outputOf(result: SchemaResult<unknown>): unknown {
  if (result.issues === undefined) return result.value
  const lines = result.issues.slice(0, ISSUES_SHOWN).map(({ message, path = [] }) => {
    const keys = Array.from(path, (segment) => String(typeof segment === 'object' ? segment.key : segment))
    return keys.length === 0 ? message : `${keys.join('.')}: ${message}`
  })
  throw clientErrors.create('CLIENT_PAYLOAD', lines.join('; '), result.issues)
}

/**
 * Runs `decode`, and reports an invalid body as `CLIENT_PAYLOAD`, with `context()` at the start of the message. The
 * result is a promise only if that of `decode` is.
 */
export function decoding<Value>(decode: () => Value | Promise<Value>, context: () => string): Value | Promise<Value> {
  const invalid = (error: unknown): Error => {
    // The issues of a schema stay the direct cause.
    const cause = error instanceof Error && errorCode(error) === 'CLIENT_PAYLOAD' ? (error.cause ?? error) : error
    return clientErrors.create('CLIENT_PAYLOAD', `${context()}: ${errorMessage(error)}`, cause)
  }
  try {
    const value = decode()
    if (!isPromiseLike(value)) return value
    return Promise.resolve(value).catch((error: unknown) => {
      throw errorCode(error) === 'CLIENT_PAYLOAD' ? invalid(error) : error
    })
  } catch (error) {
    throw invalid(error)
  }
}

/**
 * Validates a body that is about to be sent, if the codec validates. It examines the body instead of the value, because
 * encoding can change a value: JSON turns a `Date` into a string, and `NaN` into `null`.
 * @throws `CLIENT_PAYLOAD`
 */
export function checkBody(codec: AsyncCodec<unknown, never>, body: Uint8Array | string, topic: string): unknown {
  if (codec.validates !== true) return undefined
  return decoding(
    () => codec.decode(Buffer.from(body)),
    () => `invalid payload for topic ${topic}`,
  )
}
