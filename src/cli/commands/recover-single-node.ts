/** `raftmq recover --force-single-node`: rebuilds a group from its only surviving replica. */
import { SingleNodeRecovery } from '../../server/single-node-recovery.ts'
import type { BrokerOptions } from '../../broker/config/options.ts'
import { formatAddress, parseAddress } from '../../broker/config/options-values.ts'
import type { Clock } from '../../lib/clock.ts'
import { systemRandom } from '../../lib/prng.ts'
import { nodeSockets, type Place } from '../../net/sockets.ts'
import { loadBrokerConfiguration } from '../../host/broker-configuration.ts'
import { bytesText, note, notingLog, table, tell } from './client-io.ts'
import type { ClientIo } from './client-io.ts'

interface AloneFlags {
  readonly configFile: string
  readonly unsafe?: boolean
  readonly confirm?: boolean
  readonly json?: boolean
}

/** A running host accepts connections quickly; an unreachable one may never respond. */
const CONNECT_MS = 2_000

export async function recoverAlone(flags: AloneFlags, io: ClientIo): Promise<void> {
  const { configFile, unsafe = false, confirm = false } = flags
  const { options } = await loadBrokerConfiguration({ configFile })
  const { nodeId, brokerName } = options
  const parts = { log: notingLog(io), clock: io.clock, random: systemRandom, pid: process.pid }
  const copy = await SingleNodeRecovery.open(options, parts)
  try {
    const there = await othersThere(copy, options, io.clock)
    note(io, describe(nodeId, brokerName, copy))
    if (there.length > 0)
      note(
        io,
        `WARNING: other nodes are reachable: ${there.join(', ')}. If they belong to this group, start ${nodeId} normally instead.`,
      )
    const isSafe = copy.flaws.length === 0 && there.length === 0
    const unsaid = [...(unsafe || isSafe ? [] : ['--unsafe']), ...(confirm ? [] : ['--confirm'])]
    const left = `Nothing was changed. To recover from this replica, add ${unsaid.join(' ')}`
    if (!confirm) return note(io, left)
    if (unsaid.length > 0) throw new Error(left)
    const { others, isAlone } = copy
    await copy.goOnAlone()
    const line = isAlone
      ? `discarded the corrupt entries of ${nodeId}; you can now start it`
      : `${nodeId} is now the only voter in ${brokerName}; start it, then add nodes with raftmq member add`
    await tell(io, flags, line, { command: 'recover', broker: brokerName, nodes: [nodeId], removed: others })
  } finally {
    await copy.close()
  }
}

function describe(id: string, broker: string, copy: SingleNodeRecovery): string {
  const { end, flaws, membership, others, lacks, lackedBytes, isAlone } = copy
  const state = flaws.length === 0 ? 'complete' : 'incomplete'
  const row = [id, state, end.term, end.index, new Date(end.timestampMs).toISOString()]
  const voters = [...new Set([...membership.voters, ...membership.outgoing])].join(', ')
  const entries = lacks.map(({ first, last }) => (first === last ? String(first) : `${first} to ${last}`)).join(', ')
  return [
    table(['node', 'log', 'term', 'last index', 'stored'], [row]).trimEnd(),
    ...flaws.map((flaw) => `The log is incomplete: ${flaw}.`),
    ...(lacks.length === 0
      ? []
      : [
          `DATA LOSS if you continue: entries ${entries} (${bytesText(lackedBytes)}), which ${id} has not applied, including their messages and ` +
            'their changes to topics, groups and offsets.',
        ]),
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
async function othersThere(
  { membership, others }: SingleNodeRecovery,
  { dialPeers }: BrokerOptions,
  clock: Clock,
): Promise<string[]> {
  const asked = others.map(async (id) => {
    const place = dialPeers.find((peer) => peer.id === id) ?? parseAddress(membership.places?.[id] ?? '')
    const isThere = place !== undefined && (await takesConnections(place, clock))
    return isThere ? [`${id} at ${formatAddress(place)}`] : []
  })
  return (await Promise.all(asked)).flat()
}

function takesConnections({ host, port }: Place, clock: Clock): Promise<boolean> {
  return new Promise((resolve) => {
    const end = (isThere: boolean): void => {
      timeout.cancel()
      socket.destroy()
      resolve(isThere)
    }
    const socket = nodeSockets.connect({ host, port }, () => end(true))
    const timeout = clock.after(CONNECT_MS, () => end(false))
    socket.once('error', () => end(false))
  })
}
