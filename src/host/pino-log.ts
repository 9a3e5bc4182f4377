/** A pino-based `Log` that writes to standard error: pretty-printed on a TTY, JSON lines otherwise. */
import { pino } from 'pino'
import type { Log } from '../lib/log.ts'
import { STANDARD_ERROR, writeOut } from './safe-output.ts'

export interface PinoLogOptions {
  /** Enables debug logging. */
  readonly verbose: boolean
  readonly isTerminal: boolean
}

/** Writes synchronously, so that the last lines before a crash are not lost. */
export async function pinoLog({ verbose, isTerminal }: PinoLogOptions): Promise<Log> {
  const level = verbose ? 'debug' : 'info'
  const format = isTerminal ? await prettyFormatter() : (line: string): string => line
  const write = (line: string): void => writeOut(STANDARD_ERROR, format(line))
  const log = pino({ level, base: null, timestamp: pino.stdTimeFunctions.isoTime }, { write })
  return log
}

/** Loaded lazily, because pino-pretty adds about forty modules to startup. */
async function prettyFormatter(): Promise<(line: string) => string> {
  const { default: pretty } = await import('pino-pretty')
  return pretty.prettyFactory({ ignore: 'pid,hostname', translateTime: 'SYS:HH:MM:ss.l', colorize: true })
}
