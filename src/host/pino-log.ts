/** pino behind `Log`, on standard error: pretty on a terminal, JSON lines otherwise. */
import { pino } from 'pino'
import type { Log } from '../lib/log.ts'
import { STANDARD_ERROR, writeOut } from './safe-output.ts'

export interface PinoLogOptions {
  /** Adds what is only of use to who looks for a fault. */
  readonly verbose: boolean
  readonly isTerminal: boolean
}

/** Lines are written at once: what a node says right before it dies is read. */
export async function pinoLog({ verbose, isTerminal }: PinoLogOptions): Promise<Log> {
  const level = verbose ? 'debug' : 'info'
  const shown = isTerminal ? await forTerminal() : (line: string): string => line
  const write = (line: string): void => writeOut(STANDARD_ERROR, shown(line))
  const log = pino({ level, base: null, timestamp: pino.stdTimeFunctions.isoTime }, { write })
  return log
}

/** Forty modules, which a node that writes to a file need not wait for. */
async function forTerminal(): Promise<(line: string) => string> {
  const { default: pretty } = await import('pino-pretty')
  return pretty.prettyFactory({ ignore: 'pid,hostname', translateTime: 'SYS:HH:MM:ss.l', colorize: true })
}
