import type { Command } from 'commander'
import { messageStatus, type StatusReport } from '../../../client/admin/messages/message-status.ts'
import { STATUS_MESSAGES_MAX } from '../../../message/message-states.ts'
import { escapeControls } from '../../../lib/printable.ts'
import type { GroupStatus, MessageStatus } from '../../../message/status.ts'
import { integerArgument } from '../../support/arguments.ts'
import {
  clientCommand,
  type ClientFlags,
  type ClientIo,
  formatTable,
  pluralize,
  print,
  printJson,
  printStatus,
  withConnection,
} from '../../support/client-io.ts'
import { clientTime } from '../../support/message-json.ts'

interface StatusFlags extends ClientFlags {
  readonly topic?: string
  readonly group?: string
  readonly count: number
}

const STATES: Readonly<Record<GroupStatus['state'], string>> = {
  waiting: 'waiting',
  inFlight: 'in flight',
  filtered: 'filtered out',
  consumed: 'consumed',
  committed: 'committed',
  retrying: 'retrying',
  deadLettered: 'dead-lettered',
  expired: 'expired',
  unknown: 'unknown',
}

const REASONS: Readonly<Record<NonNullable<GroupStatus['reason']>, string>> = {
  noConsumer: 'no consumer is connected',
  noOffset: 'the group has no offset here yet, and may start after it',
  interrupted: 'a consumer received it, and left without committing it',
  postponed: 'the consumer has postponed it, after a failure or to keep working',
  resent: 'dlq resend has processed it',
  held: 'dlq resend has skipped it or an earlier dead letter',
  removed: 'it has been removed since',
  passed: 'the offset is past it with no retry or dead letter: consumed, unless the group filtered or skipped it',
  reset: 'the offset is past it after a reset',
  uncommitted: 'the group has read past it, and not committed it',
  broadcasting: 'broadcasting consumers keep their own offsets',
  untraceable: 'it may have a retry that could not be traced',
  sharedId: 'the latest retry or dead letter with its ID may be of another message that has the same ID',
  incomplete: 'the search for its retries is incomplete',
}

export function addStatusCommand(message: Command, io: ClientIo): void {
  clientCommand(message, 'status <id-or-key>', 'show where a message is, and what each consumer group has done with it')
    .option('-t, --topic <topic>', 'topic that the message was sent to (default: search all topics)')
    .option('-g, --group <group>', 'show only this consumer group')
    .option('--count <n>', 'maximum number of messages, newest first', integerArgument(1, STATUS_MESSAGES_MAX), 5)
    .action((key: string, flags: StatusFlags) =>
      withConnection(flags, io, async (connection) => {
        const { topic, group, count: maxCount } = flags
        const report = await messageStatus(connection, { key, topic, group, maxCount })
        if (flags.json === true) await printJson(io, report)
        else await print(io, report.messages.map(describe).join('\n'))
        for (const note of notesOf(report)) printStatus(io, note)
        const arrived = report.messages.filter(({ queueOffset }) => queueOffset !== undefined)
        if (group !== undefined && arrived.length > 0 && arrived.every(({ groups }) => groups.length === 0)) {
          throw new Error(`consumer group ${group} does not exist on ${arrived[0]?.broker}; see raftmq group list`)
        }
        if (report.messages.length > 0) return
        const isComplete = !report.isCutShort && report.stale.length + report.unavailable.length === 0
        const reason = isComplete ? 'it was not stored, or retention has deleted it' : 'the search was incomplete'
        throw new Error(
          `found no message with the ID or key ${JSON.stringify(key)} in ${topic ?? 'any topic that you may read'}: ${reason}`,
        )
      }),
    )
}

function* notesOf({ hasMore, isCutShort, stale, unavailable }: StatusReport): Generator<string> {
  for (const broker of stale) {
    yield `warning: the leader of ${broker} is unavailable, so its data is possibly stale; see raftmq status`
  }
  for (const broker of unavailable) yield `warning: the output lacks data of ${broker}, which is unavailable`
  if (isCutShort) {
    yield 'warning: the search has reached its limit, so messages may be missing; specify --topic and an ID'
  }
  if (hasMore) {
    yield 'older messages match too; raise --count, specify --topic, or look up their IDs with raftmq message find --topic TOPIC --key KEY'
  }
}

function describe(message: MessageStatus): string {
  const { messageId, topic, broker, queueId, queueOffset, groups, omittedGroups } = message
  const position = `${topic}, queue ${queueId} on ${broker}${queueOffset === undefined ? '' : `, offset ${queueOffset}`}`
  const lines = [`${escapeControls(messageId)} (${position})`, `  ${stageOf(message)}`]
  if (groups.length > 0) {
    const rows = groups.map((status) => [status.group, STATES[status.state], detailsOf(status)])
    lines.push(formatTable(['group', 'state', 'details'], rows).trimEnd().replace(/^/gm, '  '))
  } else if (queueOffset !== undefined && omittedGroups === 0) {
    lines.push('  no consumer group that you may read has read the topic')
  }
  if (omittedGroups > 0) lines.push(`  ${pluralize(omittedGroups, 'more group')}; select one with --group`)
  return `${lines.join('\n')}\n`
}

function stageOf({ stage, storedAtMs, dueAtMs, isTransactional, checks = 0 }: MessageStatus): string {
  const stored = clientTime(storedAtMs)
  const due = clientTime(dueAtMs ?? storedAtMs)
  const history = [
    isTransactional ? 'its transaction was committed' : [],
    dueAtMs === undefined ? [] : `it was due at ${due}`,
  ].flat()
  const arrival = `stored at ${stored}${history.length === 0 ? '' : `; ${history.join(', and ')}`}`
  const texts: Record<MessageStatus['stage'], string> = {
    stored: arrival,
    scheduled: `scheduled for ${due}; sent at ${stored}`,
    awaitingTransaction: `awaiting its transaction since ${stored}; the producer was asked ${pluralize(checks, 'time')}`,
    rolledBack: `rolled back; its transaction began at ${stored}`,
    discarded: `discarded, because its transaction of ${stored} had no outcome after ${pluralize(checks, 'check')}`,
    recalled: `recalled; it was scheduled for ${due}`,
    dropped: `not delivered at ${due}: it was recalled, or its topic did not exist then`,
    removed: `removed by a purge or a limit of its topic; ${arrival}`,
    compacted: `removed by compaction; ${arrival}`,
    unknown: `unknown: it was sent at ${stored} and is no longer pending here; another broker group may have it`,
  }
  return texts[stage]
}

function detailsOf({ state, reason, attempt, client, nextAtMs, ahead = 0, copiedAtMs }: GroupStatus): string {
  const isDead = state === 'deadLettered'
  const next = state === 'retrying' ? 'due at' : 'unless acknowledged, delivered again at'
  return [
    attempt === undefined ? [] : isDead ? `after ${pluralize(attempt, 'attempt')}` : `attempt ${attempt}`,
    isDead && copiedAtMs !== undefined ? `at ${clientTime(copiedAtMs)}` : [],
    client === undefined ? [] : `client ${client}`,
    reason === undefined ? [] : REASONS[reason],
    nextAtMs === undefined ? (state === 'retrying' ? 'due now' : []) : `${next} ${clientTime(nextAtMs)}`,
    ahead === 0 ? [] : `${pluralize(ahead, 'message')} ahead of it`,
  ]
    .flat()
    .join('; ')
}
