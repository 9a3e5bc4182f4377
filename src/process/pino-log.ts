/** A pino-based `Log` that writes to standard error: pretty-printed on a TTY, JSON lines otherwise. */
import { pino } from 'pino'
import type { Log } from '../lib/log.ts'
import { logFiles, type LogName } from './log-files.ts'
import { STANDARD_ERROR, writeOut } from './safe-output.ts'

export interface PinoLogOptions {
  /** Enables debug logging. */
  readonly verbose: boolean
  readonly isTerminal: boolean
  /** The files that also receive the JSON lines if `RAFTMQ_LOG_DIR` names a directory. */
  readonly files?: readonly LogName[]
}

/** Writes synchronously, so that the last lines before a crash are not lost. */
export async function pinoLog({ verbose, isTerminal, files = [] }: PinoLogOptions): Promise<Log> {
  const level = verbose ? 'debug' : 'info'
  const format = isTerminal ? await prettyFormatter() : (line: string): string => line
  const directory = process.env['RAFTMQ_LOG_DIR'] ?? ''
  const append = logFiles(directory, directory === '' ? [] : files)
  const write = (line: string): void => {
    append(line)
    writeOut(STANDARD_ERROR, format(line))
  }
  const log = pino({ level, base: null, timestamp: pino.stdTimeFunctions.isoTime }, { write })
  return log
}

/** Loaded lazily, because pino-pretty adds about forty modules to startup. */
async function prettyFormatter(): Promise<(line: string) => string> {
  const { default: pretty } = await import('pino-pretty')
  return pretty.prettyFactory({ ignore: 'pid,hostname', translateTime: 'SYS:HH:MM:ss.l', colorize: true })
}
