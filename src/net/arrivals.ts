/**
 * Tells since when a request may have been on its way (`broker/foundation/forwarding/late-requests.ts`). The time at
 * which it is read says little: it may have waited in a socket, in the listen backlog, or in the network.
 *
 * - Its deadline is brought forward by the pauses of this process since its socket was last found empty. Only pauses
 *   count, because a client that keeps its socket full may have short waits. For a new connection, the listen backlog
 *   stands in for the socket. A socket that was full has made its client keep more back, which arrives in bursts, so it
 *   counts as empty only after a round trip, or after a second with little input.
 * - Its term is that of its connection. When this node is deposed, a connection stays in the old term until it has
 *   made a round trip, because all that the client had sent before is then ahead of the answer.
 */
import type { EventEmitter } from 'node:events'
import { CLIENT_TIMEOUT_MS } from '../domain/wait-limits.ts'
import { afterPoll, type Clock, type Timer } from '../lib/clock.ts'
import { PROCESS_PAUSE_MS } from '../lib/pause-detector.ts'
import { SHORT_READ_BYTES } from './input-wait.ts'
import { BACKLOG, type StreamSocket } from './sockets.ts'

export interface Arrival {
  /** The value of `Arrivals.term` before the request was sent. */
  readonly term: number
  /** The monotonic time at which the caller gives up, unless the request is a long poll. */
  readonly deadlineMs: number
  /** Whether the request may have waited in its socket while this process did not run. */
  readonly hasWaited: boolean
}

/** What the thread that has accepted a connection knows of its time in the listen backlog. */
export interface Waited {
  readonly term: number
  /** The pauses that it may have waited through. */
  readonly ms: number
}

/** How far a connection has been read. */
export interface Input {
  /** The bytes that have been passed to the protocol. */
  readonly parsedBytes: number
  /** The bytes that have left the kernel, and wait for their turn. */
  readonly waitingBytes: number
  /** Changes whenever reading stops or continues. */
  readonly flowChanges: number
  readonly isPaused: boolean
}

const TICK_MS = 200
/** The time for a client to send what it had to keep back until its socket had room, or its TLS handshake ended. */
const REFILL_MS = 50
/** A client that cannot make a round trip has delivered its delayed requests this long after the first of them. */
const CATCH_UP_MS = 1_000
/** What has accumulated in a socket is read within this time of reading, even if its client keeps it full. */
const DRAIN_MS = 10_000

export class Arrivals {
  /** The term of the leader that last replaced this node, or 0. */
  term = 0
  readonly clock: Clock
  /** For a client that does not state its timeout. */
  readonly timeoutMs: number
  readonly #timer: Timer
  readonly #connections = new WeakMap<object, ConnectionArrivals>()
  readonly #open = new Set<ConnectionArrivals>()
  /** Those that have not been found empty since the last pause. */
  readonly #behind = new Set<ConnectionArrivals>()
  readonly #deposedListeners: ((term: number) => void)[] = []
  #tickMs: number
  /** The sum of the pauses before the last tick. */
  #pausedMs = 0
  #ledTerm = Infinity
  /** The values of `term` and `#pausedMs` when the listen backlog was last found empty. */
  #backlog = { term: 0, pausedMs: 0 }
  #accepted = 0

  /** `holdMs`: how long a request waits for a leader. Clients are taken to wait longer. */
  constructor(clock: Clock, holdMs = 0) {
    this.clock = clock
    this.timeoutMs = Math.max(CLIENT_TIMEOUT_MS, holdMs + PROCESS_PAUSE_MS)
    this.#tickMs = clock.monotonicMs()
    this.#timer = clock.every(TICK_MS, () => this.#tick())
  }

  /** A clock that runs only while this process does not. After a pause, sockets may be read before any timer fires. */
  pausedMs(nowMs: number): number {
    const sinceTickMs = nowMs - this.#tickMs
    return this.#pausedMs + (sinceTickMs > TICK_MS + PROCESS_PAUSE_MS ? sinceTickMs : 0)
  }

  /**
   * Must first be called as soon as the kernel has handed over `socket`, or the socket that it encrypts. If another
   * thread has accepted it, that call needs `waited`.
   */
  of(socket: EventEmitter & Pick<StreamSocket, 'tcpSocket'>, waited?: Waited): ConnectionArrivals {
    const known = this.#connections.get(socket.tcpSocket ?? socket)
    if (known !== undefined) return known
    const backlog = waited === undefined ? this.#backlog : this.#backlogAfter(waited)
    const connection = new ConnectionArrivals(this, backlog)
    this.#accepted++
    this.#connections.set(socket, connection)
    this.#open.add(connection)
    if (backlog.pausedMs < this.#pausedMs) this.#behind.add(connection)
    socket.once('close', () => {
      this.#open.delete(connection)
      this.#behind.delete(connection)
    })
    return connection
  }

  /** `connection` was not read for `ms`, because the main thread took nothing more. If long, that is like a pause. */
  unread(connection: ConnectionArrivals, ms: number): void {
    if (ms <= PROCESS_PAUSE_MS || !this.#open.has(connection)) return
    connection.waitedSince(this.pausedMs(this.clock.monotonicMs()) - ms)
    this.#behind.add(connection)
  }

  leaderKnown(term: number, isOwn: boolean): void {
    if (term > this.#ledTerm) this.deposed(term)
    if (isOwn) this.#ledTerm = term
  }

  /** The leader of `term` has replaced this node. */
  deposed(term: number): void {
    this.term = term
    this.#ledTerm = Infinity
    for (const connection of this.#open) connection.confirm(term)
    this.#awaitEmptyBacklog()
    for (const listener of this.#deposedListeners) listener(term)
  }

  onDeposed(listener: (term: number) => void): void {
    this.#deposedListeners.push(listener)
  }

  close(): void {
    this.#timer.cancel()
  }

  /** A pause of the process shows on both threads, and counts once. */
  #backlogAfter({ term, ms }: Waited): { readonly term: number; readonly pausedMs: number } {
    return { term, pausedMs: Math.min(this.#backlog.pausedMs, this.pausedMs(this.clock.monotonicMs()) - ms) }
  }

  #tick(): void {
    const nowMs = this.clock.monotonicMs()
    const pausedMs = this.pausedMs(nowMs)
    this.#tickMs = nowMs
    if (pausedMs > this.#pausedMs) {
      this.#pausedMs = pausedMs
      for (const connection of this.#open) this.#behind.add(connection)
      this.#awaitEmptyBacklog()
    }
    for (const connection of this.#behind) if (connection.pausedMs === pausedMs) this.#behind.delete(connection)
    if (this.#behind.size === 0) return
    const connections = [...this.#behind].filter(({ isShakingHands }) => !isShakingHands)
    this.clock.after(REFILL_MS, () => {
      const probes = connections.map((connection) => connection.probe(pausedMs))
      // The sockets are polled between the timers and the end of a turn.
      this.clock.endOfTurn(() => probes.forEach((finish) => finish()))
    })
  }

  /** The event loop accepts a connection in every turn until the backlog is empty, which further ones may prevent. */
  #awaitEmptyBacklog(backlog = { term: this.term, pausedMs: this.#pausedMs }, turnsLeft = BACKLOG): void {
    const accepted = this.#accepted
    afterPoll(this.clock, () => {
      if (accepted !== this.#accepted && turnsLeft > 0) this.#awaitEmptyBacklog(backlog, turnsLeft - 1)
      else if (backlog.term >= this.#backlog.term && backlog.pausedMs >= this.#backlog.pausedMs) this.#backlog = backlog
    })
  }
}

const NO_INPUT: Input = { parsedBytes: 0, waitingBytes: 0, flowChanges: 0, isPaused: false }

/** The reading of the input that has arrived during the pauses that add up to `pausedMs`. */
interface Drain {
  readonly pausedMs: number
  /** At the last tick. */
  parsedBytes: number
  /** How much longer it can take. */
  leftMs: number
  /** How long the client has sent little. */
  quietMs: number
  hasAsked: boolean
}

export class ConnectionArrivals {
  /** Set by the protocol. Resolves with whether the client has answered something that was written after the call. */
  roundTrip: (() => Promise<boolean>) | undefined
  input = NO_INPUT
  /** Until its TLS handshake ends, a client keeps its requests back, so an empty socket shows nothing. */
  isShakingHands = false
  readonly #shared: Arrivals
  #term: number
  #catchingUpTerm = 0
  #pausedMs: number
  /** The bytes that were parsed before the pauses that still count. */
  #timelyBytes = 0
  #drain: Drain | undefined

  constructor(shared: Arrivals, backlog: { readonly term: number; readonly pausedMs: number }) {
    this.#shared = shared
    this.#term = backlog.term
    this.#pausedMs = backlog.pausedMs
  }

  /** The value of `Arrivals.pausedMs` before the input that is parsed now has arrived. */
  get pausedMs(): number {
    return this.#pausedMs
  }

  get waited(): Waited {
    return { term: this.#term, ms: this.#shared.pausedMs(this.#shared.clock.monotonicMs()) - this.#pausedMs }
  }

  /** See `Arrivals.timeoutMs`. */
  get timeoutMs(): number {
    return this.#shared.timeoutMs
  }

  /** The term of a request that answers what is written now. */
  get currentTerm(): number {
    return this.#shared.term
  }

  /** For the request that has just been read. */
  stamp(timeoutMs = this.#shared.timeoutMs): Arrival {
    const { term, clock } = this.#shared
    if (this.#term < term && this.#catchingUpTerm < term) {
      this.#catchingUpTerm = term
      this.confirm(term)
      clock.after(CATCH_UP_MS, () => this.#advance(term))
    }
    const nowMs = clock.monotonicMs()
    const waitedMs = this.#shared.pausedMs(nowMs) - this.#pausedMs
    if (waitedMs === 0) this.#timelyBytes = this.input.parsedBytes
    return { term: this.#term, deadlineMs: nowMs - waitedMs + timeoutMs, hasWaited: waitedMs > 0 }
  }

  /** See `Arrivals.unread`. */
  wasUnread(ms: number): void {
    this.#shared.unread(this, ms)
  }

  /** A pause of the process that overlaps the wait counts once. */
  waitedSince(pausedMs: number): void {
    this.#pausedMs = Math.min(this.#pausedMs, pausedMs)
    this.#drain = undefined
  }

  confirm(term: number): void {
    void this.roundTrip?.().then((isAnswered) => isAnswered && this.#advance(term))
  }

  /** Looks for the end of the input that has arrived during `pausedMs`. Call the result after the next poll. */
  probe(pausedMs: number): () => void {
    const { flowChanges } = this.input
    const drain = this.#drainAtTick(pausedMs)
    return () => {
      const { input } = this
      const isEmpty = !input.isPaused && input.flowChanges === flowChanges && input.waitingBytes === 0
      const wasFull = input.parsedBytes - this.#timelyBytes >= SHORT_READ_BYTES
      if (isEmpty && !wasFull) return this.#caughtUp(pausedMs)
      if (isEmpty && drain.quietMs >= CATCH_UP_MS) return this.#caughtUp(drain.pausedMs)
      if (drain.hasAsked) return
      drain.hasAsked = true
      void this.roundTrip?.().then((isAnswered) => isAnswered && this.#caughtUp(drain.pausedMs))
    }
  }

  /** Only the ticks in which the connection was read count towards `DRAIN_MS`. */
  #drainAtTick(pausedMs: number): Drain {
    const { parsedBytes, isPaused } = this.input
    if (this.#drain === undefined || this.#drain.pausedMs <= this.#pausedMs) {
      this.#drain = { pausedMs, parsedBytes, leftMs: DRAIN_MS, quietMs: 0, hasAsked: false }
      return this.#drain
    }
    const drain = this.#drain
    const readBytes = parsedBytes - drain.parsedBytes
    if (readBytes > 0) drain.leftMs -= TICK_MS
    drain.quietMs = !isPaused && readBytes < SHORT_READ_BYTES ? drain.quietMs + TICK_MS : 0
    drain.parsedBytes = parsedBytes
    if (drain.leftMs <= 0) this.#caughtUp(drain.pausedMs)
    return drain
  }

  #caughtUp(pausedMs: number): void {
    this.#pausedMs = Math.max(this.#pausedMs, pausedMs)
  }

  #advance(term: number): void {
    this.#term = Math.max(this.#term, term)
  }
}
