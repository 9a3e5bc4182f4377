import { type Command, Option } from 'commander'
import { Admin } from '../../../client/admin/admin.ts'
import type { AdminConnection } from '../../../client/admin/base/connection.ts'
import { type NodeWithStatus, readNodes } from '../../../client/admin/base/node-statuses.ts'
import { sleep } from '../../../lib/clock.ts'
import { errorMessage } from '../../../lib/errors.ts'
import { groupView, hasStatus, type Reported } from '../../../net/status/group-view.ts'
import { usageError } from '../../support/arguments.ts'
import {
  clientCommand,
  type ClientFlags,
  type ClientIo,
  formatTable,
  printStatus,
  processIo,
  reportChange,
  withConnection,
} from '../../support/client-io.ts'
import { oneBrokerOption, onlyBroker } from '../../support/broker-option.ts'
import { confirm, type ConfirmFlags, confirming } from '../../support/confirm.ts'
import { gapNotice, groupsBeforeGap } from './gap-notice.ts'

type Node = Reported<NodeWithStatus>

interface RecoverFlags extends ClientFlags, ConfirmFlags {
  readonly broker?: string
  readonly forceSingleNode?: boolean
  readonly configFile?: string
  readonly unsafe?: boolean
}

const ELECTION_WAIT_MS = 10_000
const POLL_MS = 100

export function register(program: Command, io: ClientIo = processIo()): void {
  const recovery = clientCommand(
    program,
    'recover',
    'After a power loss with async flush, a group waits for all voters before it elects a leader. If a voter is permanently lost, this command lets ' +
      'the remaining majority elect the node with the most complete log. Entries that only the lost voter had are lost ' +
      '(docs/concepts/durability.md).\n\n--force-single-node: if a majority of the voters is permanently lost, this option makes one surviving node the only voter. ' +
      "Run it on that node's machine while the node is stopped (docs/operations/membership.md).",
  )
    .addOption(oneBrokerOption('broker group to recover; a majority of its nodes must be running'))
    .addOption(new Option('--force-single-node', 'rebuild the group from one stopped node').conflicts('broker'))
    .option('-c, --configFile <file>', "with --force-single-node: the node's .properties file")
    .option(
      '--unsafe',
      'accept that acknowledged messages may be lost; with --force-single-node, required only if the log is incomplete or other nodes are reachable',
    )
  confirming(recovery).action((flags: RecoverFlags, command: Command) => {
    return flags.forceSingleNode === true ? forceSingleNode(flags, command, io) : recover(flags, command, io)
  })
}

async function forceSingleNode({ configFile, ...flags }: RecoverFlags, command: Command, io: ClientIo): Promise<void> {
  if (configFile === undefined) {
    usageError(command, '--force-single-node requires -c with the .properties file of the node')
  }
  // Loaded lazily because it depends on the storage engine.
  const { recoverSingleNode } = await import('./recover-single-node.ts')
  await recoverSingleNode({ ...flags, configFile }, io)
}

async function recover(flags: RecoverFlags, command: Command, io: ClientIo): Promise<void> {
  if (flags.unsafe !== true && flags.dryRun !== true) {
    usageError(command, 'recovery may lose acknowledged messages; add --unsafe to accept this')
  }
  await withConnection(flags, io, async (connection) => {
    const admin = new Admin(connection)
    const broker = flags.broker ?? (await onlyBroker(command, connection))
    const nodes = (await readNodes(admin)).filter(({ brokerName }) => brokerName === broker)
    if (nodes.length === 0) command.error(`error: broker group ${broker} is not registered with any name server`)
    const responding = nodes.filter(hasStatus)
    const { elected } = groupView(nodes)
    if (responding.length === 0) command.error(`error: no node of ${broker} responded`)
    if (elected !== undefined) {
      const name = elected.status.nodeId || elected.address
      command.error(`error: ${broker} already has a leader (${name}); no recovery is needed`)
    }
    // A node with an empty disk cannot vote until it completes its initial sync.
    const voting = responding.filter(({ status }) => status.isSynced)
    const voters = (voting[0] ?? responding[0])?.status.voters ?? []
    const missing = voters.filter((id) => !voting.some(({ status }) => status.nodeId === id))
    if (2 * missing.length >= voters.length) {
      // The override stays active until a leader is elected. Without a majority now, the next node to return would help
      // decide the election, however incomplete its log is.
      const available = voters.filter((id) => !missing.includes(id)).join(', ')
      const empty = responding.flatMap(({ status }) => (status.isSynced ? [] : status.nodeId))
      const emptyDisksHint =
        empty.length === 0 ? '' : `. These nodes have empty disks and cannot vote: ${empty.join(', ')}`
      command.error(
        `error: the available voters (${available}) are not a majority of the voters (${voters.join(', ')}), so no leader can be elected. Nothing was ` +
          `changed. Start more nodes and retry${emptyDisksHint}. If no other node can be restored, use --force-single-node`,
      )
    }
    printStatus(io, describe(responding, voters, missing))
    const preview = async () => ({
      plan: [`would let the available voters of ${broker} elect a leader`],
      broker,
      missing,
    })
    if (!(await confirm(io, flags, { command: 'recover', preview }))) return
    const failures = await overrideAll(admin, voting)
    const ids = voting.map(({ status }) => status.nodeId).filter((id) => !failures.has(id))
    const line =
      failures.size === 0
        ? `${ids.join(', ')} will now elect the node with the most complete log`
        : `recovery enabled on: ${ids.length === 0 ? 'no nodes' : ids.join(', ')}`
    const groups = failures.size === 0 ? await groupsAfterElection(connection, broker, io) : undefined
    const text = ids.length === 0 ? line : `${line}\n${gapNotice(`the queues of ${broker}`, groups)}`
    await reportChange(io, flags, text, { command: 'recover', broker, nodes: ids, groupsBeforeGap: groups })
    if (failures.size === 0) return
    const reasons = [...failures].map(([id, reason]) => `the request to ${id} failed (${reason})`)
    command.error(`error: ${reasons.join('; ')}. If ${broker} does not elect a leader soon, repeat the command`)
  })
}

/** Undefined if no leader tells in time. */
async function groupsAfterElection(connection: AdminConnection, broker: string, { clock }: ClientIo) {
  for (const untilMs = clock.monotonicMs() + ELECTION_WAIT_MS; ; await sleep(clock, POLL_MS)) {
    const groups = await groupsBeforeGap(connection, broker)
    if (groups !== undefined || clock.monotonicMs() > untilMs) return groups
  }
}

/** Sends the override to every node, even if some fail. Resolves with the error messages by node ID. */
async function overrideAll(admin: Admin, nodes: readonly Node[]): Promise<ReadonlyMap<string, string>> {
  const failures = new Map<string, string>()
  const voters = nodes.map(({ status }) => status.nodeId)
  const overrideOne = async (node: Node): Promise<void> => {
    try {
      await admin.acceptUntrustedVotes(node.address, voters)
    } catch (error) {
      failures.set(node.status.nodeId, errorMessage(error))
    }
  }
  await Promise.all(nodes.map(overrideOne))
  return failures
}

function describe(responding: readonly Node[], voters: readonly string[], missing: readonly string[]): string {
  const rows = responding.map(({ status: { nodeId, isSynced, trusted, term, lastIndex } }) => [
    nodeId,
    isSynced ? (trusted ? 'complete' : 'possibly incomplete') : 'empty',
    term,
    lastIndex,
  ])
  const text = formatTable(['node', 'log', 'term', 'last index'], rows)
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
