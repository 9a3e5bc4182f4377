/**
 * Coded errors. Every error that leaves a module has a stable `code`; callers match on it, not on the message or class.
 * Each module declares its codes with `defineErrors`.
 */
import { inspect } from 'node:util'

export interface ErrorSpec {
  /** One sentence for the documentation: what happened and what to do. */
  readonly doc: string
  /** Whether the same request may succeed later or elsewhere. */
  readonly retriable: boolean
}

export class RaftmqError<Code extends string = string> extends Error {
  override readonly name = 'RaftmqError'
  readonly code: Code
  readonly retriable: boolean

  constructor(code: Code, message: string, retriable: boolean, cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause })
    this.code = code
    this.retriable = retriable
  }
}

export interface ErrorTable<Code extends string> {
  readonly specs: Readonly<Record<Code, ErrorSpec>>
  /** Creates an error with one of the declared codes. `message` should state what failed and what to do. */
  create(code: Code, message: string, cause?: unknown): RaftmqError<Code>
}

/** Declares a module's error codes. */
export function defineErrors<const Table extends Record<string, ErrorSpec>>(
  specs: Table,
): ErrorTable<Extract<keyof Table, string>> {
  return {
    specs,
    create(code, message, cause) {
      const spec = specs[code]
      return new RaftmqError(code, message, spec?.retriable ?? false, cause)
    },
  }
}

/**
 * Calls `make` with stack trace capture disabled. For errors created at a high rate under load, such as "busy",
 * capturing the stack is the dominant cost.
 */
export function withoutStack<E extends Error>(make: () => E): E {
  const { stackTraceLimit } = Error
  // Plain assignment would throw if the application has frozen `Error`.
  Reflect.set(Error, 'stackTraceLimit', 0)
  try {
    return make()
  } finally {
    Reflect.set(Error, 'stackTraceLimit', stackTraceLimit)
  }
}

/** `using` throws this if the disposal fails after the work has. The first failure is the one to report or retry. */
const isSuppressing = (thrown: unknown): thrown is SuppressedError =>
  isError(thrown) && thrown.name === 'SuppressedError'

/** The `code` of a thrown value, or undefined if it has none. Never throws. */
export function errorCode(thrown: unknown): string | undefined {
  if (isSuppressing(thrown)) return errorCode(thrown.suppressed)
  if (typeof thrown !== 'object' || thrown === null || !('code' in thrown)) return undefined
  return typeof thrown.code === 'string' ? thrown.code : undefined
}

/** A printable message for any thrown value. Never throws. */
export function errorMessage(thrown: unknown): string {
  if (typeof thrown !== 'object' || thrown === null) return String(thrown)
  if (isSuppressing(thrown)) return errorMessage(thrown.suppressed)
  try {
    // Duck-typed: some libraries throw objects that have a message but are not errors.
    return 'message' in thrown && typeof thrown.message === 'string' ? thrown.message : inspect(thrown, { depth: 1 })
  } catch {
    return 'an object that cannot be inspected'
  }
}

/**
 * Whether this is an operational error: it has a RaftMQ or system code and is neither an assertion nor a Node API
 * misuse.
 */
export function isOperationalError(thrown: unknown): boolean {
  const code = errorCode(thrown)
  return code !== undefined && code !== 'RMQ_ASSERTION' && !code.startsWith('ERR_')
}

/** Formats an error for logging, with the stack trace if it is unexpected. Never throws. */
export function formatErrorForLog(thrown: unknown): string {
  return isOperationalError(thrown) || !isError(thrown) ? errorMessage(thrown) : (thrown.stack ?? thrown.message)
}

export function toError(thrown: unknown): Error {
  return isError(thrown) ? thrown : new Error(errorMessage(thrown), { cause: thrown })
}

/** Under Jest, Node's own errors belong to a different realm and fail `instanceof`. */
function isError(thrown: unknown): thrown is Error {
  return thrown instanceof Error || Error.isError(thrown)
}
