/** The part of `group show` that explains the queues in which a group does not advance. */
import { Option } from 'commander'
import type { AdminConnection } from '../../../client/admin/base/connection.ts'
import { STUCK_AFTER_MS } from '../../../client/admin/messages/message-status.ts'
import {
  type ExplainedQueue,
  findStuckQueues,
  withoutRepetitions,
} from '../../../client/admin/messages/stuck-queues.ts'
import { formatDuration, parseDurationMs } from '../../../lib/durations.ts'
import { argument } from '../../support/arguments.ts'
import { type ClientIo, pluralize, printReport, printStatus } from '../../support/client-io.ts'

export const stuckAfterOption = (): Option =>
  new Option(
    '--stuck-after <duration>',
    'explain the queues with a lag in which the group has not advanced for this long',
  )
    .argParser(argument({ allowed: 'a duration such as 30s or 5m', fromText: parseDurationMs }))
    .default(STUCK_AFTER_MS, formatDuration(STUCK_AFTER_MS))

/** Leaves out the broker groups in `skipped`, which have no leader. A failure is only a warning. */
export async function findStuck(
  connection: AdminConnection,
  request: { readonly group: string; readonly minMs: number },
  skipped: ReadonlySet<string>,
  io: ClientIo,
): Promise<ExplainedQueue[]> {
  const { queues, warnings } = await findStuckQueues(connection, request, skipped)
  for (const warning of warnings) printStatus(io, `warning: ${warning}`)
  return queues
}

export async function printStuck(io: ClientIo, queues: readonly ExplainedQueue[]): Promise<void> {
  const shown = withoutRepetitions(queues)
  for (const { problem, fix } of shown) await printReport(io, `\n${problem}\n  fix: ${fix}\n`)
  if (shown.length < queues.length) {
    await printReport(
      io,
      `\n${pluralize(queues.length - shown.length, 'more queue')} stuck in the same way; --json lists all\n`,
    )
  }
}
