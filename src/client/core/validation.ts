/**
 * Runtime validation of options and arguments, for callers without type checking. Objects are validated with zod
 * schemas, in which each rule's error text completes the sentence "<name> must be …". All failures are `CLIENT_OPTION`.
 */
import { inspect } from 'node:util'
import * as z from 'zod/mini'
import { nearestName } from '../../lib/known-keys.ts'
import { string } from '../../lib/value-types.ts'
import { clientErrors, type ClientError } from './errors.ts'
import type { MessageQueue } from './message-queue.ts'

export const INT32_MAX = 2_147_483_647

/** Options whose values must never appear in an error message. */
const secrets: ReadonlySet<string> = new Set(['tls.passphrase'])

/** A schema for each field of `Options`. The compiler rejects a missing or extra field. */
export type Fields<Options> = Record<keyof Options, z.ZodMiniType>

/** Accepts any value, for fields that are validated where they are used. */
export const unchecked = z.optional(z.unknown())

export const callable = z.custom((value) => typeof value === 'function', 'a function')

/** Duck-typed, to accept polyfills. */
export const abortSignal = z.custom<AbortSignal>(
  (value) => typeof Reflect.get(Object(value), 'addEventListener') === 'function',
  'an AbortSignal',
)

export const messageQueue = z.custom<MessageQueue>((value) => {
  const { topic, brokerName, queueId }: Partial<MessageQueue> = Object(value)
  return typeof topic === 'string' && typeof brokerName === 'string' && Number.isInteger(queueId)
}, 'an object with topic, brokerName and queueId')

export function withDefault<Value>(schema: z.ZodMiniType<Value>, value: NoInfer<z.core.util.NoUndefined<Value>>) {
  // oxlint-disable-next-line no-underscore-dangle -- zod's name for it
  return z._default(schema, value)
}

/**
 * Validates an options object and returns it with defaults applied. `owner` names the API in error messages, and
 * `prefix` qualifies the field names of a nested object.
 */
export function parseOptions<Schema extends z.ZodMiniObject>(
  schema: Schema,
  options: unknown,
  owner: string,
  prefix = '',
): z.output<Schema> {
  // An AbortSignal passed in place of the options would otherwise be reported as a list of unknown fields.
  if ('signal' in schema.shape && 'aborted' in Object(options)) {
    throw optionError(`${owner} options must be { signal }, got a bare AbortSignal`)
  }
  const result = z.safeParse(schema, options, { reportInput: true })
  if (result.success) return result.data
  const { issues } = result.error
  // A misspelled option also makes the correct one missing, so report the misspelling first.
  const [unknownKey] = issues.flatMap((issue) => (issue.code === 'unrecognized_keys' ? issue.keys : []))
  if (unknownKey !== undefined) {
    throw optionError(unknownName(`${owner} option`, unknownKey, Object.keys(schema.shape)))
  }
  const [issue] = issues
  if (issue === undefined || issue.path.length === 0) throw invalidValue(`${owner} options`, 'an object', options)
  throw invalidValue(prefix + issue.path.join('.'), issue.message, issue.input)
}

/** Validates a positional argument. */
export function checkArgument(name: string, schema: z.ZodMiniType, value: unknown): void {
  const issue = z.safeParse(schema, value, { reportInput: true }).error?.issues[0]
  if (issue !== undefined) throw invalidValue([name, ...issue.path].join('.'), issue.message, issue.input)
}

export function checkString(name: string, value: unknown): void {
  checkArgument(name, string, value)
}

export function checkStringRecord(name: string, value: unknown): void {
  checkArgument(name, z.record(string, string, 'an object with string values'), value)
}

/** Avoids zod, because `sendCallback` calls this for every message. */
export function checkFunction(name: string, value: unknown): void {
  if (typeof value !== 'function') throw invalidValue(name, 'a function', value)
}

export function checkQueue(queue: MessageQueue): void {
  checkArgument('queue', messageQueue, queue)
}

export function checkQueues(queues: readonly MessageQueue[]): void {
  checkArgument('queues', z.array(messageQueue, 'an array'), queues)
}

/** The message for an unknown key, with a suggestion if a known key is similar. */
export function unknownName(kind: string, name: string, known: Iterable<string>): string {
  const suggestion = nearestName(name, known)
  return `unknown ${kind} "${name}"${suggestion === undefined ? '' : `; did you mean "${suggestion}"?`}`
}

export function invalidValue(name: string, expected: string, value: unknown): ClientError {
  return optionError(`${name} must be ${expected}${secrets.has(name) ? '' : `, got ${describeValue(value)}`}`)
}

export function optionError(message: string): ClientError {
  return clientErrors.create('CLIENT_OPTION', message)
}

/** Objects are not expanded, because they may contain credentials. */
function describeValue(value: unknown): string {
  if (Array.isArray(value)) return 'an array'
  if (typeof value === 'object' && value !== null && !(value instanceof Date)) return 'an object'
  return inspect(value, { maxStringLength: 64 })
}
