/** `raftmq recover --force-single-node`: rebuilds a group from its only surviving replica. */
import { SingleNodeRecovery } from '../../../server/single-node-recovery.ts'
import type { BrokerOptions } from '../../../broker/foundation/config/options.ts'
import { formatAddress, parseAddress } from '../../../broker/foundation/config/options-values.ts'
import type { Clock } from '../../../lib/clock.ts'
import { systemRandom } from '../../../lib/prng.ts'
import { loadBrokerConfiguration } from '../../../process/broker-configuration.ts'
import { acceptsConnections } from '../../support/accepts-connections.ts'
import { type ClientIo, formatTable, printStatus, reportChange, stderrLog } from '../../support/client-io.ts'
import { confirm, type ConfirmFlags } from '../../support/confirm.ts'
import { formatBytes } from '../../../lib/format-bytes.ts'
import { gapNotice } from './gap-notice.ts'

interface SingleNodeFlags extends ConfirmFlags {
  readonly configFile: string
  readonly unsafe?: boolean
}

export async function recoverSingleNode(flags: SingleNodeFlags, io: ClientIo): Promise<void> {
  const { configFile, unsafe = false } = flags
  const { options } = await loadBrokerConfiguration({ configFile })
  const { nodeId, brokerName } = options
  const deps = { log: stderrLog(io), clock: io.clock, random: systemRandom, pid: process.pid }
  const replica = await SingleNodeRecovery.open(options, deps)
  try {
    const reachable = await reachableMembers(replica, options, io.clock)
    printStatus(io, describe(nodeId, brokerName, replica))
    if (reachable.length > 0) {
      printStatus(
        io,
        `WARNING: other nodes are reachable: ${reachable.join(', ')}. If they belong to this group, start ${nodeId} normally instead.`,
      )
    }
    const isSafe = replica.warnings.length === 0 && reachable.length === 0
    const { others, isAlone } = replica
    const refusal = unsafe || isSafe ? undefined : 'Nothing was changed. To recover from this replica, add --unsafe'
    const preview = async () => {
      const plan = [refusal ?? `would make ${nodeId} the only voter in ${brokerName}`]
      return { plan, asks: refusal === undefined, broker: brokerName, removed: others }
    }
    if (!(await confirm(io, flags, { command: 'recover', preview }))) return
    if (refusal !== undefined) throw new Error(refusal)
    await replica.forceSingleNode()
    const line = isAlone
      ? `discarded the ${replica.corruptRanges.length > 0 ? 'corrupt entries' : 'lost state'} of ${nodeId}; you can now start it`
      : `${nodeId} is now the only voter in ${brokerName}; start it, then add nodes with raftmq member add --broker ${brokerName} --id NODE --address ADDRESS`
    const { groupsBeforeGap } = replica
    const gap = gapNotice(`the queues of ${brokerName}`, groupsBeforeGap)
    await reportChange(io, flags, `${line}\n${gap}`, {
      command: 'recover',
      broker: brokerName,
      nodes: [nodeId],
      removed: others,
      groupsBeforeGap,
    })
  } finally {
    await replica.close()
  }
}

const LOST_TABLES =
  'DATA LOSS if you continue: topics, groups, offsets, users, ACLs, sessions and pending transactions from before the start of the ' +
  'log. Its messages are kept: create the topics again, or run raftmq metadata import FILES --broker GROUP, to read them.'

function describe(id: string, broker: string, replica: SingleNodeRecovery): string {
  const { end, warnings, membership, others, corruptRanges, corruptBytes, isAlone, lost } = replica
  const state = warnings.length === 0 ? 'complete' : 'incomplete'
  const row = [id, state, end.term, end.index, new Date(end.timestampMs).toISOString()]
  const voters = [...new Set([...membership.voters, ...membership.outgoing])].join(', ')
  const entries = corruptRanges
    .map(({ first, last }) => (first === last ? String(first) : `${first} to ${last}`))
    .join(', ')
  return [
    formatTable(['node', 'log', 'term', 'last index', 'stored'], [row]).trimEnd(),
    ...warnings.map((warning) => `The log is incomplete: ${warning}.`),
    ...(corruptRanges.length === 0
      ? []
      : [
          `DATA LOSS if you continue: entries ${entries} (${formatBytes(corruptBytes)}), which ${id} has not applied, including their messages and ` +
            'their changes to topics, groups and offsets.',
        ]),
    ...(lost.tables ? [LOST_TABLES] : []),
    ...(isAlone
      ? []
      : [
          `If a majority of the voters (${voters}) can still be started, start them instead to avoid data loss.`,
          `DATA LOSS if you continue: everything ${broker} acknowledged after the last index above. Consumers may already have received those messages.`,
          `These nodes will be removed permanently, regardless of their data: ${others.join(', ')}.`,
        ]),
  ].join('\n')
}

/**
 * The other members whose peer ports accept connections. If they are running, the group may recover without data loss.
 */
async function reachableMembers(
  { membership, others }: SingleNodeRecovery,
  { dialPeers }: BrokerOptions,
  clock: Clock,
): Promise<string[]> {
  const probes = others.map(async (id) => {
    const address = dialPeers.find((peer) => peer.id === id) ?? parseAddress(membership.addresses?.[id] ?? '')
    const isReachable = address !== undefined && (await acceptsConnections(address, clock))
    return isReachable ? [`${id} at ${formatAddress(address)}`] : []
  })
  return (await Promise.all(probes)).flat()
}
