/**
 * Terminal I/O, common options and output formatting for the client commands. I/O is injected so that tests can run
 * commands in process.
 */
import { once } from 'node:events'
import { Option, type Command } from 'commander'
import { Admin } from '../../client/admin/admin.ts'
import { AdminConnection } from '../../client/admin/base/connection.ts'
import { checkTopicName } from '../../client/core/names.ts'
import type { TopicRoute } from '../../client/core/topic-route.ts'
import { systemClock, type Clock } from '../../lib/clock.ts'
import { silentLog, type Log } from '../../lib/log.ts'
import { connectionOptionsFromEnv, type ConnectionOptions } from './environment.ts'
import { runnableHints } from './hints.ts'
import { escapeControls, escapeLines } from '../../lib/printable.ts'
import stringWidth from 'string-width'

export interface ClientIo {
  readonly input: NodeJS.ReadableStream
  readonly output: NodeJS.WritableStream
  /** Standard error: progress, summaries and warnings. */
  readonly stderr: NodeJS.WritableStream
  readonly clock: Clock
  /** TLS settings and credentials. Undefined means plaintext and anonymous. */
  readonly connectionOptions?: ConnectionOptions
  /** Returns a signal that aborts on SIGINT or SIGTERM. */
  interrupted(): AbortSignal
}

export function processIo(): ClientIo {
  return {
    input: process.stdin,
    output: process.stdout,
    stderr: process.stderr,
    clock: systemClock,
    // Evaluated lazily so that a missing certificate file does not break --help.
    get connectionOptions() {
      return connectionOptionsFromEnv(process.env)
    },
    interrupted() {
      const controller = new AbortController()
      // `once` lets a second signal terminate the process immediately.
      for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => controller.abort())
      return controller.signal
    },
  }
}

/**
 * Writes to standard output, respecting backpressure. Control characters are escaped, because clients choose much of
 * the text.
 */
export async function print(io: ClientIo, text: string): Promise<void> {
  if (!io.output.write(escapeLines(text))) await once(io.output, 'drain')
}

/** Like `print`, for a report that may suggest commands. */
export function printReport(io: ClientIo, text: string): Promise<void> {
  return print(io, runnableHints(text))
}

export function printJson(io: ClientIo, value: unknown): Promise<void> {
  return print(io, `${JSON.stringify(value)}\n`)
}

/** The `-n` option. Defaults to NAMESRV_ADDR, as RocketMQ's tools do. */
export function namesrvOption(): Option {
  return new Option('-n, --namesrv <addresses>', 'name servers (host:port;host:port)')
    .env('NAMESRV_ADDR')
    .default('127.0.0.1:9876')
}

/** The flags of a `clientCommand`. */
export interface ClientFlags {
  readonly namesrv: string
  readonly json?: boolean
}

/** Adds a command that connects to a cluster and can print its result as JSON. */
export function clientCommand(parent: Command, usage: string, description: string): Command {
  return parent.command(usage).description(description).addOption(namesrvOption()).addOption(jsonOption())
}

/** Runs `callback` with an admin connection and closes the connection afterwards. */
export async function withConnection<Result>(
  { namesrv }: { readonly namesrv: string },
  io: ClientIo,
  callback: (connection: AdminConnection) => Promise<Result>,
): Promise<Result> {
  using connection = new AdminConnection({ namesrv, clock: io.clock, ...io.connectionOptions })
  connection.onPending = ({ applied, pending }) => {
    const where = applied.length === 0 ? 'stored' : `applied to ${applied.join(', ')}`
    printStatus(io, `warning: the change was ${where}, and takes effect on ${pending.join(', ')} once reachable`)
  }
  return await callback(connection)
}

/** Like `withConnection`, but passes an `Admin`. */
export function withAdmin<Result>(
  flags: { readonly namesrv: string },
  io: ClientIo,
  callback: (admin: Admin) => Promise<Result>,
): Promise<Result> {
  return withConnection(flags, io, (connection) => callback(new Admin(connection)))
}

/**
 * Looks up the route of a topic; undefined if the topic does not exist. Commands call this first to fail fast on an
 * invalid topic name or an unreachable name server.
 */
export async function findTopic(
  flags: { readonly namesrv: string; readonly topic: string },
  io: ClientIo,
): Promise<TopicRoute | undefined> {
  checkTopicName(flags.topic)
  return withConnection(flags, io, (connection) => connection.route(flags.topic))
}

export function jsonOption(): Option {
  return new Option('--json', 'print the result as JSON')
}

/** The `--json` output of a command that changes state: the command name and the details of the change. */
export interface CommandResult extends Readonly<Record<string, unknown>> {
  readonly command: string
}

/** Reports a change: `line` on standard error or, with `--json`, the result on standard output. */
export async function reportChange(
  io: ClientIo,
  { json = false }: { readonly json?: boolean },
  line: string,
  result: CommandResult,
) {
  if (json) await printJson(io, result)
  else printStatus(io, line)
}

export function printStatus(io: ClientIo, line: string): void {
  io.stderr.write(`${escapeLines(runnableHints(line))}\n`)
}

/** A logger that writes client warnings and errors to standard error. */
export function stderrLog(io: ClientIo): Log {
  const write = (fields: object, message: string): void => printStatus(io, `${message} ${JSON.stringify(fields)}`)
  return { ...silentLog, warn: write, error: write }
}

/**
 * Formats rows as aligned columns without borders. Numeric columns are right-aligned; wide (CJK) characters count as
 * two cells.
 */
export function formatTable(head: readonly string[], rows: readonly (readonly (string | number)[])[]): string {
  const cells = [head, ...rows].map((row) =>
    row.map((cell) => escapeControls(String(cell))).map((text) => ({ text, width: stringWidth(text) })),
  )
  const columns = head.map((_, column) => ({
    width: cells.reduce((widest, row) => Math.max(widest, row[column]?.width ?? 0), 0),
    isNumeric: rows.length > 0 && rows.every((row) => typeof row[column] === 'number'),
  }))
  const lines = cells.map((row) => {
    const padded = columns.map(({ width, isNumeric }, column) => {
      const cell = row[column] ?? { text: '', width: 0 }
      const padding = ' '.repeat(width - cell.width)
      return isNumeric ? padding + cell.text : cell.text + padding
    })
    return `${padded.join('  ').trimEnd()}\n`
  })
  return lines.join('')
}

/** `1 message`, `2 messages`. */
export function pluralize(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? '' : 's'}`
}
