import type { Command } from 'commander'
import type { GroupChange, GroupMembers } from '../../../client/admin/brokers/member-admin.ts'
import { integerArgument } from '../../support/arguments.ts'
import {
  type ClientFlags,
  type ClientIo,
  formatTable,
  namesrvOption,
  print,
  printJson,
  printStatus,
  processIo,
  withAdmin,
  withConnection,
} from '../../support/client-io.ts'
import { addTransferLeaderCommand } from './member-transfer-leader.ts'
import { Admin } from '../../../client/admin/admin.ts'
import { warnOfMissingGroups } from '../../support/missing-groups.ts'
import { brokerOption, withOneBroker } from '../../support/broker-option.ts'
import { confirm, confirming, type Preview } from '../../support/confirm.ts'

interface MemberFlags extends ClientFlags {
  readonly broker: string
}

interface ListFlags extends ClientFlags {
  readonly broker?: string
}

interface ChangeFlags extends MemberFlags {
  readonly id: string
  readonly timeout: number
}

const MAX_TIMEOUT_SECONDS = 86_400

export function register(program: Command, io: ClientIo = processIo()): void {
  const member = program
    .command('member')
    .description(
      'Change the membership of a broker group without downtime. To grow a group, add the node as a ' +
        'learner, start it so that it syncs the log, then promote it to a voter. The ID of a removed node cannot be reused.',
    )
  const command = (name: string, description: string): Command =>
    member
      .command(name)
      .description(description)
      .addOption(namesrvOption())
      .option('--json', 'print the resulting membership as JSON')
  const change = (name: string, description: string): Command =>
    withOneBroker(command(name, description), io).requiredOption('--id <node>', 'node ID, for example n3')

  command('list', 'list the members and their replication progress; with --json, one object per broker group')
    .addOption(brokerOption())
    .action((flags: ListFlags) => list(flags, io))
  change('add', 'add a node as a learner (non-voting member)')
    .requiredOption('--address <host:port>', 'peer address of the node, as in dLegerPeers')
    .action((flags: ChangeFlags & { readonly address: string }) =>
      applyChange({ ...flags, timeout: 0 }, { change: 'add', id: flags.id, peerAddress: flags.address }, io),
    )
  change('move', 'change the peer address of a node')
    .requiredOption('--address <host:port>', 'peer address of the node, as in dLegerPeers')
    .action((flags: ChangeFlags & { readonly address: string }) =>
      applyChange({ ...flags, timeout: 0 }, { change: 'move', id: flags.id, peerAddress: flags.address }, io),
    )
  withTimeout(change('promote', 'promote a learner to a voter after it has caught up')).action((flags: ChangeFlags) =>
    applyChange(flags, { change: 'promote', id: flags.id }, io),
  )
  confirming(change('remove', 'remove a node permanently; a leader transfers leadership first')).action(
    (flags: ChangeFlags) => applyChange({ ...flags, timeout: 0 }, { change: 'remove', id: flags.id }, io),
  )
  confirming(withTimeout(change('replace', 'atomically replace a voter, running or not, with a learner')))
    .requiredOption('--with <node>', 'ID of the learner to promote')
    .action((flags: ChangeFlags & { readonly with: string }) =>
      applyChange(flags, { change: 'replace', id: flags.id, by: flags.with }, io),
    )
  addTransferLeaderCommand(member, io)
}

function withTimeout(command: Command): Command {
  return command.option(
    '--timeout <seconds>',
    'maximum time to wait for the learner to catch up',
    integerArgument(0, MAX_TIMEOUT_SECONDS),
    60,
  )
}

function list({ broker, ...flags }: ListFlags, io: ClientIo): Promise<void> {
  return withConnection(flags, io, async (connection) => {
    const names = broker === undefined ? (await connection.brokersOf({})).map(({ brokerName }) => brokerName) : [broker]
    if (broker === undefined) await warnOfMissingGroups(connection, io)
    const failures: unknown[] = []
    for (const name of names) {
      const members = await new Admin(connection).members(name).catch((error: unknown) => void failures.push(error))
      if (members === undefined) continue
      if (names.length > 1 && flags.json !== true) await print(io, `${name}\n`)
      await show(members, flags, io)
    }
    if (failures.length > 0) throw failures[0]
  })
}

async function previewRemoval(admin: Admin, broker: string, id: string, by: string | undefined): Promise<Preview> {
  const { members, removed } = await admin.members(broker)
  if (removed.includes(id)) return { plan: [`${id} has already been removed from ${broker}`], asks: false }
  for (const name of by === undefined ? [id] : [id, by]) {
    if (!members.some((member) => member.id === name)) throw new Error(`${name} is not a member of ${broker}`)
  }
  const voters = members.filter((one) => one.id !== id && (one.role === 'voter' || one.id === by)).map((one) => one.id)
  if (voters.length === 0) throw new Error(`${id} is the only voter of ${broker}`)
  const change = by === undefined ? `remove ${id} from ${broker}` : `replace ${id} with ${by} in ${broker}`
  return {
    plan: [`would ${change}, which leaves the voters ${voters.join(', ')}; ${id} can never rejoin`],
    broker,
    voters,
  }
}

async function applyChange({ timeout, ...flags }: ChangeFlags, change: GroupChange, io: ClientIo): Promise<void> {
  await withAdmin(flags, io, async (admin) => {
    if (change.change === 'remove' || change.change === 'replace') {
      const preview = () => previewRemoval(admin, flags.broker, change.id, 'by' in change ? change.by : undefined)
      if (!(await confirm(io, flags, { command: `member ${change.change}`, preview }))) return
    }
    await admin.changeMembers(flags.broker, change, timeout * 1000)
    const members = await admin.members(flags.broker)
    if (flags.json !== true) printStatus(io, describeChange(change, members))
    await show(members, flags, io)
  })
}

function describeChange(change: GroupChange, { broker, members }: GroupMembers): string {
  const { id } = change
  if (change.change === 'add') {
    if (members.some((row) => row.id === id && row.role === 'voter')) return `${id} is already a voter in ${broker}`
    return `added ${id} to ${broker} as a learner; start it with dLegerSelfId=${id} and all members in dLegerPeers, then promote it`
  }
  if (change.change === 'move') return `changed the peer address of ${id} in ${broker} to ${change.peerAddress}`
  if (change.change === 'promote') return `promoted ${id} to a voter in ${broker}`
  if (change.change === 'remove') {
    return `removed ${id} from ${broker}; the node shuts down and its data directory can be deleted`
  }
  return `replaced ${id} with ${change.by} in ${broker}`
}

async function show(members: GroupMembers, { json = false }: ClientFlags, io: ClientIo): Promise<void> {
  if (json) return printJson(io, members)
  const rows = members.members.map((row) => [
    row.id,
    row.isLeader ? 'leader' : row.role,
    row.peerAddress ?? '–',
    row.isInitialSyncComplete ? 'yes' : 'no',
    row.lagEntries,
    row.isLeader ? '–' : `${row.lastContactMs} ms ago`,
  ])
  await print(io, formatTable(['node', 'role', 'peer address', 'synced', 'lag entries', 'last contact'], rows))
  if (members.isChanging) printStatus(io, 'a membership change is in progress')
  if (members.removed.length > 0) printStatus(io, `removed (IDs cannot be reused): ${members.removed.join(', ')}`)
}
