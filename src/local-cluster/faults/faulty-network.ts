/**
 * Injects network faults into the sockets of one node. A blocked socket stops reading and writing but stays open, as
 * when packets are dropped, and its data is delivered when the fault ends.
 */
import type { Clock } from '../../lib/clock.ts'
import { systemRandom } from '../../lib/prng.ts'
import type { Sockets, StreamSocket } from '../../net/sockets.ts'
import type { NodeSockets } from '../../server/running-broker.ts'
import { flipRandomBit } from './bit-flips.ts'
import { DelayedSocket } from './delayed-socket.ts'

export interface NetworkFaults {
  /**
   * Peer ports that this node cannot reach. This blocks only the connections that the node opens, so a partition needs
   * the fault on both sides (see `Partitions`).
   */
  readonly blockedPorts?: readonly number[]
  /** Blocks the connections to and from all peers. */
  readonly isIsolated?: boolean
  /** What the node sends to its peers stays in its process. It still receives from them. */
  readonly holdsPeerWrites?: boolean
  /** The node does not read what its peers send. It still sends to them. */
  readonly holdsPeerReads?: boolean
  /** Blocks every connection except those to and from its peers. */
  readonly reachesOnlyPeers?: boolean
  /** Blocks every connection, including those of clients and name servers. */
  readonly isPaused?: boolean
  /**
   * Delays what the node receives from its peers. Affects only the connections that were opened while some value was
   * set.
   */
  readonly peerDelayMs?: number
  /** The share of reads from peers in which one bit is flipped. Not for TLS, which would be below the fault. */
  readonly peerBitFlipRate?: number
}

interface Connection {
  readonly isPeer: boolean
  /** The remote port of an outbound peer connection. */
  readonly peerPort: number | undefined
  /** Defined while the socket is blocked. */
  release: (() => void) | undefined
  isHeld: boolean
  isDeaf: boolean
}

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
        isPeer && this.#faults.peerDelayMs !== undefined
          ? new DelayedSocket(socket, this.#clock, () => this.#faults.peerDelayMs ?? 0)
          : socket
      const connection = { isPeer, peerPort, release: undefined, isHeld: false, isDeaf: false }
      this.#connections.set(delayed, connection)
      // Unlike `on`, this does not start the flow of data.
      if (isPeer) delayed.prependListener('data', this.#damage)
      delayed.once('close', () => this.#connections.delete(delayed))
      this.#apply(delayed, connection)
      return delayed
    }
    return {
      connect: (endpoint, connected) => track(sockets.connect(endpoint, connected), isPeer ? endpoint.port : undefined),
      listen: (deps) => sockets.listen({ ...deps, accept: (socket) => deps.accept(track(socket)) }),
    }
  }

  readonly #damage = (chunk: Buffer): void => {
    const { peerBitFlipRate } = this.#faults
    if (peerBitFlipRate !== undefined && systemRandom.next() < peerBitFlipRate) flipRandomBit(chunk, systemRandom)
  }

  #apply(socket: StreamSocket, connection: Connection): void {
    const { isPaused = false, isIsolated = false, holdsPeerWrites = false, blockedPorts = [] } = this.#faults
    const { holdsPeerReads = false, reachesOnlyPeers = false } = this.#faults
    const { isPeer, peerPort, release } = connection
    if (isPeer && holdsPeerWrites !== connection.isHeld) {
      connection.isHeld = holdsPeerWrites
      if (holdsPeerWrites) socket.cork()
      else socket.uncork()
    }
    if (isPeer && holdsPeerReads !== connection.isDeaf) {
      connection.isDeaf = holdsPeerReads
      if (holdsPeerReads) socket.pause()
      else socket.resume()
    }
    const isBlocked =
      isPaused ||
      (isPeer ? isIsolated : reachesOnlyPeers) ||
      (peerPort !== undefined && blockedPorts.includes(peerPort))
    if (isBlocked) connection.release ??= block(socket)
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
