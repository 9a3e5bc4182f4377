import { type Command, InvalidArgumentError } from 'commander'

/** Exit code for usage errors. Other failures exit with 1. */
export const USAGE_EXIT_CODE = 2

/** Exits with a usage error, for example for conflicting options. */
export function usageError(command: Command, message: string): never {
  return command.error(`error: ${message}`, { exitCode: USAGE_EXIT_CODE })
}

/** Returns a parser for an integer option in the inclusive range `min` to `max`. */
export function integerArgument(min: number, max: number): (text: string) => number {
  return (text) => {
    const value = /^\d+$/.test(text) ? Number(text) : Number.NaN
    if (!(value >= min && value <= max)) throw new InvalidArgumentError(`It must be an integer from ${min} to ${max}.`)
    return value
  }
}

/**
 * Parses a directory option. Rejects an empty string (often an unset shell variable), which would resolve to the
 * working directory.
 */
export function directoryArgument(text: string): string {
  if (text === '') throw new InvalidArgumentError('It must be a non-empty directory path.')
  return text
}

export function timeArgument(text: string): Date {
  const time = parseTime(text)
  if (time === undefined) throw new InvalidArgumentError('It must be an ISO 8601 time such as 2026-01-31T12:00:00Z.')
  return time
}

/** Parses an ISO 8601 time; undefined if the text is not one. */
export function parseTime(text: string): Date | undefined {
  const time = new Date(text)
  return /^\d{4}-\d\d-\d\d/.test(text) && !Number.isNaN(time.getTime()) ? time : undefined
}
