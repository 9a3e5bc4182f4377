/**
 * Errors are a table. Every error that leaves a module carries a stable `code`; callers match codes, never text and
 * never `instanceof`. Each room declares its own table with `defineErrors`.
 */
import { inspect } from 'node:util'
import { isNativeError } from 'node:util/types'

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
  /** A new error of the table. `message` says what happened, in words a person can act on. */
  create(code: Code, message: string, cause?: unknown): RaftmqError<Code>
}

/** Declares a room's errors: code → retriable and documentation. */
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
 * The error that `make` makes, without the calls that led there. For answers that are given by the thousand when there is least time,
 * as "busy" is: to collect those calls costs more than all else of such an answer.
 */
export function withoutStack<Made extends Error>(make: () => Made): Made {
  const { stackTraceLimit } = Error
  // Not by assignment, which throws where a program has frozen `Error`.
  Reflect.set(Error, 'stackTraceLimit', 0)
  try {
    return make()
  } finally {
    Reflect.set(Error, 'stackTraceLimit', stackTraceLimit)
  }
}

/** The stable code of anything thrown, or undefined for a foreign error without one. Total: never throws. */
export function errorCode(thrown: unknown): string | undefined {
  if (typeof thrown !== 'object' || thrown === null || !('code' in thrown)) return undefined
  return typeof thrown.code === 'string' ? thrown.code : undefined
}

/** A printable message for anything thrown. Total: never throws. */
export function errorMessage(thrown: unknown): string {
  if (typeof thrown !== 'object' || thrown === null) return String(thrown)
  try {
    // Not by its class: what some libraries throw has a message, and is no error.
    return 'message' in thrown && typeof thrown.message === 'string' ? thrown.message : inspect(thrown, { depth: 1 })
  } catch {
    return 'an object that does not let itself be read'
  }
}

/** Whether somebody thought of it: it has a code of ours or of the system, and is no broken assumption or misuse of Node. */
export function isForeseen(thrown: unknown): boolean {
  const code = errorCode(thrown)
  return code !== undefined && code !== 'RMQ_ASSERTION' && !code.startsWith('ERR_')
}

/** What a log says of what ended something: where it came from, too, if nobody foresaw it. Total: never throws. */
export function faultText(thrown: unknown): string {
  return isForeseen(thrown) || !isError(thrown) ? errorMessage(thrown) : (thrown.stack ?? thrown.message)
}

/** What was thrown, as an error. */
export function toError(thrown: unknown): Error {
  return isError(thrown) ? thrown : new Error(errorMessage(thrown), { cause: thrown })
}

/** Those of Node are of another realm than the modules that Jest loads, and have codes that count. */
function isError(thrown: unknown): thrown is Error {
  return thrown instanceof Error || isNativeError(thrown)
}
