/**
 * A bidirectional remoting connection. Incoming requests go to the router, and responses to their callers.
 *
 * Backpressure: reading pauses while the peer has too many requests in flight or reads responses too slowly. A peer
 * that leaves too much unread for too long is disconnected. TLS is terminated below this class.
 */
import { assert } from '../lib/assert.ts'
import type { Block } from '../lib/buffer-pool.ts'
import type { Clock } from '../lib/clock.ts'
import { errorMessage } from '../lib/errors.ts'
import type { Log } from '../lib/log.ts'
import type { RateLimitedLogger } from '../lib/rate-limited-logger.ts'
import { Activity } from './activity.ts'
import { isChecksumOffer } from './checksum-offer.ts'
import { RequestCode, ResponseCode } from './codes.ts'
import { decodeCommand, Flag, type RemotingCommand } from './command.ts'
import type { Arrival } from '../net/arrivals.ts'
import { isBadFrame, isDamagedFrame, remotingErrors } from '../net/errors.ts'
import type { Fields } from './fields.ts'
import { FrameSplitter } from '../net/frame.ts'
import type { DamagedFrames } from '../net/frame-checksum.ts'
import type { Inbound } from '../net/inbound.ts'
import type { InputWait } from '../net/input-wait.ts'
import { Intake } from '../net/intake.ts'
import { Invocations, type OnResponse } from './invocations.ts'
import type { ConnectionLimits } from './limits.ts'
import { Outgoing } from './outgoing.ts'
import { type SharedLoad, RequestsInFlight } from './requests-in-flight.ts'
import { type Call, CALL_OVERHEAD_BYTES, type Origin, type Reply, type Router, type Request } from './route.ts'
import { type Overload, SendWindow } from './send-window.ts'
import { plainHost, shareReadBuffer, type StreamSocket } from '../net/sockets.ts'

export interface ConnectionDeps {
  readonly socket: StreamSocket
  /** The peer's address for logs and errors. Defaults to the socket's remote address. */
  readonly peer?: string
  readonly router: Router
  readonly limits: ConnectionLimits
  readonly shared: SharedLoad
  /** Set for accepted connections. */
  readonly inbound?: Inbound
  readonly clock: Clock
  readonly log: Log
  /** Requests a call to `sweep` by `deadlineMs`. */
  readonly onDeadline: (deadlineMs: number) => void
  /** The owner's logger for warnings that a peer can trigger repeatedly. */
  readonly warnings: RateLimitedLogger
  readonly damagedFrames?: Pick<DamagedFrames, 'record'> | undefined
  /** Set if the excess of the peer's sends is refused here. */
  readonly overload?: Overload | undefined
}

type CloseListener = (connection: Connection) => void

const TLS_HANDSHAKE = 0x1603
/** RocketMQ NettyRemotingAbstract.processRequestCommand. */
export const OVERLOADED: Reply = {
  code: ResponseCode.SYSTEM_BUSY,
  remark: '[OVERLOAD]system busy, start flow control for a while',
  overload: 'inFlightBytes',
}
/** Remoting has no ping. Stock clients answer this query, which has no effect, also for a group that they lack. */
const PROBE: Request = {
  code: RequestCode.GET_CONSUMER_STATUS_FROM_CLIENT,
  header: { topic: 'TBW102', group: 'CID_RMQ_SYS_PROBE' },
}
/** A connection releases its write buffer after this idle time. */
const RELEASE_AFTER_MS = 10_000

export class Connection implements Origin {
  /** `host:port` of the peer. */
  readonly remoteAddress: string
  readonly remoteHost: string
  readonly hasNodeCertificate: boolean
  readonly remotePort: number
  /** The local `host:port` of the socket. */
  readonly localAddress: string
  readonly #activity: Activity
  readonly #socket: StreamSocket
  readonly #router: Router
  readonly #limits: ConnectionLimits
  readonly #clock: Clock
  readonly #log: Log
  readonly #warnings: RateLimitedLogger
  readonly #damagedFrames: ConnectionDeps['damagedFrames']
  readonly #splitter: FrameSplitter
  readonly #intake: Intake
  readonly #inbound: Inbound | undefined
  readonly #outgoing: Outgoing
  readonly #invocations: Invocations
  readonly #slowReader: SlowReaderTimeout
  readonly #requests: RequestsInFlight
  readonly #overload: Overload | undefined
  readonly #sends: SendWindow | undefined
  readonly #closeListeners = new Set<CloseListener>()
  /** True until the first frame of an accepted connection. */
  #mayGetOffer: boolean
  /** The socket closes once all in-flight requests have completed. */
  #draining = false
  #ended = false
  #isYielding = false
  /** Undefined unless another thread executes the requests. */
  #isHeld: boolean | undefined
  /** Since when reading has waited for that thread. */
  #heldSinceMs: number | undefined
  #closed = false

  constructor(deps: ConnectionDeps) {
    this.#socket = deps.socket
    this.#router = deps.router
    this.#limits = deps.limits
    this.#inbound = deps.inbound
    this.#clock = deps.clock
    this.#log = deps.log
    this.#warnings = deps.warnings
    this.#damagedFrames = deps.damagedFrames
    this.#mayGetOffer = deps.inbound !== undefined
    this.#invocations = new Invocations(deps.onDeadline)
    this.#slowReader = new SlowReaderTimeout({ ...deps, timeoutMs: deps.limits.slowReaderMs })
    this.#activity = new Activity(deps.clock)
    this.#outgoing = new Outgoing({ ...deps, activity: this.#activity, flushed: () => this.#flushed() })
    this.remoteHost = plainHost(deps.socket.remoteAddress)
    this.#requests = new RequestsInFlight(deps.limits, deps.shared, this.remoteHost)
    this.#overload = deps.overload
    this.#sends =
      deps.overload && deps.inbound && new SendWindow(deps.overload.limits, deps.inbound.inputWait, deps.clock)
    this.hasNodeCertificate = deps.socket.hasNodeCertificate === true
    this.remotePort = deps.socket.remotePort ?? 0
    this.remoteAddress = deps.peer ?? `${this.remoteHost}:${this.remotePort}`
    this.localAddress = `${plainHost(deps.socket.localAddress)}:${deps.socket.localPort ?? 0}`
    let beforeFrame: (() => void) | undefined
    this.#splitter = new FrameSplitter({
      maxBytes: deps.limits.frameBytesMax,
      blocks: deps.shared.blocks,
      onFrame: (frame, block) => {
        beforeFrame?.()
        return this.#receive(frame, block)
      },
    })
    const reading = {
      parser: (onFrame: () => void) => {
        beforeFrame = onFrame
        return this.#splitter
      },
      otherBytes: () => this.#heldBytes(),
      evict: () => this.#closeWithWarning('the budget for connection buffers is exhausted', {}, this.#warnings),
    }
    this.#intake =
      deps.inbound?.openIntake(reading) ??
      new Intake({ socket: deps.socket, owner: this.remoteHost, pool: undefined, clock: deps.clock, ...reading })
    if (deps.inbound?.arrivals !== undefined) deps.inbound.arrivals.roundTrip = () => this.#roundTrip()
    deps.socket.setNoDelay(true)
    shareReadBuffer(deps.socket)
    deps.socket.on('data', (chunk: Buffer) => this.#read(chunk))
    deps.socket.on('drain', () => this.#applyBackpressure())
    deps.socket.on('error', () => this.#finish('broken'))
    deps.socket.on('end', () => this.#finish('ended by the peer'))
    deps.socket.on('close', () => this.#finish('socket closed'))
  }

  get closed(): boolean {
    return this.#closed
  }

  get socket(): StreamSocket {
    return this.#socket
  }

  /** Incoming requests awaiting a response. */
  get requestsInFlight(): number {
    return this.#requests.count
  }

  /** Unsent bytes. */
  get outgoingBytes(): number {
    return this.#outgoing.bytes
  }

  /** Monotonic time of the last read. */
  get lastReadMs(): number {
    return this.#activity.lastReadMs
  }

  /** Whether an outgoing request would be within the limits on pending requests and unsent bytes. */
  get hasCapacity(): boolean {
    const { invocationsMax, outgoingBytesRequestMax } = this.#limits
    return this.#invocations.size < invocationsMax && this.outgoingBytes <= outgoingBytesRequestMax
  }

  get isRestricted(): boolean {
    return this.#inbound?.isRestricted === true
  }

  get inputWait(): InputWait | undefined {
    return this.#inbound?.inputWait
  }

  authenticated(username?: string): void {
    this.#inbound?.authenticated(username)
    this.#requests.moveTo(this.#intake.owner)
  }

  refusalOf(username: string): string | undefined {
    return this.#inbound?.refusalOf(username)
  }

  /** Calls `listener` once when the connection closes, or immediately if it is already closed. */
  onClose(listener: CloseListener): void {
    if (this.#closed) listener(this)
    else this.#closeListeners.add(listener)
  }

  /**
   * Sends a request and resolves with the response, regardless of its code. Rejects with REMOTING_TIMEOUT,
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

  /** Callback form of `invoke`. `done` is called synchronously if the request is rejected. */
  invokeCallback(request: Request, timeoutMs: number, done: OnResponse): void {
    const error = this.#sendError()
    if (error !== undefined) return done(error, undefined)
    const opaque = this.#invocations.nextOpaque()
    this.#invocations.add(opaque, request.code, this.#clock.monotonicMs() + timeoutMs, done)
    this.#outgoing.request(request, opaque, 0)
  }

  /**
   * Sends one of `checksumOffers` as the first request. Nothing else may be sent until `done` is called, because it
   * would be unchecked. There is no timeout.
   */
  offerChecksums(offer: Request, done: (error: Error | undefined) => void): void {
    this.#splitter.acceptsChecks = true
    this.invokeCallback(offer, Infinity, (error) => {
      if (this.#splitter.isChecked) this.#outgoing.startChecks()
      else this.#splitter.acceptsChecks = false
      done(error)
    })
  }

  /** Sends a one-way request. Returns false if the connection is closed or over its limits. */
  invokeOneway(request: Request): boolean {
    if (this.#sendError() !== undefined) return false
    this.#outgoing.request(request, this.#invocations.nextOpaque(), Flag.ONEWAY)
    return true
  }

  /** Closes immediately after a best-effort flush. Pending requests fail with REMOTING_CONNECTION_CLOSED. */
  close(reason = 'closed locally'): void {
    this.#outgoing.flush()
    this.#finish(reason)
  }

  /**
   * Rejects new outgoing requests, and closes once all incoming ones, including later arrivals, are complete and
   * flushed.
   */
  drain(): void {
    this.#draining = true
    this.#endWhenDrained()
  }

  /** Reads no more input in this event loop turn. Node otherwise reads a busy socket up to 32 times in a row. */
  yieldTurn(): void {
    if (this.#isYielding) return
    this.#isYielding = true
    this.#applyBackpressure()
    this.#clock.endOfTurn(() => {
      this.#isYielding = false
      this.#applyBackpressure()
    })
  }

  /**
   * For a connection whose requests another thread executes. `isFed`: that thread has enough of them for now.
   * `isHeld`: it has got more than that, so that reading must wait.
   */
  handedOver(isFed: boolean, isHeld: boolean): void {
    if (this.#sends !== undefined) this.#sends.isBrokerFed = isFed
    if (isHeld === this.#isHeld) return
    this.#isHeld = isHeld
    this.#intake.hold(isHeld)
    this.#applyBackpressure()
  }

  /** Enforces timeouts and returns the next deadline. Called by `Sweeper`. */
  sweep(nowMs: number): number {
    const dueMs = this.#invocations.sweep(nowMs, this.remoteAddress)
    if (nowMs >= this.#slowReader.deadlineMs) {
      this.#closeWithWarning('the peer reads too slowly', { outgoingBytes: this.outgoingBytes })
    }
    const idleMs = this.#activity.idleMs(nowMs)
    if (idleMs > this.#limits.idleMs) this.#finish('idle')
    else if (idleMs > RELEASE_AFTER_MS) this.#outgoing.release()
    return Math.min(dueMs, this.#slowReader.deadlineMs)
  }

  #roundTrip(): Promise<boolean> {
    // Nothing may precede the answer to an offer of checksums.
    if (this.#mayGetOffer) return Promise.resolve(false)
    return new Promise((resolve) => this.invokeCallback(PROBE, Infinity, (error) => resolve(error === undefined)))
  }

  #read(chunk: Buffer): void {
    if (this.#closed) return
    this.#activity.recordRead()
    try {
      this.#intake.push(chunk)
    } catch (error) {
      if (isDamagedFrame(error)) {
        this.#damagedFrames?.record('remoting', this.remoteAddress, errorMessage(error))
        return this.#finish('a frame was damaged in transit')
      }
      // Any other exception is a bug and must stop the node.
      if (!isBadFrame(error)) throw error
      this.#rejectInput(error, chunk)
    }
  }

  /**
   * Unauthenticated peers are also charged for in-flight requests, so that they cannot make the server busy for others.
   */
  #heldBytes(): number {
    const unsent = this.#socket.writableLength
    if (!this.isRestricted) return unsent
    return unsent + this.#requests.bytes + this.#requests.count * CALL_OVERHEAD_BYTES
  }

  /** Handles one frame. Returns false to stop reading. */
  #receive(frame: Buffer, block: Block | undefined): boolean {
    let command: RemotingCommand
    try {
      command = decodeCommand(frame)
    } catch (error) {
      if (!isBadFrame(error)) throw error
      this.#rejectInput(error)
      return false
    }
    const isOffer = this.#mayGetOffer && isChecksumOffer(command)
    this.#mayGetOffer = false
    if (isOffer) this.#acceptChecksums(command)
    else if (command.isResponse) this.#invocations.settle(command)
    else this.#request(command, frame, block)
    return !this.#closed
  }

  #acceptChecksums(offer: RemotingCommand): void {
    this.#splitter.acceptsChecks = true
    this.#outgoing.startChecks()
    this.#outgoing.reply(offer, { code: ResponseCode.SUCCESS })
  }

  #request(command: RemotingCommand, frame: Buffer, block: Block | undefined): void {
    const sends = this.#overload?.isSend(command) === true ? this.#sends : undefined
    const cause = sends?.excessCause(frame.length)
    const refusal = cause === undefined ? undefined : this.#overload?.refuse(command.fields, cause, this.remoteHost)
    if (refusal !== undefined) {
      this.#outgoing.reply(command, refusal)
      return block?.release()
    }
    const isAdmitted = this.#requests.add(frame.length)
    const request = { command, frame, block, sendStartMs: sends?.started(frame.length) }
    const call = new IncomingCall(this, request, this.#on, this.#inbound?.arrivals?.stamp())
    if (isAdmitted) this.#router.dispatch(call)
    else this.#router.reject(call, OVERLOADED)
    this.#applyBackpressure()
  }

  /** Ends a call's in-flight accounting. `reply` is undefined for a one-way request. */
  readonly #onRespond = ({ command, frame, sendStartMs }: IncomingCall, reply: Reply | undefined): void => {
    // Closing has already released all accounting.
    if (this.#closed) return
    this.#requests.remove(frame.length)
    if (reply !== undefined) {
      if (sendStartMs !== undefined) this.#sends?.ended(frame.length, sendStartMs, reply)
      this.#outgoing.reply(command, reply)
    }
    if (this.#draining) this.#endWhenDrained()
  }

  readonly #onHold = (bytes: number): void => {
    if (this.#closed) return
    this.#requests.hold(bytes)
    this.#applyBackpressure()
  }

  readonly #on = { respond: this.#onRespond, hold: this.#onHold }

  #flushed(): void {
    this.#applyBackpressure()
    if (this.#draining) this.#endWhenDrained()
  }

  /** Pauses or resumes reading according to the load in both directions. */
  #applyBackpressure(): void {
    if (this.#closed) return
    const outgoing = this.outgoingBytes
    if (outgoing > this.#limits.outgoingBytesHardMax) {
      return this.#closeWithWarning('too many unsent bytes', { outgoingBytes: outgoing })
    }
    const slow = outgoing > this.#limits.outgoingBytesSoftMax
    this.#slowReader.update(slow)
    // Only a socket that will emit 'drain' may be blocked for its backlog: nothing else would unblock it.
    const isBacklogged = this.#socket.writableNeedDrain && this.#socket.writableLength > 0 && this.#intake.isMemoryTight
    if (this.#isHeld !== undefined) this.#timeHold(this.#isHeld || this.#requests.isFull)
    this.#intake.block(slow || isBacklogged || this.#requests.isFull || this.#ended || this.#isYielding)
  }

  /** This thread does not notice a pause of the other one, but the requests that stay in the socket meanwhile age. */
  #timeHold(isHeld: boolean): void {
    if (isHeld) this.#heldSinceMs ??= this.#clock.monotonicMs()
    else if (this.#heldSinceMs !== undefined) {
      this.#inbound?.arrivals?.wasUnread(this.#clock.monotonicMs() - this.#heldSinceMs)
      this.#heldSinceMs = undefined
    }
  }

  #endWhenDrained(): void {
    if (this.#closed || this.#ended || this.#requests.count > 0 || !this.#outgoing.isFlushed) return
    this.#ended = true
    this.#intake.block(true)
    // end() flushes the socket's buffer first.
    this.#socket.end(() => this.#finish('drained'))
  }

  #sendError(): Error | undefined {
    if (this.#closed || this.#draining) return this.#closedError()
    if (this.hasCapacity) return undefined
    const waiting = `${this.#invocations.size} requests are pending and ${this.outgoingBytes} bytes are unsent`
    return remotingErrors.create('REMOTING_TOO_MANY_REQUESTS', `${waiting} on the connection to ${this.remoteAddress}`)
  }

  #closedError(suffix = ''): Error {
    return remotingErrors.create('REMOTING_CONNECTION_CLOSED', `${this.remoteAddress}: connection closed${suffix}`)
  }

  /**
   * A TLS handshake parses as an oversized frame, so it gets a specific hint. Rate-limited, because such peers
   * reconnect.
   */
  #rejectInput(error: unknown, read?: Buffer): void {
    const isTls = read !== undefined && read.length > 1 && read.readUInt16BE() === TLS_HANDSHAKE
    const message = isTls
      ? 'the peer uses TLS (see tls.server.mode)'
      : 'the input is malformed and contains no remoting command'
    this.#closeWithWarning(message, isTls ? {} : { error: errorMessage(error) }, this.#warnings)
  }

  #closeWithWarning(message: string, fields: object, log: Pick<Log, 'warn'> = this.#log): void {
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
    this.#log.debug({ peer: this.remoteAddress, reason }, 'connection closed')
    // Creating an error is expensive, and thousands of connections may close at once.
    if (this.#invocations.size > 0) this.#invocations.failAll(this.#closedError(`: ${reason}`))
    const listeners = [...this.#closeListeners]
    this.#closeListeners.clear()
    for (const listener of listeners) listener(this)
  }
}

/** Called once: with the reply, or immediately with undefined for a one-way request. */
type OnRespond = (call: IncomingCall, reply: Reply | undefined) => void

/** Adjusts the bytes held by one-way requests. Negative values release them. */
type OnHold = (bytes: number) => void

/** An incoming request and the means to respond to it once. */
class IncomingCall implements Call {
  readonly connection: Origin
  readonly command: RemotingCommand
  readonly frame: Buffer
  readonly arrival: Arrival | undefined
  /** The result of `SendWindow.started`, if this is a send. */
  readonly sendStartMs: number | undefined
  #onRespond: OnRespond | undefined
  readonly #onHold: OnHold
  #isHeld = false
  #block: Block | undefined

  constructor(
    connection: Origin,
    request: Pick<IncomingCall, 'command' | 'frame' | 'sendStartMs'> & { readonly block: Block | undefined },
    on: { readonly respond: OnRespond; readonly hold: OnHold },
    arrival: Arrival | undefined,
  ) {
    const { command, frame } = request
    this.connection = connection
    this.command = command
    this.arrival = arrival
    this.frame = frame
    this.sendStartMs = request.sendStartMs
    this.#block = request.block
    this.#onRespond = on.respond
    this.#onHold = on.hold
    // A one-way handler need not respond, so the request never counts as in flight.
    if (command.isOneway) on.respond(this, undefined)
  }

  get code(): number {
    return this.command.code
  }

  get version(): number {
    return this.command.version
  }

  get language(): number {
    return this.command.language
  }

  get fields(): Fields {
    return this.command.fields
  }

  get body(): Buffer {
    return this.command.body
  }

  get oneway(): boolean {
    return this.command.isOneway
  }

  hold(): void {
    if (!this.command.isOneway || this.#isHeld || this.#onRespond === undefined) return
    this.#isHeld = true
    this.#onHold(this.frame.length)
  }

  respond(reply: Reply): void {
    const onRespond = this.#onRespond
    assert(onRespond !== undefined, 'respond was called twice')
    this.#onRespond = undefined
    if (!this.command.isOneway) onRespond(this, reply)
    else if (this.#isHeld) this.#onHold(-this.frame.length)
  }

  release(): void {
    this.#block?.release()
    this.#block = undefined
  }
}

interface SlowReaderTimeoutDeps {
  readonly clock: Clock
  readonly timeoutMs: number
  /** Called when a deadline is set. */
  readonly onDeadline: (deadlineMs: number) => void
}

/** The deadline by which a slow reader must drain its backlog. */
class SlowReaderTimeout {
  readonly #deps: SlowReaderTimeoutDeps
  #deadlineMs = Number.POSITIVE_INFINITY

  constructor(deps: SlowReaderTimeoutDeps) {
    this.#deps = deps
  }

  /** Infinity while the peer is not slow. */
  get deadlineMs(): number {
    return this.#deadlineMs
  }

  /** Called whenever the amount of unsent output changes. */
  update(isSlow: boolean): void {
    if (!isSlow) this.#deadlineMs = Number.POSITIVE_INFINITY
    else if (this.#deadlineMs === Number.POSITIVE_INFINITY) {
      const { clock, timeoutMs, onDeadline } = this.#deps
      this.#deadlineMs = clock.monotonicMs() + timeoutMs
      onDeadline(this.#deadlineMs)
    }
  }
}
