/**
 * One socket, both directions: the peer's requests go to the router, its answers to whoever asked. What this side says
 * leaves by `Outgoing`.
 *
 * Back-pressure: a peer that has too much unanswered, or reads its answers too slowly, is not read on; one that keeps
 * too many bytes waiting for too long is cut off. TLS ends before this class: a TLSSocket is a Socket.
 */
import type { Block, Loan } from '../lib/buffer-pool.ts'
import type { Clock } from '../lib/clock.ts'
import { errorMessage } from '../lib/errors.ts'
import type { Log } from '../lib/log.ts'
import type { RateLimitedLogger } from '../lib/rate-limited-logger.ts'
import { Activity } from './activity.ts'
import { ResponseCode, type SerializeType } from './codes.ts'
import { decodeCommand, Flag, type RemotingCommand } from './command.ts'
import { isBadFrame, remotingErrors } from '../net/errors.ts'
import type { HeaderRecord } from './fields.ts'
import type { Body } from './frame-writer.ts'
import { IncomingCall } from './incoming-call.ts'
import { Intake, type Pool } from './intake.ts'
import { Invocations, type OnResponse } from './invocations.ts'
import type { ConnectionLimits } from './limits.ts'
import { Outgoing } from './outgoing.ts'
import { SlowReaderTimeout } from './slow-reader-timeout.ts'
import { type SharedLoad, RequestsInFlight } from './requests-in-flight.ts'
import { CALL_OVERHEAD_BYTES, type Origin, type Reply, type Router } from './route.ts'
import { plainHost, type StreamSocket } from '../net/sockets.ts'

export interface Request {
  /** A RequestCode. */
  readonly code: number
  readonly header?: HeaderRecord | undefined
  readonly body?: Body | undefined
  /** Of the body; it ends once the system has taken that. Such a request is sent once. */
  readonly loan?: Loan | undefined
  /** JSON unless said otherwise: the form every implementation reads. */
  readonly form?: SerializeType | undefined
  readonly language?: number | undefined
  readonly version?: number | undefined
}

export interface ConnectionDeps {
  readonly socket: StreamSocket
  /** Where to, for log lines and errors, when the socket does not say (a dialled address). */
  readonly peer?: string
  readonly router: Router
  readonly limits: ConnectionLimits
  readonly shared: SharedLoad
  /** Of an accepted connection. It is charged to `unauthenticated`, if there is one, until `authenticated()` is called. */
  readonly pools?: { readonly regular: Pool; readonly unauthenticated: Pool | undefined }
  readonly clock: Clock
  readonly log: Log
  /** `sweep` is wanted by then. */
  readonly onDeadline: (deadlineMs: number) => void
  /** Of whoever accepted or dialled it: what a peer can cause as often as it likes. */
  readonly warnings: RateLimitedLogger
}

type CloseListener = (connection: Connection) => void

const TLS_HANDSHAKE = 0x1603
/** RocketMQ NettyRemotingAbstract.processRequestCommand. */
const BUSY_REMARK = '[OVERLOAD]system busy, start flow control for a while'
/** A connection that was silent for this long gives its write buffer back. */
const RELEASE_AFTER_MS = 10_000

export class Connection implements Origin {
  /** `host:port` of the peer. */
  readonly remoteAddress: string
  readonly remoteHost: string
  readonly hasNodeCertificate: boolean
  readonly remotePort: number
  /** `host:port` at which the peer reaches this side. */
  readonly localAddress: string
  readonly #activity: Activity
  readonly #socket: StreamSocket
  readonly #router: Router
  readonly #limits: ConnectionLimits
  readonly #clock: Clock
  readonly #log: Log
  readonly #warnings: RateLimitedLogger
  readonly #intake: Intake
  readonly #regularPool: Pool | undefined
  readonly #outgoing: Outgoing
  readonly #invocations: Invocations
  readonly #patience: SlowReaderTimeout
  readonly #requests: RequestsInFlight
  readonly #closeListeners = new Set<CloseListener>()
  #awaitsAuthentication: boolean
  /** The socket ends when what is in flight is answered. */
  #draining = false
  #ended = false
  #closed = false

  constructor(deps: ConnectionDeps) {
    this.#socket = deps.socket
    this.#router = deps.router
    this.#limits = deps.limits
    this.#requests = new RequestsInFlight(deps.limits, deps.shared)
    this.#regularPool = deps.pools?.regular
    this.#awaitsAuthentication = deps.pools?.unauthenticated !== undefined
    this.#clock = deps.clock
    this.#log = deps.log
    this.#warnings = deps.warnings
    this.#invocations = new Invocations(deps.onDeadline)
    this.#patience = new SlowReaderTimeout({ ...deps, patienceMs: deps.limits.slowReaderMs })
    this.#activity = new Activity(deps.clock)
    this.#outgoing = new Outgoing({ ...deps, activity: this.#activity, flushed: () => this.#flushed() })
    this.remoteHost = plainHost(deps.socket.remoteAddress)
    this.hasNodeCertificate = deps.socket.hasNodeCertificate === true
    this.remotePort = deps.socket.remotePort ?? 0
    this.remoteAddress = deps.peer ?? `${this.remoteHost}:${this.remotePort}`
    this.localAddress = `${plainHost(deps.socket.localAddress)}:${deps.socket.localPort ?? 0}`
    this.#intake = new Intake({
      socket: deps.socket,
      remoteHost: this.remoteHost,
      frameBytesMax: deps.limits.frameBytesMax,
      blocks: deps.shared.blocks,
      pool: deps.pools?.unauthenticated ?? deps.pools?.regular,
      clock: deps.clock,
      onFrame: (frame, block) => this.#receive(frame, block),
      otherBytes: () => this.#heldBytes(),
      evict: () => this.#cut('the budget for connection buffers is exhausted', {}, this.#warnings),
    })
    deps.socket.setNoDelay(true)
    deps.socket.on('data', (chunk: Buffer) => this.#read(chunk))
    deps.socket.on('drain', () => this.#balance())
    deps.socket.on('error', () => this.#finish('broken'))
    deps.socket.on('end', () => this.#finish('ended by the peer'))
    deps.socket.on('close', () => this.#finish('the socket is gone'))
  }

  get closed(): boolean {
    return this.#closed
  }

  /** Requests of the peer not answered yet. */
  get requestsInFlight(): number {
    return this.#requests.count
  }

  /** Bytes that wait to leave. */
  get outgoingBytes(): number {
    return this.#outgoing.bytes
  }

  /** When something came last, monotonic. */
  get heardMs(): number {
    return this.#activity.heardMs
  }

  /** False: a request of ours would be refused, because too much waits for the peer. */
  get hasRoom(): boolean {
    const { invocationsMax, outgoingBytesRequestMax } = this.#limits
    return this.#invocations.size < invocationsMax && this.outgoingBytes <= outgoingBytesRequestMax
  }

  authenticated(): void {
    this.#awaitsAuthentication = false
    this.#intake.moveTo(this.#regularPool)
  }

  /** Calls `listener` once when the connection is gone; at once when it is gone already. */
  onClose(listener: CloseListener): void {
    if (this.#closed) listener(this)
    else this.#closeListeners.add(listener)
  }

  /**
   * Sends a request; resolves with the answer, whatever its code. Rejects with REMOTING_TIMEOUT,
   * REMOTING_CONNECTION_CLOSED or REMOTING_TOO_MANY_REQUESTS.
   */
  invoke(request: Request, timeoutMs: number): Promise<RemotingCommand> {
    return new Promise((resolve, reject) => {
      this.invokeCallback(request, timeoutMs, (error, response) => {
        if (response === undefined) reject(error ?? this.#closedError())
        else resolve(response)
      })
    })
  }

  /** As `invoke`, without a promise. `done` may be called before this returns, when the request is refused. */
  invokeCallback(request: Request, timeoutMs: number, done: OnResponse): void {
    const refusal = this.#refusal()
    if (refusal !== undefined) return done(refusal, undefined)
    const opaque = this.#invocations.nextOpaque()
    this.#invocations.add(opaque, this.#clock.monotonicMs() + timeoutMs, done)
    this.#outgoing.request(request, opaque, 0)
  }

  /** Sends a request that has no answer. False: it was refused, because the connection is closed or over its limits. */
  invokeOneway(request: Request): boolean {
    if (this.#refusal() !== undefined) return false
    this.#outgoing.request(request, this.#invocations.nextOpaque(), Flag.ONEWAY)
    return true
  }

  /**
   * Cuts the connection at once; what was written leaves if the peer takes it now. What waits for an answer fails with
   * REMOTING_CONNECTION_CLOSED.
   */
  close(reason = 'closed here'): void {
    this.#outgoing.flush()
    this.#finish(reason)
  }

  /** Asks nothing more, and closes when the peer's requests are answered, those that come meanwhile too, and everything left. */
  drain(): void {
    this.#draining = true
    this.#endWhenDrained()
  }

  /** Looks at the deadlines, and returns when to look again: see `Sweeper`. */
  sweep(nowMs: number): number {
    const dueMs = this.#invocations.sweep(nowMs, this.remoteAddress)
    if (nowMs >= this.#patience.untilMs) this.#cut('the peer reads too slowly', { outgoingBytes: this.outgoingBytes })
    const idleMs = this.#activity.idleMs(nowMs)
    if (idleMs > this.#limits.idleMs) this.#finish('idle')
    else if (idleMs > RELEASE_AFTER_MS) this.#outgoing.release()
    return Math.min(dueMs, this.#patience.untilMs)
  }

  #read(chunk: Buffer): void {
    if (this.#closed) return
    this.#activity.heard()
    try {
      this.#intake.push(chunk)
    } catch (error) {
      // What a handler throws is our own bug and must end the node.
      if (!isBadFrame(error)) throw error
      this.#refuseBytes(error, chunk)
    }
  }

  /** Unauthenticated peers also pay for their unanswered requests, so that they cannot make the server busy for others. */
  #heldBytes(): number {
    const unsent = this.#socket.writableLength
    if (!this.#awaitsAuthentication) return unsent
    return unsent + this.#requests.bytes + this.#requests.count * CALL_OVERHEAD_BYTES
  }

  /** Takes one frame from the splitter. False: read no further. */
  #receive(frame: Buffer, block: Block | undefined): boolean {
    let command: RemotingCommand
    try {
      command = decodeCommand(frame)
    } catch (error) {
      if (!isBadFrame(error)) throw error
      this.#refuseBytes(error)
      return false
    }
    if (command.isResponse) this.#invocations.settle(command)
    else this.#request(command, frame.length, block)
    return !this.#closed
  }

  #request(command: RemotingCommand, frameBytes: number, block: Block | undefined): void {
    const isAdmitted = this.#requests.add(frameBytes)
    const call = new IncomingCall(this, { command, frameBytes, block }, this.#on)
    if (isAdmitted) this.#router.dispatch(call)
    else this.#router.refuse(call, { code: ResponseCode.SYSTEM_BUSY, remark: BUSY_REMARK })
    this.#balance()
  }

  /** The call holds nothing in flight any more; `reply` is undefined for a one-way request. */
  readonly #onAnswer = ({ command, frameBytes }: IncomingCall, reply: Reply | undefined): void => {
    // A connection that is gone gave everything back when it went.
    if (this.#closed) return
    this.#requests.answered(frameBytes)
    if (reply !== undefined) this.#outgoing.reply(command, reply)
    if (this.#draining) this.#endWhenDrained()
  }

  readonly #onHold = (bytes: number): void => {
    if (this.#closed) return
    this.#requests.hold(bytes)
    this.#balance()
  }

  readonly #on = { answer: this.#onAnswer, hold: this.#onHold }

  #flushed(): void {
    this.#balance()
    if (this.#draining) this.#endWhenDrained()
  }

  /** Reads on, or not, by what is in flight in both directions. */
  #balance(): void {
    if (this.#closed) return
    const outgoing = this.outgoingBytes
    if (outgoing > this.#limits.outgoingBytesHardMax) {
      return this.#cut('too many bytes wait for the peer', { outgoingBytes: outgoing })
    }
    const slow = outgoing > this.#limits.outgoingBytesSoftMax
    this.#patience.sees(slow)
    // Only a socket that will emit 'drain' may be blocked for its backlog: nothing else would unblock it.
    const isBacklogged = this.#socket.writableNeedDrain && this.#socket.writableLength > 0 && this.#intake.isMemoryTight
    this.#intake.block(slow || isBacklogged || this.#requests.isFull || this.#ended)
  }

  #endWhenDrained(): void {
    if (this.#closed || this.#ended || this.#requests.count > 0 || !this.#outgoing.isFlushed) return
    this.#ended = true
    this.#intake.block(true)
    // end() flushes what the socket holds; 'close' then finishes here.
    this.#socket.end(() => this.#finish('drained'))
  }

  #refusal(): Error | undefined {
    if (this.#closed || this.#draining) return this.#closedError()
    if (this.hasRoom) return undefined
    const waiting = `${this.#invocations.size} requests wait for answers, ${this.outgoingBytes} bytes wait to leave`
    return remotingErrors.create('REMOTING_TOO_MANY_REQUESTS', `${waiting} to ${this.remoteAddress}`)
  }

  #closedError(why = ''): Error {
    return remotingErrors.create('REMOTING_CONNECTION_CLOSED', `${this.remoteAddress}: connection closed${why}`)
  }

  /** Read as a length, the first bytes of a TLS handshake are too much. Whoever is cut off comes again, a probe every second. */
  #refuseBytes(error: unknown, read?: Buffer): void {
    const isTls = read !== undefined && read.length > 1 && read.readUInt16BE() === TLS_HANDSHAKE
    const what = isTls ? 'the peer speaks TLS (tls.server.mode)' : 'the peer sent what is no remoting command'
    this.#cut(what, isTls ? {} : { error: errorMessage(error) }, this.#warnings)
  }

  #cut(message: string, fields: object, log: Pick<Log, 'warn'> = this.#log): void {
    if (this.#closed) return
    log.warn({ peer: this.remoteAddress, ...fields }, `connection closed: ${message}`)
    this.#finish(message)
  }

  #finish(reason: string): void {
    if (this.#closed) return
    this.#closed = true
    this.#requests.clear()
    this.#intake.close()
    this.#outgoing.close()
    this.#socket.destroy()
    this.#log.debug({ peer: this.remoteAddress, reason }, 'connection gone')
    this.#invocations.failAll(this.#closedError(`: ${reason}`))
    const listeners = [...this.#closeListeners]
    this.#closeListeners.clear()
    for (const listener of listeners) listener(this)
  }
}
