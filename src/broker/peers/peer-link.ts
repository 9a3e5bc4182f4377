/**
 * This node's connection to one peer on one lane: dials, greets, dials again. What cannot leave now is dropped (raft)
 * or refused (service); nothing queues here.
 */
import { Alarm } from '../../lib/alarm.ts'
import { assert } from '../../lib/assert.ts'
import type { Loan } from '../../lib/buffer-pool.ts'
import type { Clock, Timer } from '../../lib/clock.ts'
import { isObject } from '../../lib/guards.ts'
import type { Log } from '../../lib/log.ts'
import { TransitMap } from '../../lib/transit-map.ts'
import { newNonce, NONCE_BYTES, type PeerAuth, PeerProofs } from './peer-auth.ts'
import {
  helloOf,
  readHello,
  readRefusal,
  type Hello,
  type Identity,
  type Lane,
  type Refusal,
} from './peer-handshake.ts'
import type { PeerNetwork, PeerSocket } from './peer-socket.ts'
import { peerErrors } from './peer-errors.ts'
import { PeerFrameKind, type PeerFrame } from './peer-wire.ts'

export interface PeerAddress {
  readonly host: string
  readonly port: number
  /** Where else the peer may be: looked for in turn with that, while it is not found there. */
  readonly otherwise?: PeerAddress
}

/** What a peer is asked for over its service lane. */
export interface ServiceRequest {
  /** As whoever answers it there declared it (`Peers.handle`). */
  readonly method: string
  readonly meta?: unknown
  readonly payload?: readonly Uint8Array[]
  readonly timeoutMs: number
}

export interface ServiceAnswer {
  readonly meta: unknown
  readonly payload: Buffer
}

export type OnServiceAnswer = (error: Error | undefined, answer: ServiceAnswer | undefined) => void

export interface PeerLinkDeps {
  readonly peer: string
  readonly lane: Lane
  readonly address: PeerAddress
  readonly identity: () => Identity
  readonly auth: PeerAuth | undefined
  readonly network: PeerNetwork
  readonly clock: Clock
  readonly log: Log
  readonly options: PeerLinkOptions
  /** The peer said who it is; called before `opened`. */
  readonly greeted: (welcome: Hello) => void
  readonly opened: () => void
  /** The peer says that this node was removed from the group. */
  readonly removed: () => void
}

export interface PeerLinkOptions {
  /** For the connection, and once more for the greeting. */
  readonly dialTimeoutMs: number
  readonly redialMinMs: number
  readonly redialMaxMs: number
  /** Requests in flight on this link; more are refused with `PEER_BUSY`. */
  readonly maxInFlight: number
}

interface Waiting {
  readonly deadlineMs: number
  readonly done: OnServiceAnswer
}

/** Requests that are late are looked for no more often than this, however many there are. */
const SWEEP_PERIOD_MS = 50
/** A link over which nothing came back for so many looks is dialled anew. */
const SILENT_LOOKS_MAX = 5

export class PeerLink {
  readonly #deps: PeerLinkDeps
  /** Rings when a request that waits may be late. */
  readonly #late: Alarm
  readonly #waiting = new TransitMap<number, Waiting>()
  #socket: PeerSocket | undefined
  #open = false
  /** Of the process that welcomed this link. */
  #incarnation = ''
  #closed = false
  #isLeaving = false
  #redialMs: number
  #redial: Timer | undefined
  /** The next one that is dialled is the other address. */
  #isElsewhere = false
  /** A peer whose machine is gone answers nothing, and its system does not say so. */
  #greeting: Timer | undefined
  /** Since something came back over it. Not in time: a process that stood still has not read yet what came meanwhile. */
  #silentLooks = 0
  #nextRequest = 1
  #lastRefusal = ''
  /** What this connection began with, until it is challenged. */
  #offer: { readonly hello: Hello; readonly nonce: Buffer } | undefined
  #proofs: PeerProofs | undefined

  constructor(deps: PeerLinkDeps) {
    this.#deps = deps
    this.#redialMs = deps.options.redialMinMs
    // Timers ring before sockets are read: after this node stood still, answers that came in time wait there.
    this.#late = new Alarm(deps.clock, () => deps.clock.endOfTurn(() => this.#sweep()))
  }

  get isOpen(): boolean {
    return this.#open
  }

  /** Why the latest handshake failed; undefined once one has succeeded. */
  get refusal(): string | undefined {
    return this.#lastRefusal === '' ? undefined : this.#lastRefusal
  }

  start(): void {
    void this.#dial()
  }

  /** Sends without an answer; false if it could not leave now. */
  send(kind: PeerFrameKind, meta: unknown, payload: readonly Uint8Array[], loan?: Loan): boolean {
    return this.#open && this.#socket !== undefined && this.#socket.send(kind, meta, payload, loan)
  }

  /** Sends a request; `done` is called exactly once. */
  request({ method, meta = null, payload = [], timeoutMs }: ServiceRequest, done: OnServiceAnswer): void {
    if (this.#waiting.size >= this.#deps.options.maxInFlight) {
      return done(
        peerErrors.create('PEER_BUSY', `${this.#waiting.size} requests to ${this.#deps.peer} in flight`),
        undefined,
      )
    }
    const id = this.#nextRequest++
    const deadlineMs = this.#deps.clock.monotonicMs() + timeoutMs
    this.#waiting.set(id, { deadlineMs, done })
    if (this.send(PeerFrameKind.request, { id, method, meta }, payload)) return this.#late.before(deadlineMs)
    this.#waiting.take(id)
    done(peerErrors.create('PEER_UNREACHABLE', `no connection to ${this.#deps.peer}`), undefined)
  }

  /**
   * The peer runs as `incarnation`: what was connected to a process before it is gone, whoever still believes in it. Where
   * its machine lost power, the system hears so only when it sends again what was never taken, by then up to minutes later.
   */
  restarted(incarnation: string): void {
    if (this.#open && this.#incarnation !== incarnation) this.#socket?.close()
  }

  /** The peer answered what it was sent over this link, be it over another. */
  heard(): void {
    this.#silentLooks = 0
  }

  /**
   * Now and then, for connections that pass nothing and do not end. Where packets were dropped for a time, the system sends
   * again what was not taken, but ever less often: two minutes may pass after the way is free. Where whoever forwards them
   * has forgotten the connection, it takes a quarter of an hour to give up. A new connection works at once.
   */
  look(): void {
    if (!this.#open) return
    if (this.#silentLooks === SILENT_LOOKS_MAX) return this.#socket?.close()
    if (this.#silentLooks > 0) this.send(PeerFrameKind.ping, null, [])
    this.#silentLooks++
  }

  /** Goes on while it is connected, and dials no more: two links to one peer would take the connection from each other. */
  leave(): void {
    this.#isLeaving = true
    this.#redial?.cancel()
  }

  close(): void {
    this.#closed = true
    this.#redial?.cancel()
    this.#greeting?.cancel()
    this.#late.cancel()
    this.#socket?.close()
  }

  /** Fails requests whose time is over. */
  #sweep(): void {
    const nowMs = this.#deps.clock.monotonicMs()
    let nextMs = Number.POSITIVE_INFINITY
    for (const [id, { deadlineMs, done }] of this.#waiting) {
      if (deadlineMs > nowMs) nextMs = Math.min(nextMs, deadlineMs)
      else {
        this.#waiting.take(id)
        done(peerErrors.create('PEER_TIMEOUT', `${this.#deps.peer} did not answer in time`), undefined)
      }
    }
    this.#late.before(Math.max(nextMs, nowMs + SWEEP_PERIOD_MS))
  }

  async #dial(): Promise<void> {
    const { address, network, options } = this.#deps
    const { host, port } = (this.#isElsewhere ? address.otherwise : undefined) ?? address
    let socket: PeerSocket
    try {
      socket = await network.dial(host, port, options.dialTimeoutMs)
    } catch {
      this.#isElsewhere = !this.#isElsewhere
      return this.#later()
    }
    if (this.#closed || this.#isLeaving) return socket.close()
    assert(this.#socket === undefined, 'one socket a link')
    this.#socket = socket
    socket.listen({ frame: (frame) => this.#frame(frame), closed: () => this.#lost() })
    const { identity, peer, lane, clock, auth } = this.#deps
    this.#greeting = clock.after(options.dialTimeoutMs, () => socket.close())
    const hello = helloOf(identity(), peer, lane)
    this.#proofs = undefined
    this.#offer = auth === undefined ? undefined : { hello, nonce: newNonce() }
    socket.send(PeerFrameKind.hello, hello, this.#offer === undefined ? [] : [this.#offer.nonce])
  }

  #later(): void {
    if (this.#closed || this.#isLeaving) return
    this.#redial = this.#deps.clock.after(this.#redialMs, () => void this.#dial())
    this.#redialMs = Math.min(this.#redialMs * 2, this.#deps.options.redialMaxMs)
  }

  #frame(frame: PeerFrame): void {
    this.heard()
    if (frame.kind === PeerFrameKind.pong) return
    if (frame.kind === PeerFrameKind.challenge && !this.#open) return this.#challenged(frame)
    if (frame.kind === PeerFrameKind.welcome && !this.#open) return this.#welcomed(frame)
    if (frame.kind === PeerFrameKind.refusal) return this.#refused(frame)
    if (frame.kind === PeerFrameKind.response && this.#open) return this.#answered(frame)
    this.#socket?.close()
  }

  #challenged({ payload }: PeerFrame): void {
    const [offer, { auth }] = [this.#offer, this.#deps]
    if (auth === undefined || offer === undefined || payload.length !== NONCE_BYTES) return this.#socket?.close()
    this.#offer = undefined
    this.#proofs = new PeerProofs(auth.secret, offer.hello, { dialler: offer.nonce, acceptor: payload })
    this.#socket?.send(PeerFrameKind.proof, null, [this.#proofs.ofDialler()])
  }

  /** Whether the answer to this link's hello may be believed. */
  #isAuthentic(answer: Hello | Refusal, { payload }: PeerFrame): boolean {
    return this.#proofs?.isOfAcceptor(payload, answer) ?? this.#deps.auth?.isRequired !== true
  }

  #welcomed(frame: PeerFrame): void {
    const welcome = readHello(frame.meta)
    if (welcome === undefined || welcome.from !== this.#deps.peer) {
      this.#socket?.close()
      return
    }
    if (!this.#isAuthentic(welcome, frame)) {
      const reason = 'it did not prove that it has the cluster secret (clusterSecretFile)'
      return this.#failed(reason, 'a peer failed authentication')
    }
    this.#socket?.admit()
    this.#redialMs = this.#deps.options.redialMinMs
    this.#lastRefusal = ''
    this.#greeting?.cancel()
    this.#incarnation = welcome.incarnation
    this.#deps.greeted(welcome)
    this.#open = true
    this.#deps.opened()
  }

  #refused(frame: PeerFrame): void {
    const refusal = readRefusal(frame.meta)
    // Removal stops this node, so it is believed from an authenticated peer only. The node logs it itself, once.
    if (!refusal.isRemoved || !(this.#open || this.#isAuthentic(refusal, frame))) {
      return this.#failed(refusal.reason, 'a peer refuses this node')
    }
    this.#deps.removed()
    this.#backOff()
  }

  /** One line for each new reason, however often the peer is dialled again. */
  #failed(reason: string, message: string): void {
    if (reason !== this.#lastRefusal) this.#deps.log.warn({ peer: this.#deps.peer, reason }, message)
    this.#lastRefusal = reason
    this.#backOff()
  }

  #backOff(): void {
    this.#redialMs = this.#deps.options.redialMaxMs
    // What was asked over a link that was open is still answered.
    if (!this.#open) this.#socket?.close()
  }

  #answered(frame: PeerFrame): void {
    const { id, error, meta } = isObject(frame.meta) ? frame.meta : {}
    const waiting = typeof id === 'number' ? this.#waiting.take(id) : undefined
    if (waiting === undefined) return
    if (typeof error === 'string') waiting.done(peerErrors.create('PEER_FAILED', error), undefined)
    else waiting.done(undefined, { meta, payload: frame.payload })
  }

  #lost(): void {
    this.#socket = undefined
    // Whoever took the connection was not the peer.
    if (!this.#open) this.#isElsewhere = !this.#isElsewhere
    this.#open = false
    this.#greeting?.cancel()
    for (const [id, waiting] of this.#waiting) {
      this.#waiting.take(id)
      waiting.done(peerErrors.create('PEER_TIMEOUT', `the connection to ${this.#deps.peer} was lost`), undefined)
    }
    this.#later()
  }
}
