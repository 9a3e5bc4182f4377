/** The limits of topics on the command line: the options that set them, how they are shown, and `topic purge`. */
import { type Command, Option } from 'commander'
import type { Admin } from '../../../client/admin/admin.ts'
import type { TopicLimits, TopicStorage } from '../../../client/admin/topics/topic-limits.ts'
import type { UnconsumedMessages } from '../../../domain/contracts/retention.ts'
import { formatDuration, parseDurationMs } from '../../../lib/durations.ts'
import { LIMIT_POLICIES, type LimitPolicy } from '../../../domain/topic-flags.ts'
import { argument, integerArgument, usageError, listArgument } from '../../support/arguments.ts'
import { timeArgument } from '../../support/times.ts'
import {
  clientCommand,
  type ClientFlags,
  type ClientIo,
  formatTable,
  pluralize,
  printStatus,
  reportChange,
  withAdmin,
} from '../../support/client-io.ts'
import { brokerOption } from '../../support/broker-option.ts'
import { confirm, type ConfirmFlags, confirming } from '../../support/confirm.ts'
import { formatBytes, parseBytes } from '../../../lib/format-bytes.ts'

export interface LimitFlags {
  readonly maxAge?: number
  readonly agePolicy?: LimitPolicy
  readonly maxBytes?: number
  readonly bytesPolicy?: LimitPolicy
  readonly maxBacklog?: number
  readonly backlogGroups?: readonly string[]
}

interface PurgeFlags extends ClientFlags, ConfirmFlags {
  readonly all?: boolean
  readonly toTime?: Date
  readonly toOffset?: number
  readonly broker?: string
  readonly queue?: number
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
      (text) => (text === 'all' ? [] : listArgument(text)),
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
    maxAgeMs === undefined
      ? 'no maximum age'
      : `${formatDuration(maxAgeMs)} (${hasOwnAge ? agePolicy : row.keepsUnconsumed === true ? 'once consumed' : 'default'})`,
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
  const { broker, oldestMs, backlog, pendingMessages = 0, reachedLimit, deleted } = row
  const oldest = oldestMs === undefined ? '' : `, oldest message from ${timeText(oldestMs)}`
  const lines = [
    `${broker}: ${sizeText(row)}${oldest}; retention: ${limitsText(row)}`,
    backlog && `  largest backlog: ${pluralize(backlog.messages, 'message')} not consumed by ${byWhom(backlog)}`,
    pendingMessages > 0
      ? `  pending: ${pluralize(pendingMessages, 'delayed or transactional message')}, counted towards the limits`
      : undefined,
    reachedLimit && `  rejects sends: it is at its ${reachedLimit} limit`,
    ...deleted.map(
      (one) =>
        `  deleted: ${pluralize(one.messages, 'message')} not consumed by ${byWhom(one)} (${one.causes.join(', ')}), last at ${timeText(one.lastMs)}`,
    ),
  ]
  return lines.flatMap((line) => (line === undefined ? [] : `${line}\n`)).join('')
}

export function addPurgeCommand(topic: Command, io: ClientIo): void {
  const command = clientCommand(
    topic,
    'purge <topic>',
    'remove messages up to a time or queue offset, whether or not they were consumed',
  )
    .option('--all', 'remove all messages')
    .option(
      '--to-time <time>',
      'remove those stored before this time (ISO 8601, local without an offset)',
      timeArgument,
    )
    .option('--to-offset <n>', 'remove those before this queue offset; requires --queue', integerArgument(0))
    .addOption(brokerOption())
    .option('--queue <n>', 'limit to this queue ID', integerArgument(0, 65_535))
  confirming(command).action((name: string, flags: PurgeFlags) => {
    if ([flags.all, flags.toTime, flags.toOffset].filter((given) => given !== undefined).length !== 1) {
      usageError(command, 'specify exactly one of --all, --to-time and --to-offset')
    }
    if (flags.toOffset !== undefined && flags.queue === undefined) usageError(command, '--to-offset requires --queue')
    return withAdmin(flags, io, (admin) => purge(admin, name, flags, io))
  })
}

async function purge(admin: Admin, topic: string, flags: PurgeFlags, io: ClientIo): Promise<void> {
  const { toTime, toOffset: queueOffset, broker, queue: queueId } = flags
  const beforeMs = toTime && Math.max(0, toTime.getTime())
  const run = async (isDryRun: boolean) => {
    const brokers = await admin.purgeTopic(topic, { broker, queueId, isDryRun, queueOffset, beforeMs })
    const sum = (key: 'messages' | 'retries'): number => brokers.reduce((total, one) => total + one[key], 0)
    const messages = sum('messages')
    const retries = sum('retries')
    const copies = retries === 0 ? '' : ` and ${retries} waiting for a POP redelivery`
    return {
      line: `${topic}: ${isDryRun ? 'would remove' : 'removed'} ${pluralize(messages, 'message')}${copies}`,
      notes: brokers.flatMap(({ broker: name, unconsumed }) =>
        unconsumed.map((one) => `${name}: ${one.messages} of them not consumed by ${byWhom(one)}`),
      ),
      result: { command: 'topic purge', topic, isDryRun, messages, retries, brokers },
    }
  }
  const preview = () => run(true).then(({ line, notes, result }) => ({ plan: [line, ...notes], ...result }))
  if (!(await confirm(io, flags, { command: 'topic purge', preview }))) return
  const { line, notes, result } = await run(false)
  await reportChange(io, flags, line, result)
  for (const note of notes) printStatus(io, note)
  printStatus(
    io,
    'disk space is freed when the log expires or fills the disk; scheduled messages, open transactions, %RETRY% copies and dead letters are kept',
  )
}
