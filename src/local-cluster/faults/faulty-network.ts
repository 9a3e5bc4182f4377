/**
 * Injects network faults into the sockets of one node. A blocked socket stops reading and writing but stays open, as
 * when packets are dropped, and its data is delivered when the fault ends.
 */
import type { Clock } from '../../lib/clock.ts'
import type { Sockets, StreamSocket } from '../../net/sockets.ts'
import type { NodeSockets } from '../../server/running-broker.ts'
import { DelayedSocket, type SocketDelays } from './delayed-socket.ts'

export interface NetworkFaults {
  /**
   * Peer ports that this node cannot reach. This blocks only the connections that the node opens, so a partition needs
   * the fault on both sides (see `Partitions`).
   */
  readonly blockedPorts?: readonly number[]
  /** Blocks every connection, including those of clients and name servers. */
  readonly isPaused?: boolean
  /** Delays traffic between nodes. Affects only the connections that were opened while some value was set. */
  readonly peerDelays?: SocketDelays
}

interface Connection {
  /** The remote port of an outbound peer connection. */
  readonly peerPort: number | undefined
  /** Defined while the socket is blocked. */
  release: (() => void) | undefined
}

const NO_DELAYS: SocketDelays = { receiveMs: 0, sendMs: 0 }

export class FaultyNetwork {
  readonly #clock: Clock
  readonly #connections = new Map<StreamSocket, Connection>()
  #faults: NetworkFaults = {}

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Replaces the faults. */
  set(faults: NetworkFaults): void {
    this.#faults = faults
    for (const [socket, connection] of this.#connections) this.#apply(socket, connection)
  }

  /** The node's `BrokerParts.wrapSockets`. */
  readonly wrap = ({ sockets, peerSockets }: NodeSockets): NodeSockets => ({
    sockets: this.#intercept(sockets, false),
    peerSockets: this.#intercept(peerSockets, true),
  })

  #intercept(sockets: Sockets, isPeer: boolean): Sockets {
    const track = (socket: StreamSocket, peerPort?: number): StreamSocket => {
      const delayed =
        isPeer && this.#faults.peerDelays !== undefined
          ? new DelayedSocket(socket, this.#clock, () => this.#faults.peerDelays ?? NO_DELAYS)
          : socket
      const connection = { peerPort, release: undefined }
      this.#connections.set(delayed, connection)
      delayed.once('close', () => this.#connections.delete(delayed))
      this.#apply(delayed, connection)
      return delayed
    }
    return {
      connect: (endpoint, connected) => track(sockets.connect(endpoint, connected), isPeer ? endpoint.port : undefined),
      listen: (deps) => sockets.listen({ ...deps, accept: (socket) => deps.accept(track(socket)) }),
    }
  }

  #apply(socket: StreamSocket, connection: Connection): void {
    const { isPaused = false, blockedPorts = [] } = this.#faults
    const { peerPort, release } = connection
    if (isPaused || (peerPort !== undefined && blockedPorts.includes(peerPort))) connection.release ??= block(socket)
    else {
      connection.release = undefined
      release?.()
    }
  }
}

/** Uses the stream's own buffers, so that the node's backpressure limits still apply. Returns the undo function. */
function block(socket: StreamSocket): () => void {
  const wasPaused = socket.isPaused()
  socket.cork()
  socket.pause()
  return () => {
    socket.uncork()
    if (!wasPaused) socket.resume()
  }
}
