import { type Command, Option } from 'commander'
import type { Admin, BrokerNode } from '../../client/admin/admin.ts'
import { errorMessage } from '../../lib/errors.ts'
import { misused } from '../support/arguments.ts'
import { jsonOption, namesrvOption, note, processIo, table, tell, withAdmin } from './client-io.ts'
import type { ClientIo } from './client-io.ts'

interface RecoverFlags {
  readonly namesrv: string
  readonly broker?: string
  readonly forceSingleNode?: boolean
  readonly configFile?: string
  readonly unsafe?: boolean
  readonly confirm?: boolean
  readonly json?: boolean
}

export function register(program: Command, io: ClientIo = processIo()): void {
  program
    .command('recover')
    .description(
      '--broker: after a power loss with async flush, a group waits for all voters before it elects a leader. If a voter is permanently lost, this option lets ' +
        'the remaining majority elect the node with the most complete log. Entries that only the lost voter had are lost ' +
        '(docs/concepts/durability.md).\n\n--force-single-node: if a majority of the voters is permanently lost, this option makes one surviving node the only voter. ' +
        "Run it on that node's machine while the node is stopped (docs/operations/membership.md).",
    )
    .addOption(namesrvOption())
    .option('--broker <name>', 'broker group to recover; a majority of its nodes must be running')
    .addOption(new Option('--force-single-node', 'rebuild the group from one stopped node').conflicts('broker'))
    .option('-c, --configFile <file>', "with --force-single-node: the node's .properties file")
    .option(
      '--unsafe',
      'accept that acknowledged messages may be lost; always required with --broker, and with --force-single-node if the log is incomplete or other nodes are reachable',
    )
    .option('--confirm', 'perform the recovery (default: dry run)')
    .addOption(jsonOption())
    .action((flags: RecoverFlags, command: Command) => {
      return flags.forceSingleNode === true ? alone(flags, command, io) : recover(flags, command, io)
    })
}

async function alone({ configFile, ...flags }: RecoverFlags, command: Command, io: ClientIo): Promise<void> {
  if (configFile === undefined)
    misused(command, '--force-single-node requires -c with the .properties file of the node')
  // Loaded lazily because it depends on the storage engine.
  const { recoverAlone } = await import('./recover-single-node.ts')
  await recoverAlone({ ...flags, configFile }, io)
}

async function recover(flags: RecoverFlags, command: Command, io: ClientIo): Promise<void> {
  const { broker, unsafe = false, confirm = false } = flags
  if (broker === undefined) misused(command, 'specify --broker, or --force-single-node if only one node survives')
  if (!unsafe) misused(command, 'recovery may lose acknowledged messages; add --unsafe to accept this')
  await withAdmin(flags, io, async (admin) => {
    const nodes = (await admin.nodes()).filter(({ brokerName }) => brokerName === broker)
    if (nodes.length === 0) command.error(`error: broker group ${broker} is not registered with any name server`)
    const answering = nodes.filter(({ runtime }) => runtime !== undefined)
    const leader = answering.find((node) => valueOf(node, 'role').startsWith('leader'))
    if (answering.length === 0) command.error(`error: no node of ${broker} responded`)
    if (leader !== undefined)
      command.error(`error: ${broker} already has a leader (${valueOf(leader, 'nodeId')}); no recovery is needed`)
    // A node with an empty disk cannot vote until it completes its initial sync.
    const voting = answering.filter((node) => !isEmpty(node))
    const voters = valueOf(voting[0] ?? answering[0], 'voters').split(',')
    const missing = voters.filter((id) => !voting.some((node) => valueOf(node, 'nodeId') === id))
    if (2 * missing.length >= voters.length) {
      // The override stays active until a leader is elected. Without a majority now, the next node to return would help
      // decide the election, however incomplete its log is.
      const there = voters.filter((id) => !missing.includes(id)).join(', ')
      const empty = answering.filter(isEmpty).map((node) => valueOf(node, 'nodeId'))
      const voteless = empty.length === 0 ? '' : `. These nodes have empty disks and cannot vote: ${empty.join(', ')}`
      command.error(
        `error: the available voters (${there}) are not a majority of the voters (${voters.join(', ')}), so no leader can be elected. Nothing was ` +
          `changed. Start more nodes and retry${voteless}. If no other node can be restored, use --force-single-node`,
      )
    }
    note(io, describe(answering, voters, missing))
    if (!confirm) return note(io, 'Nothing was changed. To recover and accept the data loss, add --confirm')
    const untold = await tellAll(admin, voting)
    const ids = voting.map((node) => valueOf(node, 'nodeId')).filter((id) => !untold.has(id))
    const line =
      untold.size === 0
        ? `${ids.join(', ')} will now elect the node with the most complete log`
        : `recovery enabled on: ${ids.length === 0 ? 'no nodes' : ids.join(', ')}`
    await tell(io, flags, line, { command: 'recover', broker, nodes: ids })
    if (untold.size === 0) return
    const reasons = [...untold].map(([id, reason]) => `the request to ${id} failed (${reason})`)
    command.error(`error: ${reasons.join('; ')}. If ${broker} does not elect a leader soon, repeat the command`)
  })
}

/** Sends the override to every node, even if some fail. Resolves with the error messages by node ID. */
async function tellAll(admin: Admin, nodes: readonly BrokerNode[]): Promise<ReadonlyMap<string, string>> {
  const untold = new Map<string, string>()
  const voters = nodes.map((node) => valueOf(node, 'nodeId'))
  const tellOne = async (node: BrokerNode): Promise<void> => {
    try {
      await admin.acceptUntrustedVotes(node.address, voters)
    } catch (error) {
      untold.set(valueOf(node, 'nodeId'), errorMessage(error))
    }
  }
  await Promise.all(nodes.map(tellOne))
  return untold
}

function describe(answering: readonly BrokerNode[], voters: readonly string[], missing: readonly string[]): string {
  const rows = answering.map((node) => [
    valueOf(node, 'nodeId'),
    isEmpty(node) ? 'empty' : valueOf(node, 'trusted') === 'true' ? 'complete' : 'possibly incomplete',
    valueOf(node, 'term'),
    valueOf(node, 'lastIndex'),
  ])
  const text = table(['node', 'log', 'term', 'last index'], rows)
  if (missing.length === 0) {
    return (
      `${text}All voters (${voters.join(', ')}) are available. The group elects a leader automatically unless the tail of a log is corrupt.\n` +
      'DATA LOSS if you continue: entries that exist only in the corrupt log.'
    )
  }
  return (
    `${text}Missing voters: ${missing.join(', ')} (of ${voters.join(', ')}).\n` +
    'DATA LOSS if you continue: acknowledged messages that are in none of the logs above, bounded by maxUnflushedBytes and ' +
    'maxUnflushedMs for each incomplete log. Consumers may already have received those messages.'
  )
}

function isEmpty(node: BrokerNode): boolean {
  return valueOf(node, 'filled') === 'false'
}

function valueOf(node: BrokerNode | undefined, key: string): string {
  return node?.runtime?.get(`raftmq.${key}`) ?? ''
}
