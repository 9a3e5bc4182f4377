/** Broker groups in this process, on three loopback addresses that stand for three hosts. */
import { join } from 'node:path'
import { localNamesrvOptions } from '../../../src/local-cluster/cluster-directory.ts'
import { unusedPorts } from '../../../src/local-cluster/free-ports.ts'
import { startNamesrv } from '../../../src/process/start-namesrv.ts'
import { type Clock, systemClock } from '../../../src/lib/clock.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { systemRandom } from '../../../src/lib/prng.ts'
import { nodeSockets, type Sockets } from '../../../src/net/sockets.ts'
import { startBroker } from '../../../src/server/main.ts'
import type { NodeSockets, RunningBroker } from '../../../src/server/running-broker.ts'
import type { Link } from '../../../testkit/link.ts'
import { opened } from '../../support/open.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'
import { nodeConfiguration } from '../../support/cluster.ts'

export const HOSTS = ['127.0.0.2', '127.0.0.3', '127.0.0.4']
/** Other systems configure only 127.0.0.1. */
export const hasLoopbackRange = process.platform === 'linux'

type Settings = Readonly<Record<string, string | number | boolean>>

export interface HostedNode {
  readonly id: string
  readonly host: string
  readonly address: string
  readonly broker: RunningBroker
}

export async function openNamesrv(): Promise<string> {
  return `127.0.0.1:${opened(await startNamesrv(localNamesrvOptions(temporaryDirectory(), 0), silentLog)).port}`
}

/** Sockets that reach the peer port of each host through `link`. */
async function socketsThrough(link: Link, peerPort: number | undefined): Promise<Sockets> {
  const ports = new Map<string, number>()
  for (const host of HOSTS) ports.set(host, Number((await link.relay(`${host}:${peerPort}`)).split(':')[1]))
  return {
    ...nodeSockets,
    connect: ({ host }, connected) => nodeSockets.connect({ host: '127.0.0.1', port: ports.get(host) ?? 0 }, connected),
  }
}

/** Resolves when the group has a registered leader. Its nodes reach each other through `link`, if there is one. */
export async function openGroup(
  settings: Settings | ((node: number) => Settings),
  link?: Link,
  clock: Clock = systemClock,
): Promise<readonly HostedNode[]> {
  const dir = temporaryDirectory()
  const [listenPort = 0, peerPort] = await unusedPorts(2, systemRandom)
  const peerSockets = link === undefined ? nodeSockets : await socketsThrough(link, peerPort)
  const wrapSockets = (own: NodeSockets): NodeSockets => (link === undefined ? own : { ...own, peerSockets })
  const parts = { log: silentLog, clock, random: systemRandom, pid: process.pid, wrapSockets }
  const nodes = await Promise.all(
    HOSTS.map(async (host, at) => {
      const id = `n${at}`
      const properties = {
        brokerName: 'broker-a',
        bindAddress: host,
        listenPort,
        vipChannel: false,
        enableDLegerCommitLog: true,
        dLegerSelfId: id,
        dLegerPeers: HOSTS.map((peer, number) => `n${number}-${peer}:${peerPort}`).join(';'),
        storePathRootDir: join(dir, id),
        ...(typeof settings === 'function' ? settings(at) : settings),
      }
      const configuration = nodeConfiguration(properties)
      return { id, host, address: `${host}:${listenPort}`, broker: opened(await startBroker(configuration, parts)) }
    }),
  )
  await leaderAmong(nodes)
  return nodes
}

export const leaderAmong = (nodes: readonly HostedNode[]): Promise<HostedNode> =>
  until('a leader is ready', () => nodes.find(({ broker: { status } }) => status.role === 'leader' && status.isReady))
