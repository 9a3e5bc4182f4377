/** The I/O threads of a broker node, from its main thread. `node-thread.ts` is what they run. */
import type { LeaderLocator } from '../broker/foundation/group/leader-locator.ts'
import type { BrokerOptions } from '../broker/foundation/config/options.ts'
import { UnknownIds } from '../broker/messaging/produce/unknown-outcomes.ts'
import { brokerDecoding } from '../gateway/remoting/thread-decoding.ts'
import { serveThreadCalls, type ThreadCallsDeps } from '../gateway/routing/thread-broker.ts'
import { oncePerTurn } from '../lib/clock.ts'
import type { Arrivals } from '../net/arrivals.ts'
import type { Listeners } from '../net/listeners.ts'
import { nodeSockets } from '../net/sockets.ts'
import { IoThreads } from '../net/threads/io-threads.ts'
import { connectSiblings } from '../net/threads/siblings.ts'
import { handedConnections, type HandedConnectionsDeps } from '../remoting/handed-connection.ts'
import type { ServerDeps } from '../remoting/server.ts'
import { CLIENT_PORT } from './client-port.ts'
import { GatewayNotices } from './gateway-notices.ts'
import { NODE_THREAD } from './node-thread.ts'
import { LIVE_OPTIONS, type NodeThreadSetup } from './node-thread-setup.ts'
import { nodeTlsOf } from './node-tls.ts'
import { remotingConnectionsMax } from './protocol-gateways.ts'
import { type BrokerParts, namesrvsOf } from './running-broker.ts'
import { ThreadGateways, type ThreadGatewaysDeps } from './thread-gateways.ts'

export interface NodeThreadsDeps {
  readonly options: BrokerOptions
  readonly parts: BrokerParts
  readonly listeners: Listeners
  readonly arrivals: Arrivals
  readonly onRefused: HandedConnectionsDeps['onRefused']
}

interface OwnGroup extends Pick<ThreadCallsDeps, 'broker' | 'operations'>, Required<Pick<ThreadGatewaysDeps, 'users'>> {
  readonly locator: LeaderLocator
}

export interface NodeThreads {
  readonly pool: IoThreads
  readonly unknownIds: UnknownIds
  /** Passes the live options to the threads. */
  readonly optionsChanged: () => void
  /** For the `RemotingServer`. */
  readonly clientPort: Required<Pick<ServerDeps, 'sockets' | 'threads'>>
  /** With `enableProxy`, it must be called before the threads start. */
  proxyPorts(group: OwnGroup): ThreadGateways
}

export function nodeThreads(count: number, deps: NodeThreadsDeps): NodeThreads {
  const { options, parts, listeners, arrivals, onRefused } = deps
  const { plainSockets: sockets = nodeSockets, certificates, threadAgent: agent, clock, log } = parts
  const unknownIds = new UnknownIds()
  const setup = (): NodeThreadSetup => ({
    options,
    unknownIds: unknownIds.memory,
    tls: nodeTlsOf(options, parts),
    connectionsMax: remotingConnectionsMax(options, parts.openFilesMax),
    openFilesMax: parts.openFilesMax,
    clusterSecret: parts.clusterSecret?.reveal(),
    homes,
  })
  const pool = new IoThreads({ count, entry: NODE_THREAD, setup, agent, sockets, certificates, arrivals, clock, log })
  listeners.shareBudgets(pool.otherThreads)
  // Only the proxy ports receive the notices of siblings.
  const homes = options.enableProxy ? connectSiblings(pool) : new Uint32Array()
  const { damagedFrames } = listeners
  const threads = handedConnections({ ...brokerDecoding, threads: pool, damagedFrames, onRefused })

  function proxyPorts({ broker, operations, locator, users }: OwnGroup): ThreadGateways {
    const namesrvs = namesrvsOf(options, parts)
    const gateways = new ThreadGateways({ pool, listeners, namesrvs, users, clock, log })
    const onAccepted = (username: string): void => gateways.ports.setLimit(username, users.connectionLimitOf(username))
    locator.onChange(oncePerTurn(clock, () => pool.broadcast(GatewayNotices.leader, [locator.current()?.term])))
    pool.onThread(({ channel, lost }) => {
      channel.send(GatewayNotices.leader, [locator.current()?.term])
      void lost.then(serveThreadCalls(channel, { broker, operations, listeners, onAccepted }))
    })
    return gateways
  }

  /** As the threads know them. */
  const shared = new Map<string, unknown>(Object.entries(options))

  function optionsChanged(): void {
    const changes = Object.entries(options).filter(([key, value]) => value !== shared.get(key))
    for (const [key, value] of changes) shared.set(key, value)
    pool.broadcast(LIVE_OPTIONS, [changes])
  }

  return { pool, unknownIds, optionsChanged, proxyPorts, clientPort: { sockets: pool.sockets(CLIENT_PORT), threads } }
}
