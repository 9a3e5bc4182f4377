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
} from '../../support/client-io.ts'
import { addTransferLeaderCommand } from './member-transfer-leader.ts'

interface MemberFlags extends ClientFlags {
  readonly broker: string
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
      .requiredOption('--broker <name>', 'broker group, for example broker-a')
      .option('--json', 'print the resulting membership as JSON')
  const change = (name: string, description: string): Command =>
    command(name, description).requiredOption('--id <node>', 'node ID, for example n3')

  command('list', 'list the members and their replication progress').action((flags: MemberFlags) => list(flags, io))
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
  change('remove', 'remove a node permanently; a leader transfers leadership first').action((flags: ChangeFlags) =>
    applyChange({ ...flags, timeout: 0 }, { change: 'remove', id: flags.id }, io),
  )
  withTimeout(change('replace', 'atomically replace a voter, running or not, with a learner'))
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

async function list(flags: MemberFlags, io: ClientIo): Promise<void> {
  await withAdmin(flags, io, async (admin) => show(await admin.members(flags.broker), flags, io))
}

async function applyChange({ timeout, ...flags }: ChangeFlags, change: GroupChange, io: ClientIo): Promise<void> {
  await withAdmin(flags, io, async (admin) => {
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
  if (change.change === 'remove')
    return `removed ${id} from ${broker}; the node shuts down and its data directory can be deleted`
  return `replaced ${id} with ${change.by} in ${broker}`
}

async function show(members: GroupMembers, { json = false }: MemberFlags, io: ClientIo): Promise<void> {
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
