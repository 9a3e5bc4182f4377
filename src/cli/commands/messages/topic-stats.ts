import type { Command } from 'commander'
import { Admin } from '../../../client/admin/admin.ts'
import { BrokerStats } from '../../../client/admin/brokers/broker-stats.ts'
import type { AdminConnection } from '../../../client/admin/base/connection.ts'
import { topicConsumers } from '../../../client/admin/topics/topic-consumers.ts'
import { kindOfTopic } from '../../../client/admin/topics/topic-kinds.ts'
import {
  clientCommand,
  type ClientFlags,
  type ClientIo,
  formatTable,
  print,
  printJson,
  withConnection,
} from '../../support/client-io.ts'
import { warnOfMissingGroups } from '../../support/missing-groups.ts'
import { allowStaleReads } from '../../support/stale-reads.ts'

interface StatsFlags extends ClientFlags {
  readonly topic?: string
  readonly all?: boolean
}

interface Row {
  readonly topic: string
  /** Null if the topic has no consumer groups. */
  readonly group: string | null
  readonly lag: number
  readonly inPerSecond: number
  readonly outPerSecond: number
  readonly inLast24h: number
  readonly outLast24h: number
}

export function addStatsCommand(parent: Command, io: ClientIo): void {
  clientCommand(
    parent,
    'stats',
    'Show message rates over the last minute, totals over the last 24 hours, and consumer lag for each topic and group.',
  )
    .summary('show message rates and consumer lag')
    .option('-t, --topic <topic>', 'limit to this topic')
    .option('--all', 'include system topics')
    .action((flags: StatsFlags) => withConnection(flags, io, (connection) => stats(connection, flags, io)))
}

async function stats(
  connection: AdminConnection,
  { topic, all = false, json = false }: StatsFlags,
  io: ClientIo,
): Promise<void> {
  allowStaleReads(connection, io)
  await warnOfMissingGroups(connection, io, topic)
  if (topic !== undefined) await connection.requireRoute(topic)
  const brokers = await connection.brokers()
  const topics = topic === undefined ? await new Admin(connection).topics() : [topic]
  const rows: Row[] = []
  for (const name of topics) {
    if (all || topic !== undefined || kindOfTopic(name, brokers) === 'user') {
      rows.push(...(await topicRows(connection, name)))
    }
  }
  if (json) return printJson(io, rows)
  const cells = rows.map((row) => [
    row.topic,
    row.group ?? '–',
    row.lag,
    row.inPerSecond.toFixed(1),
    row.outPerSecond.toFixed(1),
    row.inLast24h,
    row.outLast24h,
  ])
  await print(io, formatTable(['topic', 'group', 'lag', 'in/s', 'out/s', 'in 24 h', 'out 24 h'], cells))
}

async function topicRows(connection: AdminConnection, topic: string): Promise<Row[]> {
  const brokerStats = new BrokerStats(connection)
  const incoming = await brokerStats.incoming(topic)
  const common = { topic, inPerSecond: incoming.perSecond, inLast24h: incoming.last24h }
  const groups = await topicConsumers(connection, topic)
  if (groups.length === 0) return [{ ...common, group: null, lag: 0, outPerSecond: 0, outLast24h: 0 }]
  const rows: Row[] = []
  for (const group of groups) {
    const outgoing = await brokerStats.outgoing(topic, group)
    const queues = (await new Admin(connection).groupStats(group)).filter(({ queue }) => queue.topic === topic)
    const lag = queues.reduce((sum, { lag }) => sum + lag, 0)
    rows.push({ ...common, group, lag, outPerSecond: outgoing.perSecond, outLast24h: outgoing.last24h })
  }
  return rows
}
