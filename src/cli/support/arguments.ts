import { type Command, InvalidArgumentError } from 'commander'

/** Of a command that was asked for wrongly, and has done nothing; one that failed ends with 1. */
export const MISUSE_EXIT_CODE = 2

/** Ends a command whose options do not go together. */
export function misused(command: Command, why: string): never {
  return command.error(`error: ${why}`, { exitCode: MISUSE_EXIT_CODE })
}

/** A parser for an option that takes a whole number of `min` to `max`, both included. */
export function integerArgument(min: number, max: number): (text: string) => number {
  return (text) => {
    const value = /^\d+$/.test(text) ? Number(text) : Number.NaN
    if (!(value >= min && value <= max)) throw new InvalidArgumentError(`It must be an integer from ${min} to ${max}.`)
    return value
  }
}

/** A parser for an option that names a folder: an empty name, as of a variable that is not set, would be the one we are in. */
export function folderArgument(text: string): string {
  if (text === '') throw new InvalidArgumentError('It must name a folder.')
  return text
}

/** A parser for an option that takes a time. */
export function timeArgument(text: string): Date {
  const time = parseTime(text)
  if (time === undefined) throw new InvalidArgumentError('It must be an ISO time such as 2026-01-31T12:00:00Z.')
  return time
}

/** An ISO time; undefined for what is none. */
export function parseTime(text: string): Date | undefined {
  const time = new Date(text)
  return /^\d{4}-\d\d-\d\d/.test(text) && !Number.isNaN(time.getTime()) ? time : undefined
}

/** The `-Dtls.*` system properties that RocketMQ's start scripts take from the environment, which is where it configures TLS. */
export function javaTlsArguments(environment: Readonly<Record<string, string | undefined>>): readonly string[] {
  return `${environment['JAVA_OPT']} ${environment['JAVA_OPT_EXT']}`
    .split(/\s+/)
    .filter((word) => word.startsWith('-Dtls.'))
}
