/** The limits of topics on the command line: the options that set them, how they are shown, and `topic purge`. */
import { type Command, Option } from 'commander'
import type { Admin } from '../../../client/admin/admin.ts'
import type { TopicLimits, TopicStorage, UnconsumedMessages } from '../../../client/admin/topics/topic-limits.ts'
import { formatDuration, parseDurationMs } from '../../../lib/durations.ts'
import { LIMIT_POLICIES, type LimitPolicy } from '../../../lib/topic-flags.ts'
import { argument, integerArgument, parseBytes, parseTime, usageError } from '../../support/arguments.ts'
import {
  clientCommand,
  type ClientFlags,
  type ClientIo,
  formatBytes,
  formatTable,
  pluralize,
  printStatus,
  reportChange,
  withAdmin,
} from '../../support/client-io.ts'

export interface LimitFlags {
  readonly maxAge?: number
  readonly agePolicy?: LimitPolicy
  readonly maxBytes?: number
  readonly bytesPolicy?: LimitPolicy
  readonly maxBacklog?: number
  readonly backlogGroups?: readonly string[]
}

interface PurgeFlags extends ClientFlags {
  readonly to: 'all' | Date | number
  readonly broker?: string
  readonly queue?: number
  readonly dryRun?: boolean
}

const parseCount = (text: string): number | undefined => (/^\d{1,15}$/.test(text) ? Number(text) : undefined)

/** 0 is refused, because it could mean "keep nothing" as well as "no limit". */
const limitArgument = (allowed: string, parse: (text: string) => number | undefined) =>
  argument({ allowed: `${allowed}, or none`, fromText: (text) => (text === 'none' ? 0 : parse(text) || undefined) })

const policy = (flags: string, description: string): Option =>
  new Option(flags, `${description} (default: discard)`).choices(LIMIT_POLICIES)

export function withLimitOptions(command: Command): Command {
  return command
    .option(
      '--max-age <duration>',
      'keep messages for this long, such as 30m, 12h or 7d; none: as long as the broker group does',
      limitArgument('a duration such as 90s, 30m, 12h or 7d', parseDurationMs),
    )
    .addOption(
      policy('--age-policy <policy>', 'discard unconsumed messages at --max-age, or keep them and reject sends'),
    )
    .option(
      '--max-bytes <size>',
      'the maximum size in each broker group, such as 500MB or 10GiB, or none',
      limitArgument('a size such as 500MB or 10GiB', parseBytes),
    )
    .addOption(policy('--bytes-policy <policy>', 'discard the oldest messages at --max-bytes, or reject sends'))
    .option(
      '--max-backlog <messages>',
      'reject sends above this many unconsumed messages in a broker group, and protect those from retention; or none',
      limitArgument('a positive integer', parseCount),
    )
    .option(
      '--backlog-groups <names>',
      'the comma-separated consumer groups whose unconsumed messages count, or all (default: all)',
      (text) => (text === 'all' ? [] : text.split(',')),
    )
}

export function limitsOfFlags(flags: LimitFlags): TopicLimits | undefined {
  const { maxAge: maxAgeMs, agePolicy, maxBytes, bytesPolicy, maxBacklog: backlogMessages, backlogGroups } = flags
  const limits = { maxAgeMs, agePolicy, maxBytes, bytesPolicy, backlogMessages, backlogGroups }
  return Object.values(limits).some((value) => value !== undefined) ? limits : undefined
}

function limitsText(row: TopicStorage): string {
  const { maxAgeMs, hasOwnAge, agePolicy, maxBytes, bytesPolicy, backlogMessages, backlogGroups } = row
  const whose = backlogGroups === undefined ? '' : ` of ${backlogGroups.join(', ')}`
  return [
    maxAgeMs === undefined ? 'no maximum age' : `${formatDuration(maxAgeMs)} (${hasOwnAge ? agePolicy : 'default'})`,
    ...(maxBytes === undefined ? [] : [`${formatBytes(maxBytes)} (${bytesPolicy})`]),
    ...(backlogMessages === undefined ? [] : [`backlog of ${pluralize(backlogMessages, 'message')}${whose}`]),
  ].join(', ')
}

const sizeText = ({ bytes, olderBytes, keeper }: TopicStorage): string =>
  formatBytes(bytes) + (keeper === undefined ? '' : ` (${keeper}: ${formatBytes(olderBytes)})`)
const timeText = (ms: number | undefined): string => (ms === undefined ? '–' : new Date(ms).toISOString())
const byWhom = ({ group }: UnconsumedMessages): string => (group === '' ? 'any consumer group' : group)

export const storageTable = (rows: readonly TopicStorage[]): string =>
  formatTable(
    ['topic', 'broker', 'messages', 'size', 'oldest message', 'retention'],
    rows.map((row) => [row.topic, row.broker, row.messages, sizeText(row), timeText(row.oldestMs), limitsText(row)]),
  )

/** The lines of `topic show` for one broker group. */
export function storageLines(row: TopicStorage): string {
  const { broker, oldestMs, backlog, reachedLimit, deleted } = row
  const oldest = oldestMs === undefined ? '' : `, oldest message from ${timeText(oldestMs)}`
  const lines = [
    `${broker}: ${sizeText(row)}${oldest}; retention: ${limitsText(row)}`,
    backlog && `  largest backlog: ${pluralize(backlog.messages, 'message')} not consumed by ${byWhom(backlog)}`,
    reachedLimit && `  rejects sends: it is at its ${reachedLimit} limit`,
    ...deleted.map(
      (one) =>
        `  deleted: ${pluralize(one.messages, 'message')} not consumed by ${byWhom(one)} (${one.causes.join(', ')}), last at ${timeText(one.lastMs)}`,
    ),
  ]
  return lines.flatMap((line) => (line === undefined ? [] : `${line}\n`)).join('')
}

export function addPurgeCommand(topic: Command, io: ClientIo): void {
  clientCommand(
    topic,
    'purge <topic>',
    'remove messages up to a time or queue offset, whether or not they were consumed',
  )
    .requiredOption(
      '--to <position>',
      'all, an ISO 8601 time, or a queue offset (requires --queue); the message at that position is kept',
      argument({
        allowed: 'all, an ISO 8601 time such as 2026-01-31T12:00:00Z, or a queue offset',
        fromText: (text) => (text === 'all' ? text : (parseCount(text) ?? parseTime(text))),
      }),
    )
    .option('--broker <name>', 'limit to this broker group')
    .option('--queue <n>', 'limit to this queue ID', integerArgument(0, 65_535))
    .option('--dry-run', 'report what would be removed')
    .action((name: string, flags: PurgeFlags, command: Command) => {
      if (typeof flags.to === 'number' && flags.queue === undefined)
        usageError(command, 'purging to a queue offset requires --queue')
      return withAdmin(flags, io, (admin) => purge(admin, name, flags, io))
    })
}

async function purge(admin: Admin, topic: string, flags: PurgeFlags, io: ClientIo): Promise<void> {
  const { to, broker, queue: queueId, dryRun: isDryRun = false } = flags
  const position =
    typeof to === 'number' ? { queueOffset: to } : to === 'all' ? {} : { beforeMs: Math.max(0, to.getTime()) }
  const brokers = await admin.purgeTopic(topic, { broker, queueId, isDryRun, ...position })
  const sum = (key: 'messages' | 'retries'): number => brokers.reduce((total, one) => total + one[key], 0)
  const [messages, retries] = [sum('messages'), sum('retries')]
  const copies = retries === 0 ? '' : ` and ${retries} waiting for a POP redelivery`
  const line = `${topic}: ${isDryRun ? 'would remove' : 'removed'} ${pluralize(messages, 'message')}${copies}`
  await reportChange(io, flags, line, { command: 'topic purge', topic, isDryRun, messages, retries, brokers })
  for (const { broker: name, unconsumed } of brokers)
    for (const one of unconsumed) printStatus(io, `${name}: ${one.messages} of them not consumed by ${byWhom(one)}`)
  if (!isDryRun)
    printStatus(
      io,
      'disk space is freed when the log expires; scheduled messages, open transactions, %RETRY% copies and dead letters are kept',
    )
}
