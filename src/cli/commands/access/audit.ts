import { type Command, Option } from 'commander'
import { type AuditListing, readAuditLog } from '../../../client/admin/access/audit.ts'
import { AUDIT_OUTCOMES, AUDIT_PAGE_MAX, type AuditQuery } from '../../../domain/contracts/audit.ts'
import { errorMessage } from '../../../lib/errors.ts'
import { integerArgument } from '../../support/arguments.ts'
import { timeArgument } from '../../support/times.ts'
import {
  clientCommand,
  type ClientFlags,
  type ClientIo,
  formatTable,
  print,
  printStatus,
  processIo,
  withConnection,
} from '../../support/client-io.ts'
import { brokerOption } from '../../support/broker-option.ts'

interface AuditFlags extends ClientFlags, Omit<AuditQuery, 'sinceMs'> {
  readonly broker?: string
  readonly since?: Date
}

export function register(program: Command, io: ClientIo = processIo()): void {
  clientCommand(
    program,
    'audit',
    'List the administrative changes that any tool has made, newest first; with --json, one object per line. ' +
      'Exits with code 1 if a broker group did not respond.',
  )
    .addOption(brokerOption())
    .option('--user <name>', 'only the requests of this user')
    .addOption(new Option('--outcome <outcome>', 'only requests with this outcome').choices(AUDIT_OUTCOMES))
    .option('--search <text>', 'only entries that contain all of these words, ignoring case')
    .option('--since <time>', 'only entries from this time on (ISO 8601, local without an offset)', timeArgument)
    .option('--before <id>', 'continue a listing after this entry')
    .option('--limit <count>', 'stop after this many entries', integerArgument(1, AUDIT_PAGE_MAX), 50)
    .action((flags: AuditFlags) =>
      withConnection(flags, io, async (connection) => {
        const { broker, user, outcome, search, since, before, limit } = flags
        const sinceMs = since && Math.max(0, since.getTime())
        const query = { broker, user, outcome, search, sinceMs, before, limit }
        const { entries, cursor, unavailable } = await readAuditLog(connection, query)
        if (flags.json === true) await print(io, entries.map((entry) => `${JSON.stringify(entry)}\n`).join(''))
        else if (entries.length > 0) await print(io, describe(entries))
        else printStatus(io, 'no entries')
        if (cursor !== undefined) printStatus(io, `there are older entries; use --before ${cursor}`)
        const failures = unavailable.map((group) => `${group.broker}: ${errorMessage(group.error)}`)
        if (failures.length > 0) throw new Error(`the listing lacks the entries of ${failures.join('; ')}`)
      }),
    )
}

function describe(entries: AuditListing['entries']): string {
  const rows = entries.map(({ user, error, droppedBefore, ...entry }) => [
    new Date(entry.atMs).toISOString(),
    user === '' ? '-' : `${user}${entry.userVerified ? '' : ' (unverified)'}`,
    entry.address,
    `${entry.broker} ${entry.node}`,
    entry.action,
    error === '' || entry.outcome !== 'failed' ? entry.outcome : `failed: ${error}`,
    `${entry.input}${droppedBefore > 0 ? ` (${droppedBefore} older ones were dropped)` : ''}`,
  ])
  const head = ['time', 'user', 'address', 'node', 'action', 'outcome', 'input']
  return formatTable(head, rows)
}
