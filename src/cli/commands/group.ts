import { InvalidArgumentError } from 'commander'
import type { Command } from 'commander'
import { Admin } from '../../client/admin/admin.ts'
import { groupMembers } from '../../client/admin/group-members.ts'
import type { AdminConnection } from '../../client/admin/connection.ts'
import { GroupOffsets } from '../../client/admin/group-offsets.ts'
import type { ResetTo } from '../../client/admin/group-offsets.ts'
import { GroupSettings } from '../../client/admin/group-settings.ts'
import { integerArgument, misused, parseTime } from '../support/arguments.ts'
import {
  counted,
  jsonOption,
  namesrvOption,
  print,
  processIo,
  table,
  tell,
  withAdmin,
  withConnection,
} from './client-io.ts'
import type { ClientIo } from './client-io.ts'
import { addGroupInspection } from './group-inspection.ts'
import { addGroupSettings } from './group-settings.ts'

interface GroupFlags {
  readonly namesrv: string
  readonly json?: boolean
  readonly all?: boolean
}

interface ResetFlags {
  readonly namesrv: string
  readonly topic: string
  readonly to: ResetTo
  readonly broker?: string
  readonly queue?: number
  readonly json?: boolean
}

/** Built-in groups of the brokers and command-line tools. */
const systemNames =
  /^(?:TOOLS_CONSUMER|raftmq_dlq|raftmq_consume|FILTERSRV_CONSUMER|SELF_TEST_.*|CID_ONS.*|CID_RMQ_SYS_.*|CID_SYS_RMQ_TRANS|CLIENT_INNER_PRODUCER)$/

export function register(program: Command, io: ClientIo = processIo()): void {
  const group = program
    .command('group')
    .summary('list, show, create, change, delete or move consumer groups')
    .description('Manage consumer groups and their offsets.')
  group
    .command('list')
    .description('list consumer groups')
    .addOption(namesrvOption())
    .option('--all', 'include system groups')
    .addOption(jsonOption())
    .action((flags: GroupFlags) => withAdmin(flags, io, (admin) => list(admin, flags, io)))
  group
    .command('show <group>')
    .description('show the members of a group and its lag per queue')
    .addOption(namesrvOption())
    .addOption(jsonOption())
    .action((name: string, flags: GroupFlags) => withConnection(flags, io, (at) => show(at, name, flags, io)))
  group
    .command('create <group>')
    .description('create a consumer group')
    .addOption(namesrvOption())
    .addOption(jsonOption())
    .action((name: string, flags: GroupFlags) => withConnection(flags, io, (at) => create(at, name, flags, io)))
  group
    .command('delete <group>')
    .description('delete a consumer group and its offsets')
    .addOption(namesrvOption())
    .addOption(jsonOption())
    .action((name: string, flags: GroupFlags) => withAdmin(flags, io, (admin) => remove(admin, name, flags, io)))
  group
    .command('reset <group>')
    .description('reset the offsets of a group for a topic; applies to running consumers too')
    .addOption(namesrvOption())
    .requiredOption('-t, --topic <topic>', 'topic')
    .requiredOption(
      '--to <place>',
      'first, last (skips the backlog), an ISO 8601 time, or a queue offset (requires --broker and --queue)',
      place,
    )
    .option('--broker <name>', 'broker group of the queue to reset')
    .option('--queue <n>', 'reset only this queue ID', integerArgument(0, 65_535))
    .addOption(jsonOption())
    .action((name: string, flags: ResetFlags, command: Command) => {
      if ((flags.broker === undefined) !== (flags.queue === undefined)) {
        misused(command, '--broker and --queue must be used together')
      }
      if (typeof flags.to === 'number' && flags.queue === undefined) {
        misused(command, 'resetting to a queue offset requires --broker and --queue')
      }
      return withConnection(flags, io, (at) => reset(new GroupOffsets(at), name, flags, io))
    })
  group
    .command('clone <from> <to>')
    .description('copy the offsets of one group to another')
    .addOption(namesrvOption())
    .option('-t, --topic <topic>', 'limit to this topic')
    .addOption(jsonOption())
    .action((from: string, to: string, flags: GroupFlags & { readonly topic?: string }) =>
      withConnection(flags, io, async (at) => {
        await existing(new Admin(at), from)
        await new GroupOffsets(at).clone(from, to, flags.topic)
        const line = `copied the offsets of group ${from} to ${to}${flags.topic === undefined ? '' : ` for topic ${flags.topic}`}`
        await tell(io, flags, line, { command: 'group clone', from, to, topic: flags.topic ?? null })
      }),
    )
  addGroupInspection(group, io)
  addGroupSettings(group, io)
}

function place(text: string): ResetTo {
  if (text === 'first' || text === 'last') return text
  const time = parseTime(text)
  if (time !== undefined) return time
  if (/^\d{1,15}$/.test(text)) return Number(text)
  throw new InvalidArgumentError(
    'It must be first, last, a queue offset, or an ISO 8601 time such as 2026-01-31T12:00:00Z.',
  )
}

async function create(at: AdminConnection, group: string, flags: GroupFlags, io: ClientIo): Promise<void> {
  const isMade = await new GroupSettings(at).create(group)
  const line = `${group}: ${isMade ? 'created' : 'already exists; settings unchanged'}`
  await tell(io, flags, line, { command: 'group create', group })
}

async function remove(admin: Admin, group: string, flags: GroupFlags, io: ClientIo): Promise<void> {
  await existing(admin, group)
  await admin.deleteGroup(group)
  await tell(io, flags, `${group}: deleted`, { command: 'group delete', group })
}

async function reset(offsets: GroupOffsets, group: string, flags: ResetFlags, io: ClientIo): Promise<void> {
  const { topic, to, broker, queue, json = false } = flags
  const one = broker === undefined || queue === undefined ? {} : { queue: { brokerName: broker, queueId: queue } }
  const places = await offsets.reset({ group, topic, to, ...one })
  if (json) {
    const rows = places.map(({ queue: of, queueOffset }) => ({ ...of, queueOffset }))
    return print(io, `${JSON.stringify(rows)}\n`)
  }
  const rows = places.map(({ queue: of, queueOffset }) => [of.brokerName, of.queueId, queueOffset])
  await print(io, table(['broker', 'queue', 'next'], rows))
}

async function existing(admin: Admin, group: string): Promise<void> {
  if (!(await admin.groups()).some((row) => row.group === group))
    throw new Error(`consumer group ${group} does not exist`)
}

async function list(admin: Admin, { json = false, all = false }: GroupFlags, io: ClientIo): Promise<void> {
  const groups = (await admin.groups()).filter(({ group }) => all || !systemNames.test(group))
  await print(io, json ? `${JSON.stringify(groups)}\n` : groups.map(({ group }) => `${group}\n`).join(''))
}

async function show(at: AdminConnection, group: string, { json = false }: GroupFlags, io: ClientIo): Promise<void> {
  const admin = new Admin(at)
  await existing(admin, group)
  const members = await groupMembers(at, group)
  const stats = await admin.groupStats(group)
  const lag = stats.reduce((sum, row) => sum + row.lag, 0)
  if (json) {
    const queues = stats.map(({ queue, ...row }) => ({ ...queue, ...row }))
    return print(io, `${JSON.stringify({ group, lag, members, queues })}\n`)
  }
  await print(io, `${group}: ${counted(members.length, 'member')}, lag ${lag}\n`)
  for (const { clientId, address, language } of members) await print(io, `  ${clientId} at ${address} (${language})\n`)
  if (stats.length === 0) return
  const rows = stats.map(({ queue, consumerOffset, brokerOffset, lag }) => [
    queue.topic,
    queue.brokerName,
    queue.queueId,
    consumerOffset,
    brokerOffset,
    lag,
  ])
  await print(io, table(['topic', 'broker', 'queue', 'consumed', 'stored', 'behind'], rows))
}
