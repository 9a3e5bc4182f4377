/** Inbound peer connections, one per peer and lane, including their handshake. Outbound traffic uses `PeerLinks`. */
import { errorCode } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import type { RateLimitedLogger } from '../../lib/rate-limited-logger.ts'
import { newNonce, NONCE_BYTES, type PeerAuth, PeerProofs } from './peer-auth.ts'
import {
  formatRefusal,
  helloOf,
  readHello,
  refusalOf,
  removalOf,
  type Hello,
  type Identity,
  type KnownMembers,
  type Lane,
  type Refusal,
} from './peer-handshake.ts'
import type { PeerSocket } from './peer-socket.ts'
import { PeerFrameKind, type PeerFrame } from './peer-wire.ts'

export interface IncomingPeersDeps {
  readonly identity: () => Identity
  readonly members: () => KnownMembers
  readonly auth: PeerAuth | undefined
  readonly log: Log
  readonly warnings: RateLimitedLogger
  /** Called when a peer is admitted, before the welcome is sent. */
  readonly greeted: (hello: Hello) => void
  readonly raftFrame: (from: string, frame: PeerFrame) => void
  readonly serviceFrame: (socket: PeerSocket, from: string, frame: PeerFrame) => void
  /** Called when the connection of a lane closes. */
  readonly lost: (peer: string, lane: Lane) => void
  /** Called when the last connection from `peer` closes. */
  readonly left: (peer: string) => void
}

interface Caller {
  readonly from: string
  readonly lane: Lane
  /** The peer was permanently removed, so its Raft messages are ignored. */
  isRemoved: boolean
}

/** Two lanes each for twice the maximum group size. Known members are admitted even beyond this limit. */
const CALLERS_MAX = 64

export class IncomingPeers {
  readonly #deps: IncomingPeersDeps
  readonly #callers = new Map<PeerSocket, Caller>()
  /** Connections still in their handshake, with the handler for their next frame. */
  readonly #handshakes = new Map<PeerSocket, (frame: PeerFrame) => void>()
  #failures = 0
  #isMisreadTold = false

  constructor(deps: IncomingPeersDeps) {
    this.#deps = deps
  }

  accept(socket: PeerSocket): void {
    this.#handshakes.set(socket, (frame) => this.#greet(socket, frame))
    socket.listen({
      frame: (frame) => {
        const caller = this.#callers.get(socket)
        if (caller === undefined) this.#handshake(socket, frame)
        else if (frame.kind === PeerFrameKind.ping) socket.send(PeerFrameKind.pong, null, [])
        else if (caller.lane === 'service') this.#deps.serviceFrame(socket, caller.from, frame)
        else if (!caller.isRemoved) this.#deps.raftFrame(caller.from, frame)
      },
      closed: (error) => {
        const caller = this.#callers.get(socket)
        this.#callers.delete(socket)
        this.#handshakes.delete(socket)
        if (caller === undefined) return this.#tellMisread(error)
        const { from, lane, isRemoved } = caller
        if (lane === 'service' || !isRemoved) this.#deps.lost(from, lane)
        if (!this.isConnected(from)) this.#deps.left(from)
      },
    })
  }

  isConnected(peer: string): boolean {
    return [...this.#callers.values()].some((caller) => caller.from === peer)
  }

  /** Notifies removed peers. They close their connections themselves, after responding to their clients. */
  membersChanged({ removed }: KnownMembers): void {
    for (const [socket, caller] of this.#callers) {
      if (!removed.has(caller.from)) continue
      socket.send(PeerFrameKind.refusal, removalOf(this.#deps.identity(), caller.from), [])
      caller.isRemoved = true
    }
  }

  close(): void {
    for (const socket of [...this.#callers.keys(), ...this.#handshakes.keys()]) socket.close()
  }

  /** One attempt per connection: unless this step installs the next one, any further frame closes the connection. */
  #handshake(socket: PeerSocket, frame: PeerFrame): void {
    const step = this.#handshakes.get(socket)
    if (step === undefined) return
    this.#handshakes.set(socket, () => socket.close())
    step(frame)
  }

  /** Until the sender is authenticated, its hello is not acted on and nothing about this node is disclosed. */
  #greet(socket: PeerSocket, frame: PeerFrame): void {
    if (frame.kind !== PeerFrameKind.hello) return socket.close()
    const { auth } = this.#deps
    const hello = readHello(frame.meta)
    if (hello === undefined) {
      const refusal = formatRefusal(frame.meta)
      if (refusal === undefined) socket.close()
      else socket.send(PeerFrameKind.refusal, refusal, [])
      return
    }
    if (auth === undefined || frame.payload.length !== NONCE_BYTES) {
      if (auth?.isRequired === true) return this.#deny(socket, 'the peer presented no cluster secret')
      return this.#answer(socket, hello, undefined)
    }
    const acceptor = newNonce()
    const proofs = new PeerProofs(auth.secret, hello, { dialler: frame.payload, acceptor })
    this.#handshakes.set(socket, ({ kind, payload }) => {
      if (kind === PeerFrameKind.proof && proofs.isOfDialler(payload)) this.#answer(socket, hello, proofs)
      else this.#deny(socket, 'the cluster secret does not match')
    })
    socket.send(PeerFrameKind.challenge, null, [acceptor])
  }

  #deny(socket: PeerSocket, reason: string): void {
    this.#failures++
    const fields = { remoteHost: socket.remoteHost, reason, failures: this.#failures }
    this.#deps.warnings.warn(fields, 'a connection to the peer port failed authentication')
    const refusal: Refusal = { reason: `authentication failed: ${reason} (clusterSecretFile)`, isRemoved: false }
    socket.send(PeerFrameKind.refusal, refusal, [])
  }

  #answer(socket: PeerSocket, hello: Hello, proofs: PeerProofs | undefined): void {
    const own = this.#deps.identity()
    const members = this.#deps.members()
    const send = (kind: PeerFrameKind, answer: Hello | Refusal): void =>
      void socket.send(kind, answer, proofs === undefined ? [] : [proofs.ofAcceptor(answer)])
    const { from, lane } = hello
    const refusal = refusalOf(own, hello, members)
    if (refusal !== undefined) return send(PeerFrameKind.refusal, refusal)
    if (!members.ids.has(from) && this.#callers.size >= CALLERS_MAX) {
      return send(PeerFrameKind.refusal, { reason: 'too many peers are connected', isRemoved: false })
    }
    this.#endBefore(from, lane)
    this.#callers.set(socket, { from, lane, isRemoved: false })
    this.#handshakes.delete(socket)
    socket.admit()
    this.#deps.greeted(hello)
    send(PeerFrameKind.welcome, helloOf(own, from, lane))
  }

  /**
   * Closes the peer's previous connection on this lane, which may belong to a dead process. Its state is released now,
   * before the new connection carries anything, because a late close event would discard the new state.
   */
  #endBefore(peer: string, lane: Lane): void {
    for (const [socket, caller] of this.#callers) {
      if (caller.from !== peer || caller.lane !== lane) continue
      this.#callers.delete(socket)
      socket.close()
      if (lane === 'service') this.#deps.lost(peer, lane)
    }
  }

  /** Logs once, because an incompatible node reconnects twice a second and cannot parse a rejection. */
  #tellMisread(error: Error | undefined): void {
    if (this.#isMisreadTold || errorCode(error) !== 'PEER_BAD_FRAME') return
    this.#isMisreadTold = true
    const text = 'a connection to the peer port uses an incompatible protocol'
    this.#deps.log.warn(
      { reason: error?.message },
      `${text}; if it is a node of another version, this upgrade requires stopping all nodes`,
    )
  }
}
