/**
 * Transport between this node and its peers. Each direction has a raft lane (one-way, at most once) and a service lane
 * (request/response, for forwarding, the client registry and repair).
 */
import type { Clock } from '../../lib/clock.ts'
import type { Log } from '../../lib/log.ts'
import { RateLimitedLogger } from '../../lib/rate-limited-logger.ts'
import { isMessage } from '../../raft/protocol/message-guards.ts'
import type { Envelope } from '../../raft/protocol/ports.ts'
import { isAnswer } from '../../raft/protocol/message.ts'
import { IncomingPeers } from './incoming-peers.ts'
import type { PeerAuth } from './peer-auth.ts'
import type { Hello, Identity, KnownMembers, Lane } from './peer-handshake.ts'
import { parseAddress } from '../config/options-values.ts'
import {
  PeerLink,
  type OnServiceAnswer,
  type PeerAddress,
  type PeerLinkOptions,
  type ServiceAnswer,
  type ServiceRequest,
} from './peer-link.ts'
import { PeerLinks } from './peer-links.ts'
import { peerErrors } from './peer-errors.ts'
import type { PeerListener, PeerNetwork } from './peer-socket.ts'
import { PeerFrameKind, type PeerFrame } from './peer-wire.ts'
import { layOut, readLaidOut } from './raft-layout.ts'
import { type ServiceHandler, ServiceHandlers } from './service-handlers.ts'

/** The Raft driver as seen by the transport. It is attached after recovery; until then, Raft frames are dropped. */
export interface RaftEnd {
  receive(from: string, envelope: Envelope): void
  peerStarted(peer: string, incarnation: string): void
  /**
   * Called for every closed connection, because a peer's last message on one lane may arrive after the other closes.
   */
  peerLost(peer: string): void
}

export interface PeersDeps {
  readonly identity: () => Identity
  /** The members, including this node, to use until the log provides the membership. */
  readonly addresses: ReadonlyMap<string, PeerAddress>
  readonly listen: PeerAddress
  /** Undefined without a cluster secret. */
  readonly auth?: PeerAuth | undefined
  readonly network: PeerNetwork
  readonly clock: Clock
  readonly log: Log
  readonly link: PeerLinkOptions
}

/** The members from the log with their connection addresses, and the permanently removed nodes. */
export interface PeerMembers {
  readonly addresses: ReadonlyMap<string, PeerAddress>
  readonly removed: KnownMembers['removed']
}

const nobody: ReadonlySet<string> = new Set()
/** Generous, because a node that is starting up may read a hello late. */
const CLOCKS_APART_MS = 5_000

/** Beyond this many, the hello of a non-member is forgotten when it disconnects. */
const HELLOS_MAX = 256

/** The RPC interface that a service uses to call its counterpart on other nodes. */
export type PeerServices = Pick<Peers, 'handle' | 'ask'>

export class Peers {
  readonly #deps: PeersDeps
  readonly #ownId: string
  readonly #links: PeerLinks
  readonly #incoming: IncomingPeers
  readonly #handlers = new ServiceHandlers()
  /** The latest hello from each peer. */
  readonly #hellos = new Map<string, Hello>()
  readonly #removedListeners: (() => void)[] = []
  readonly #openedListeners: ((peer: string) => void)[] = []
  readonly #lostListeners: ((peer: string) => void)[] = []
  readonly #warnings: RateLimitedLogger
  #isRemoved = false
  #members: KnownMembers
  #raft: RaftEnd | undefined
  #listener: PeerListener | undefined

  constructor(deps: PeersDeps) {
    this.#deps = deps
    this.#warnings = new RateLimitedLogger(deps)
    this.#ownId = deps.identity().id
    this.#members = { ids: new Set(deps.addresses.keys()), removed: nobody }
    this.#links = new PeerLinks({
      ownId: this.#ownId,
      clock: deps.clock,
      link: (peer, address, lane) => this.#link(peer, address, lane),
    })
    this.#links.keep(deps.addresses, nobody, () => false)
    this.#incoming = new IncomingPeers({
      identity: deps.identity,
      members: () => this.#members,
      auth: deps.auth,
      log: deps.log,
      warnings: this.#warnings,
      greeted: (hello) => {
        this.#welcome(hello)
        this.#met(hello.from, hello)
      },
      raftFrame: (from, frame) => this.#raftFrame(from, frame),
      serviceFrame: (socket, from, frame) => void this.#handlers.answer(socket, from, frame),
      lost: (peer, lane) => {
        if (lane === 'service') for (const listener of this.#lostListeners) listener(peer)
        this.#raft?.peerLost(peer)
      },
      left: (peer) => {
        this.#links.left(peer)
        if (this.#hellos.size > HELLOS_MAX && !this.#members.ids.has(peer)) this.#hellos.delete(peer)
      },
    })
  }

  /** Starts listening, then connects to peers. Rejects if the port cannot be bound. */
  async start(): Promise<void> {
    const { network, listen } = this.#deps
    this.#listener = await network.listen(listen.host, listen.port, (socket) => this.#incoming.accept(socket))
    this.#links.start()
  }

  /** Peers whose latest handshake with this node failed, and why. */
  get refusals(): { readonly peer: string; readonly reason: string }[] {
    return this.ids.flatMap((peer) => {
      const reason = this.#links.raft(peer)?.refusal
      return reason === undefined ? [] : [{ peer, reason }]
    })
  }

  get ids(): readonly string[] {
    return this.#links.ids
  }

  /**
   * Applies a membership from the log. Opens links to new members and notifies removed ones. A former member's raft
   * link closes immediately, and its service link after a grace period for in-flight requests.
   */
  setMembers({ addresses, removed }: PeerMembers): void {
    this.#members = { ids: new Set(addresses.keys()), removed }
    this.#links.keep(addresses, removed, (peer) => this.isConnected(peer))
    // Slaves keep joining under new ids, so this map would grow without bound.
    for (const gone of [...this.#hellos.keys()].filter((peer) => removed.has(peer))) this.#hellos.delete(gone)
    this.#incoming.membersChanged(this.#members)
  }

  /** Calls `listener` when a peer reports this node's removal, or immediately if that has already happened. */
  onRemoved(listener: () => void): void {
    this.#removedListeners.push(listener)
    if (this.#isRemoved) listener()
  }

  /** Registers the handler for `method`. */
  handle(method: string, handler: ServiceHandler): void {
    this.#handlers.declare(method, handler)
  }

  /** Called whenever a service link to a peer opens. */
  onOpened(listener: (peer: string) => void): void {
    this.#openedListeners.push(listener)
  }

  /** Called whenever a peer's inbound service connection closes. */
  onLost(listener: (peer: string) => void): void {
    this.#lostListeners.push(listener)
  }

  /** Routes Raft frames to `raft`, after passing it all known peer incarnations. */
  attachRaft(raft: RaftEnd): void {
    this.#raft = raft
    for (const [peer, { incarnation }] of this.#hellos) raft.peerStarted(peer, incarnation)
  }

  /** `PeerTransport.send` of the Raft driver: at most once, never blocking. */
  send(to: string, envelope: Envelope): void {
    const { message, payload, loan } = envelope
    const laidOut = layOut(message)
    if (laidOut === undefined) this.#links.raft(to)?.send(PeerFrameKind.raft, message, payload, loan)
    else this.#links.raft(to)?.send(PeerFrameKind.laidOut, laidOut, payload, loan)
  }

  /** Whether `peer` has an inbound connection to this node. */
  isConnected(peer: string): boolean {
    return this.#incoming.isConnected(peer)
  }

  /** Whether this node's service link to `peer` is open. */
  isReachable(peer: string): boolean {
    return this.#links.service(peer)?.isOpen ?? false
  }

  /** Sends a request to `peer`. `done` is called exactly once, with a response or a `PEER_*` error. */
  request(peer: string, request: ServiceRequest, done: OnServiceAnswer): void {
    const link = this.#links.service(peer)
    if (link === undefined) return done(peerErrors.create('PEER_UNREACHABLE', `unknown peer ${peer}`), undefined)
    link.request(request, done)
  }

  /** The promise form of `request`. */
  ask(peer: string, request: ServiceRequest): Promise<ServiceAnswer> {
    return new Promise((resolve, reject) => {
      this.request(peer, request, (error, answer) => {
        if (answer === undefined) reject(error ?? peerErrors.create('PEER_FAILED', 'no response'))
        else resolve(answer)
      })
    })
  }

  /** Sends a one-way message, which is dropped if there is no connection. */
  tell(peer: string, method: string, meta: unknown, payload: readonly Uint8Array[] = []): void {
    this.#links.service(peer)?.send(PeerFrameKind.oneway, { method, meta }, payload)
  }

  /** The highest command version that all `members` support. Peers that never connected count as `own`. */
  commandVersionOf(members: readonly string[], own: number): number {
    return Math.min(own, ...members.map((member) => this.#hellos.get(member)?.commandVersion ?? own))
  }

  /** The largest maxUnflushedBytes among `members`. Peers that never connected count as `own`. */
  maxUnflushedBytesOf(members: readonly string[], own: number): number {
    return Math.max(own, ...members.map((member) => this.#hellos.get(member)?.maxUnflushedBytes ?? own))
  }

  async close(): Promise<void> {
    this.#links.close()
    this.#incoming.close()
    await this.#listener?.close()
  }

  #link(peer: string, address: PeerAddress, lane: Lane): PeerLink {
    const { identity, auth, network, clock, log, link } = this.#deps
    return new PeerLink({
      peer,
      lane,
      address,
      identity,
      auth,
      network,
      clock,
      log,
      options: link,
      greeted: (welcome) => this.#met(peer, welcome),
      opened: () => {
        if (lane === 'service') for (const listener of this.#openedListeners) listener(peer)
      },
      removed: () => {
        this.#isRemoved = true
        for (const listener of this.#removedListeners) listener()
      },
    })
  }

  #met(peer: string, hello: Hello): void {
    const { incarnation } = hello
    const before = this.#hellos.get(peer)
    this.#hellos.set(peer, hello)
    if (before?.incarnation === incarnation) return
    this.#tellClocksApart(peer, hello)
    this.#links.restarted(peer, incarnation)
    this.#raft?.peerStarted(peer, incarnation)
  }

  /** Clock skew affects only scheduled messages, which are delivered by the leader's clock. */
  #tellClocksApart(member: string, { nowMs }: Hello): void {
    const { clock, log } = this.#deps
    const aheadMs = nowMs === undefined ? 0 : nowMs - clock.nowMs()
    if (Math.abs(aheadMs) < CLOCKS_APART_MS) return
    log.warn(
      { member, aheadMs },
      'clock skew detected between this node and a member; after a leader change, scheduled messages may be delivered early or late. ' +
        'Synchronize both clocks with NTP',
    )
  }

  /** Links back to an unknown peer, so that a new or lagging node can respond to it. */
  #welcome({ from, place }: Hello): void {
    const address = place === undefined ? undefined : parseAddress(place)
    if (address !== undefined && !this.#members.ids.has(from)) this.#links.welcome(from, address)
  }

  #raftFrame(from: string, frame: PeerFrame): void {
    const { kind, meta } = frame
    const isLaidOut = kind === PeerFrameKind.laidOut && meta instanceof Uint8Array
    if (!isLaidOut && kind !== PeerFrameKind.raft) return
    const message = isLaidOut ? readLaidOut(meta, from, this.#ownId) : meta
    if (!isMessage(message) || message.from !== from) {
      return this.#warnings.warn({ peer: from }, 'dropped a malformed Raft message')
    }
    if (isAnswer(message)) this.#links.raft(from)?.heard()
    this.#raft?.receive(from, { message, payload: frame.payload.byteLength === 0 ? [] : [frame.payload] })
  }
}
