/** The part of `group show` that explains the queues in which a group does not advance. */
import { Option } from 'commander'
import type { AdminConnection } from '../../../client/admin/base/connection.ts'
import { isUnsupported, STUCK_AFTER_MS, stuckQueues } from '../../../client/admin/messages/message-status.ts'
import { formatDuration, parseDurationMs } from '../../../lib/durations.ts'
import { errorMessage } from '../../../lib/errors.ts'
import type { StuckQueue } from '../../../message/status.ts'
import { explainStuck } from '../../../tools/doctor/stuck-groups.ts'
import { argument } from '../../support/arguments.ts'
import { type ClientIo, pluralize, printReport, printStatus } from '../../support/client-io.ts'

type Stuck = StuckQueue & ReturnType<typeof explainStuck>

/** More queues with the same cause and client would only repeat the advice. */
const SIMILAR_MAX = 3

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
): Promise<Stuck[]> {
  const brokers = (await connection.brokers()).filter(({ brokerName }) => !skipped.has(brokerName))
  const lists = brokers.map(async (broker) => {
    try {
      const { queues, omitted, isCutShort } = await stuckQueues(connection, broker, request)
      if (omitted > 0 || isCutShort)
        printStatus(io, `warning: ${broker.brokerName} may have more stuck queues than are shown`)
      return queues
    } catch (error) {
      if (!isUnsupported(error))
        printStatus(io, `warning: ${broker.brokerName} did not report stuck queues: ${errorMessage(error)}`)
      return []
    }
  })
  return (await Promise.all(lists)).flat().map((queue) => ({ ...queue, ...explainStuck(queue, io.clock.nowMs()) }))
}

export async function printStuck(io: ClientIo, queues: readonly Stuck[]): Promise<void> {
  const counts = new Map<string, number>()
  const shown = queues.filter(({ cause, client }) => {
    const key = `${cause} ${client ?? ''}`
    counts.set(key, (counts.get(key) ?? 0) + 1)
    return (counts.get(key) ?? 0) <= SIMILAR_MAX
  })
  for (const { problem, fix } of shown) await printReport(io, `\n${problem}\n  fix: ${fix}\n`)
  if (shown.length < queues.length)
    await printReport(
      io,
      `\n${pluralize(queues.length - shown.length, 'more queue')} stuck in the same way; --json lists all\n`,
    )
}
