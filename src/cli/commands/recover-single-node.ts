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

/** A machine that is there takes a connection at once; one that is not may never refuse it. */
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
      note(io, `STILL THERE: ${there.join(', ')}. If these are its nodes, start ${nodeId} beside them instead.`)
    const isSafe = copy.flaws.length === 0 && there.length === 0
    const unsaid = [...(unsafe || isSafe ? [] : ['--unsafe']), ...(confirm ? [] : ['--confirm'])]
    const left = `Nothing was changed. To go on with this copy alone: add ${unsaid.join(' ')}`
    if (!confirm) return note(io, left)
    if (unsaid.length > 0) throw new Error(left)
    const { others, isAlone } = copy
    await copy.goOnAlone()
    const line = isAlone
      ? `${nodeId} goes on without what has rotted: start it`
      : `${nodeId} is the only voter of ${brokerName} now: start it, then add others (raftmq member add)`
    await tell(io, flags, line, { command: 'recover', broker: brokerName, nodes: [nodeId], removed: others })
  } finally {
    await copy.close()
  }
}

function describe(id: string, broker: string, copy: SingleNodeRecovery): string {
  const { end, flaws, membership, others, lacks, lackedBytes, isAlone } = copy
  const state = flaws.length === 0 ? 'whole' : 'not whole'
  const row = [id, state, end.term, end.index, new Date(end.timestampMs).toISOString()]
  const voters = [...new Set([...membership.voters, ...membership.outgoing])].join(', ')
  const entries = lacks.map(({ first, last }) => (first === last ? String(first) : `${first} to ${last}`)).join(', ')
  return [
    table(['node', 'log', 'term', 'last index', 'stored'], [row]).trimEnd(),
    ...flaws.map((flaw) => `Not whole: ${flaw}.`),
    ...(lacks.length === 0
      ? []
      : [
          `LOST if you go on: entries ${entries} (${bytesText(lackedBytes)}), which ${id} has yet to apply: their messages, and what ` +
            'they changed of topics, groups and offsets.',
        ]),
    ...(isAlone
      ? []
      : [
          `Where a majority of the voters (${voters}) can still be started, start it instead: then nothing is lost.`,
          `LOST if you go on: whatever ${broker} acknowledged behind that entry; consumers may have seen it already.`,
          `Out for good if you go on, whatever they have: ${others.join(', ')}.`,
        ]),
  ].join('\n')
}

/** Of the others those where something takes connections: their nodes may run, and go on without any loss. */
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
