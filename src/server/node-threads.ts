/** The I/O threads of a broker node, from its main thread. `node-thread.ts` is what they run. */
import type { BrokerOptions } from '../broker/foundation/config/options.ts'
import { brokerDecoding } from '../gateway/remoting/thread-decoding.ts'
import type { Arrivals } from '../net/arrivals.ts'
import type { Listeners } from '../net/listeners.ts'
import { nodeSockets } from '../net/sockets.ts'
import { IoThreads } from '../net/threads/io-threads.ts'
import { handedConnections } from '../remoting/handed-connection.ts'
import type { ServerDeps } from '../remoting/server.ts'
import { CLIENT_PORT } from './client-port.ts'
import { NODE_THREAD, type NodeThreadSetup } from './node-thread.ts'
import { nodeTlsOf } from './node-tls.ts'
import { remotingConnectionsMax } from './protocol-gateways.ts'
import type { BrokerParts } from './running-broker.ts'

export interface NodeThreadsDeps {
  readonly options: BrokerOptions
  readonly parts: BrokerParts
  readonly listeners: Listeners
  readonly arrivals: Arrivals
  /** See `RouterDeps.onRejected`. */
  readonly onRejected: () => void
}

export interface NodeThreads {
  readonly pool: IoThreads
  /** For the `RemotingServer`. */
  readonly clientPort: Required<Pick<ServerDeps, 'sockets' | 'threads'>>
}

export function nodeThreads(count: number, deps: NodeThreadsDeps): NodeThreads {
  const { options, parts, listeners, arrivals, onRejected } = deps
  const { plainSockets: sockets = nodeSockets, certificates, clock, log } = parts
  const setup = (): NodeThreadSetup => ({
    options,
    tls: nodeTlsOf(options, parts),
    connectionsMax: remotingConnectionsMax(options, parts.openFilesMax),
  })
  const pool = new IoThreads({ count, entry: NODE_THREAD, setup, sockets, certificates, arrivals, clock, log })
  const { damagedFrames } = listeners
  const threads = handedConnections({ ...brokerDecoding, threads: pool, damagedFrames, onRejected })
  return { pool, clientPort: { sockets: pool.sockets(CLIENT_PORT), threads } }
}
