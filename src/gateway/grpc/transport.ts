/**
 * The gRPC server: connections, calls and their limits, directly on `node:http2` (gRPC over HTTP2,
 * `doc/PROTOCOL-HTTP2.md` in grpc/grpc). Connections come from the listener layer. A call is charged for its memory
 * from the first byte.
 */
import {
  createServer,
  type Http2Session,
  type IncomingHttpHeaders,
  type OutgoingHttpHeaders,
  type ServerHttp2Stream,
} from 'node:http2'
import { type Clock, type Timer, sleep, withKeepAlive } from '../../lib/clock.ts'
import { errorMessage } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import { RateLimitedLogger } from '../../lib/rate-limited-logger.ts'
import type { Inbound } from '../../net/inbound.ts'
import type { Listeners, Port } from '../../net/listeners.ts'
import { MeteredSocket } from '../../net/metered-socket.ts'
import type { Sockets, StreamSocket } from '../../net/sockets.ts'
import { Call, type CallConnection, type GrpcStatus, STATUS_CODES } from './call.ts'
import { type MethodDefinition, methodDefinitions, PREFIX_BYTES } from './definitions.ts'
import { Session } from '../routing/session.ts'

export interface TransportDeps {
  readonly host: string
  readonly port: number
  readonly listeners: Listeners
  readonly sockets: Sockets
  readonly clock: Clock
  readonly log: Log
  readonly connectionsMax: number
  /** The size limit of a `SendMessage` request. */
  readonly sendBytesMax: number
  /** The budget for calls, their requests and their unsent responses, over all connections. */
  readonly bufferBytesMax: number
  /** The methods that are served. Others fail with `UNIMPLEMENTED`. */
  readonly methods: readonly string[]
  /**
   * Handles one encoded request message: authenticates the call, then uses `Call.decode`. The messages of a stream are
   * handled one at a time. Its opening counts as an empty message, so that a stream on which the client writes nothing
   * is authenticated too, and then kept. Must not reject.
   */
  readonly handle: (call: StreamCall, request: Buffer) => Promise<void>
  /** A call failed before its request was handled, or was aborted by a limit. */
  readonly onRejected: (method: string, reason: GrpcStatus) => void
}

const STREAMS_PER_CONNECTION_MAX = 2_048
/**
 * The flow control window of a connection and of a stream, as in grpc-java. With the default of 64 KiB, a producer
 * would wait for the server after every 50 messages of 1 KiB. Memory is limited by the budget, not by the window.
 */
const WINDOW_BYTES = 1_048_576
/** What an idle call costs in Node.js. */
const CALL_BYTES = 8_192
/**
 * What a connection holds before it counts against the budget: a telemetry stream and three long polls. The connection
 * limit bounds this memory. Otherwise, consumers that only wait would use up the budget, and sends would be refused.
 */
const FREE_BYTES = 40_960
const HEADER_BYTES_MAX = 8_192
/** For requests other than `SendMessage`. */
const REQUEST_BYTES_MAX = 262_144
/** The time to send a complete request, and to read a complete response. */
const TRANSFER_TIMEOUT_MS = 30_000
const SWEEP_MS = 1_000
const COMMANDS_PER_SWEEP_MAX = 1_000
const COMMANDS_QUEUED_MAX = 256
/** A ping is sent this often, and the connection is closed if it goes unanswered for as long. */
const KEEPALIVE_MS = 15_000
const IDLE_MS = 120_000
const DRAIN_POLL_MS = 10
/** SDKs connect only when they make their first call, which authenticates the connection. */
const AUTHENTICATE_WITHIN_MS = 30_000

const CONTENT_TYPE = 'application/grpc'
const RESPONSE_HEADERS = { 'content-type': CONTENT_TYPE, 'grpc-accept-encoding': 'identity' }
const WITH_TRAILERS = { waitForTrailers: true, sendDate: false }
const WITHOUT_BODY = { endStream: true, sendDate: false }

function trailersOf(code: GrpcStatus, details: string): OutgoingHttpHeaders {
  const trailers = { 'grpc-status': String(STATUS_CODES[code]) }
  // `encodeURI` throws for half of a surrogate pair, which the conversion to UTF-8 replaces.
  return details === '' ? trailers : { 'grpc-message': encodeURI(Buffer.from(details).toString()), ...trailers }
}

const OK_TRAILERS = trailersOf('OK', '')

function ignore(): void {}

const TIMEOUT_UNITS_MS: Readonly<Record<string, number>> = { H: 3_600_000, M: 60_000, S: 1_000, m: 1, u: 1e-3, n: 1e-6 }

/** Infinity without a `grpc-timeout` header; NaN if it is malformed. */
function timeoutMsOf({ 'grpc-timeout': text }: IncomingHttpHeaders): number {
  if (text === undefined) return Infinity
  if (typeof text !== 'string' || !/^\d{1,8}[HMSmun]$/.test(text)) return Number.NaN
  return Number.parseInt(text, 10) * (TIMEOUT_UNITS_MS[text.slice(-1)] ?? Number.NaN)
}

class Connection extends Session implements CallConnection {
  readonly socket: MeteredSocket
  readonly calls = new Set<StreamCall>()
  bytes = 0
  /** Undefined until the connection has had its first time slice. */
  http2: Http2Session | undefined
  /** When a sweep first found no calls. Every call resets it. */
  idleSinceMs: number | undefined
  /** When the last keepalive ping was sent. */
  #keepaliveMs: number | undefined
  #awaitsKeepalive = false
  #isEvicted = false
  /** The last ping, and the next one while it has not been sent. */
  #lastPing: Promise<unknown> = Promise.resolve()
  #nextPing: Promise<boolean> | undefined

  constructor(inbound: Inbound, warnings: RateLimitedLogger) {
    super({ remoteHost: inbound.remoteHost, remotePort: inbound.socket.remotePort ?? 0 })
    this.socket = new MeteredSocket(inbound, {
      heldBytes: () => (this.#isEvicted ? 0 : Math.max(0, this.bytes - FREE_BYTES)),
      evict: () => {
        warnings.warn({ peer: this.remoteHost, bytes: this.bytes }, 'the memory for gRPC calls is exhausted')
        this.#evict()
      },
    })
    if (inbound.arrivals !== undefined) inbound.arrivals.roundTrip = () => this.ping()
    inbound.isBusy = () => this.calls.values().some(({ isHandling }) => isHandling)
  }

  /** Calls share pings, because Node.js allows only ten. */
  ping(): Promise<boolean> {
    const send = (resolve: (isAnswered: boolean) => void): void => {
      this.#nextPing = undefined
      if (this.http2?.destroyed === false) this.http2.ping((error) => resolve(error === null))
      else resolve(false)
    }
    this.#nextPing ??= this.#lastPing.then(() => new Promise(send))
    this.#lastPing = this.#nextPing
    return this.#nextPing
  }

  /** Enforces the time limits of the calls, and closes a connection that is idle or does not answer pings. */
  sweep(nowMs: number): void {
    for (const call of this.calls) call.sweep(nowMs)
    if (this.calls.size === 0 && nowMs - (this.idleSinceMs ??= nowMs) >= IDLE_MS) this.http2?.close()
    if (nowMs - (this.#keepaliveMs ??= nowMs) < KEEPALIVE_MS) return
    // The answer may be behind requests that this node has not had the time to read.
    if (this.#awaitsKeepalive) return this.socket.inbound.inputWait.isBehind ? undefined : this.socket.disconnect()
    this.#keepaliveMs = nowMs
    this.#awaitsKeepalive = true
    void this.ping().then((isAnswered) => {
      this.#awaitsKeepalive = !isAnswered
    })
  }

  /**
   * Ends the stalled calls. If that frees at most half of the connection's memory, closes the connection, because idle
   * long polls must not lock out others.
   */
  #evict(): void {
    const before = this.bytes
    for (const call of this.calls) if (call.isStalled) call.evict()
    if (this.bytes < before / 2) return this.socket.account()
    this.#isEvicted = true
    this.socket.disconnect()
  }
}

interface CallDeps {
  readonly method: MethodDefinition
  readonly stream: ServerHttp2Stream
  readonly headers: IncomingHttpHeaders
  readonly connection: Connection
  readonly transport: TransportDeps
}

export class StreamCall extends Call {
  declare readonly connection: Connection
  readonly #deps: CallDeps
  readonly #requests: Buffer[] = []
  /** What the request being handled has grown to, besides its encoded size. */
  #decodedBytes = 0
  /** Everything that this call has charged. */
  #bytes = 0
  /**
   * The message being received: its chunks, their size, the size at which to parse them, and the memory that they pin.
   */
  #chunks: Buffer[] = []
  #received = 0
  #expected = PREFIX_BYTES
  #pinned = 0
  #lastBuffer: ArrayBufferLike | undefined
  #commands = 0
  #isHandling = false
  #isHalfClosed = false
  #isStreamClosed = false
  /** Since when the call has been waiting for the client to write or read. */
  #stalledSinceMs: number | undefined

  constructor(deps: CallDeps) {
    const { method, connection, headers } = deps
    const { clock } = deps.transport
    const timeoutMs = timeoutMsOf(headers)
    const deadlineMs = clock.monotonicMs() + timeoutMs
    const arrival = method.requestStream ? undefined : connection.socket.inbound.arrivals?.stamp(timeoutMs)
    super({ method, connection, headers, startedAtMs: clock.nowMs(), deadlineMs, arrival }, clock)
    this.#deps = deps
  }

  get stream(): ServerHttp2Stream {
    return this.#deps.stream
  }

  get isHandling(): boolean {
    return this.#isHandling
  }

  get isStalled(): boolean {
    return this.#stalledSinceMs !== undefined && !this.#isHandling
  }

  /** `rawHeaders` alternates between names and values. */
  start(rawHeaders: readonly string[]): void {
    const { stream, headers, connection, transport } = this.#deps
    connection.calls.add(this)
    connection.idleSinceMs = undefined
    this.#stalledSinceMs = transport.clock.monotonicMs()
    stream.on('close', () => {
      this.#isStreamClosed = true
      this.close()
      this.#release()
    })
    stream.on('data', (chunk: Buffer) => this.#onData(chunk))
    stream.on('end', () => this.#onHalfClose())
    let bytes = 0
    for (const text of rawHeaders) bytes += text.length
    if (!this.#charge(CALL_BYTES + bytes)) return this.#exhausted()
    if (bytes > HEADER_BYTES_MAX) {
      return this.#reject('RESOURCE_EXHAUSTED', `metadata of ${bytes} bytes exceeds the limit of ${HEADER_BYTES_MAX}`)
    }
    // No RocketMQ SDK compresses at this level.
    if ((headers['grpc-encoding'] ?? 'identity') !== 'identity') {
      return this.#reject('UNIMPLEMENTED', 'grpc-encoding is not supported; compress the message body instead')
    }
    if (Number.isNaN(this.deadlineMs)) return this.#reject('INTERNAL', 'grpc-timeout is malformed')
    if (!this.method.requestStream) return
    if (this.#charge(PREFIX_BYTES)) this.#onMessage(Buffer.alloc(0))
    else this.#exhausted()
  }

  decode<Result>(bytes: Buffer, use: (request: object) => Promise<Result>): Promise<Result | undefined> {
    return this.inTimeSlice<Result | undefined>(() => {
      const request = this.#decode(bytes)
      return request === undefined ? Promise.resolve(undefined) : use(request)
    })
  }

  inTimeSlice<Result>(work: () => Promise<Result>): Promise<Result> {
    return new Promise((resolve, reject) => this.connection.socket.run(() => void work().then(resolve, reject)))
  }

  chargeDecoded(bytes: number): boolean {
    this.#decodedBytes += bytes
    return this.#charge(bytes)
  }

  isOverdue(bornMs: number, extraMs: number): boolean {
    return this.connection.socket.inbound.inputWait.isOverdue(bornMs, '', extraMs)
  }

  writeFrames(bytes: Buffer): void {
    if (this.closed) return
    const { stream } = this.#deps
    // A response that exceeds the budget is still sent, because its operation has taken effect.
    if (!this.#charge(bytes.length) && this.method.requestStream) return this.#exhausted()
    if (!this.#isWritable) return
    if (!stream.headersSent) stream.respond(RESPONSE_HEADERS, WITH_TRAILERS)
    // The bytes of a telemetry stream are released once written. Any other response stays charged until its stream
    // closes, which follows the write.
    stream.write(bytes, this.method.requestStream ? () => this.#charge(-bytes.length) : undefined)
  }

  end(code: GrpcStatus = 'OK', details = ''): void {
    if (this.closed) return
    const { stream } = this.#deps
    if (this.#isWritable) {
      const trailers = code === 'OK' ? OK_TRAILERS : trailersOf(code, details)
      if (stream.headersSent) {
        stream.on('wantTrailers', () => stream.sendTrailers(trailers))
        stream.end()
      } else stream.respond({ ...RESPONSE_HEADERS, ...trailers }, WITHOUT_BODY)
    }
    this.#finish()
  }

  onSent(listener: (isComplete: boolean) => void): void {
    const { stream } = this.#deps
    if (this.#isStreamClosed) listener(!stream.rstCode)
    else stream.once('close', () => listener(!stream.rstCode))
  }

  /** Frees the memory of a stalled call at once. */
  evict(): void {
    this.#exhausted()
    this.#deps.stream.destroy()
    this.#isStreamClosed = true
    this.#release()
  }

  sweep(nowMs: number): void {
    this.#commands = 0
    if (nowMs > this.deadlineMs) this.#reject('DEADLINE_EXCEEDED', 'the deadline has passed')
    if (this.#stalledSinceMs === undefined || nowMs - this.#stalledSinceMs < TRANSFER_TIMEOUT_MS) return
    if (this.closed) this.#deps.stream.destroy()
    else this.#reject('DEADLINE_EXCEEDED', `no complete request arrived within ${TRANSFER_TIMEOUT_MS} ms`)
  }

  /** Asks the stream itself, because it is closed some time before its `close` event is emitted. */
  get #isWritable(): boolean {
    const { stream } = this.#deps
    return !stream.closed && !stream.destroyed
  }

  #decode(bytes: Buffer): object | undefined {
    const { request } = this.method
    try {
      if (!this.closed && this.chargeDecoded(request.measure(bytes))) return request.decode(bytes)
    } catch (error) {
      this.#reject('INTERNAL', `cannot decode the request: ${errorMessage(error)}`)
    }
    this.#exhausted()
    return undefined
  }

  #finish(): void {
    if (this.closed) return
    const { stream, transport } = this.#deps
    this.#stalledSinceMs = transport.clock.monotonicMs()
    // Drop the chunks. After a rejection in `#parse` or an eviction, the memory that they pin is no longer charged.
    this.#chunks = []
    this.close()
    // Close the stream, which would otherwise stay open for as long as the client keeps writing. The delay lets the
    // trailers go out, since they are sent asynchronously.
    if (!this.#isHalfClosed) transport.clock.after(SWEEP_MS, () => stream.close())
  }

  #reject(code: GrpcStatus, details: string): void {
    if (this.closed) return
    this.#deps.transport.onRejected(this.method.name, code)
    this.end(code, details)
  }

  #exhausted(): void {
    this.#reject('RESOURCE_EXHAUSTED', 'too many calls are in flight; retry later, or raise grpcMaxBufferBytes')
  }

  #onData(chunk: Buffer): void {
    if (this.closed) return
    // A chunk is a view of the buffer of a socket read, and keeps all of that buffer in memory. The first chunk of a
    // message shares its buffer with other calls, so only its own length is charged. A later chunk may be the only user
    // of its buffer, so the whole buffer is.
    const pinsRead = this.#received > 0 && chunk.buffer !== this.#lastBuffer
    const bytes = 256 + (pinsRead ? chunk.buffer.byteLength : chunk.length)
    this.#lastBuffer = chunk.buffer
    this.#chunks.push(chunk)
    this.#received += chunk.length
    this.#pinned += bytes
    if (!this.#charge(bytes)) this.#exhausted()
    else if (this.#received >= this.#expected) this.#parse()
  }

  /**
   * Takes the complete messages from the chunks. They are copied, so that a request does not pin the reads of others.
   */
  #parse(): void {
    const { method, transport } = this.#deps
    const bytesMax = method.name === 'SendMessage' ? transport.sendBytesMax : REQUEST_BYTES_MAX
    const bytes = Buffer.concat(this.#chunks, this.#received)
    this.#charge(bytes.length - this.#pinned)
    let at = 0
    for (this.#expected = PREFIX_BYTES; bytes.length - at >= PREFIX_BYTES; this.#expected = PREFIX_BYTES) {
      const length = bytes.readUInt32BE(at + 1)
      if (bytes[at] !== 0) return this.#reject('INTERNAL', 'a message is compressed, but the call has no grpc-encoding')
      if (length > bytesMax) {
        return this.#reject('RESOURCE_EXHAUSTED', `the request exceeds the limit of ${bytesMax} bytes`)
      }
      this.#expected += length
      if (bytes.length - at < this.#expected) break
      const message = bytes.subarray(at + PREFIX_BYTES, at + this.#expected)
      at += this.#expected
      this.#onMessage(message)
      if (this.closed) return
    }
    this.#chunks = at === bytes.length ? [] : [Buffer.from(bytes.subarray(at))]
    this.#pinned = bytes.length - at
    this.#received = this.#pinned
    this.#lastBuffer = undefined
  }

  #onMessage(bytes: Buffer): void {
    const { method } = this.#deps
    if (!method.requestStream && this.#requests.length > 0) {
      return this.#reject('INTERNAL', `${method.name} takes a single request`)
    }
    if (++this.#commands > COMMANDS_PER_SWEEP_MAX || this.#requests.length >= COMMANDS_QUEUED_MAX) {
      return this.#exhausted()
    }
    this.#requests.push(bytes)
    if (method.requestStream) void this.#handle()
  }

  #onHalfClose(): void {
    this.#isHalfClosed = true
    // Node.js also ends the input of a stream that the client has reset.
    if (!this.#isWritable) this.#finish()
    else if (this.#received > 0 || (this.#requests.length === 0 && !this.method.requestStream)) {
      this.#reject('INTERNAL', 'the stream ended without a complete request')
    } else void this.#handle()
  }

  async #handle(): Promise<void> {
    if (this.#isHandling || this.closed) return
    this.#isHandling = true
    this.#stalledSinceMs = undefined
    for (let next = this.#requests.shift(); next !== undefined && !this.closed; next = this.#requests.shift()) {
      await this.#deps.transport.handle(this, next)
      this.#charge(-PREFIX_BYTES - next.length - this.#decodedBytes)
      this.#decodedBytes = 0
    }
    this.#isHandling = false
    if (this.#isHalfClosed) this.end()
    this.#release()
  }

  /**
   * Charges `bytes` to the connection. If it exceeds its share of a nearly exhausted budget, its stalled calls are
   * evicted. Returns false if that is not enough, and this call must be refused.
   */
  #charge(bytes: number): boolean {
    if (!this.connection.calls.has(this)) return true
    this.#bytes += bytes
    const { connection } = this
    connection.bytes += bytes
    connection.socket.account()
    if (bytes <= 0 || !connection.socket.isOverMemoryShare) return true
    for (const call of connection.calls) {
      if (call === this || !call.isStalled) continue
      call.evict()
      if (!connection.socket.isOverMemoryShare) return true
    }
    return false
  }

  /** A cancelled call stays charged while its request is being executed. */
  #release(): void {
    if (!this.#isStreamClosed || this.#isHandling) return
    this.#charge(-this.#bytes)
    this.connection.calls.delete(this)
  }
}

export class Transport {
  readonly #deps: TransportDeps
  /** By path. */
  readonly #methods: ReadonlyMap<string | undefined, MethodDefinition>
  readonly #http2 = createServer({
    // The gateway's budget limits the memory instead. At its own limit, Node.js would reset the calls of a connection
    // without a status.
    maxSessionMemory: Number.MAX_SAFE_INTEGER,
    settings: { maxConcurrentStreams: STREAMS_PER_CONNECTION_MAX, initialWindowSize: WINDOW_BYTES },
    // nghttp2 would close a connection after 1,000 cancelled calls in a burst, or 33 a second (CVE-2023-44487). Here,
    // time slices and the memory budget already bound what a cancelled call costs.
    streamResetBurst: 2 ** 31 - 1,
    streamResetRate: 2 ** 31 - 1,
  })
  readonly #connections = new Set<Connection>()
  readonly #port: Port
  readonly #warnings: RateLimitedLogger
  #sweeper: Timer | undefined
  #isClosing = false

  constructor(deps: TransportDeps) {
    this.#deps = deps
    this.#warnings = new RateLimitedLogger(deps)
    this.#port = deps.listeners.port({
      protocol: 'gRPC',
      isSheddable: true,
      sockets: deps.sockets,
      connectionsMax: deps.connectionsMax,
      authenticateWithinMs: AUTHENTICATE_WITHIN_MS,
      bufferBytesMax: deps.bufferBytesMax,
      alpnProtocols: ['h2'],
      explainsRefusals: true,
      accept: (inbound) => this.#serve(inbound),
    })
    const served = methodDefinitions().filter(({ name }) => deps.methods.includes(name))
    this.#methods = new Map(served.map((method) => [method.path, method]))
  }

  get port(): number {
    return this.#port.port
  }

  get connections(): number {
    return this.#connections.size
  }

  get bufferBytes(): number {
    let total = 0
    for (const { bytes } of this.#connections) total += bytes
    return total
  }

  /** Rejects with `REMOTING_LISTEN_FAILED`. */
  async listen(): Promise<void> {
    const { clock } = this.#deps
    await this.#port.listen(this.#deps, 'grpcServerPort')
    if (this.#isClosing) return
    this.#sweeper = clock.every(SWEEP_MS, () => {
      const nowMs = clock.monotonicMs()
      for (const connection of this.#connections) connection.sweep(nowMs)
    })
  }

  /** Sends GOAWAY, ends long polls and telemetry streams, and waits up to `graceMs` for other calls. */
  async close(graceMs: number): Promise<void> {
    const { clock } = this.#deps
    this.#isClosing = true
    this.#sweeper?.cancel()
    const stopped = this.#port.stopListening()
    if (graceMs > 0) {
      for (const { http2 } of this.#connections) http2?.close()
      const deadlineMs = clock.monotonicMs() + graceMs
      await withKeepAlive(clock, async () => {
        while (this.#connections.size > 0 && clock.monotonicMs() < deadlineMs) {
          for (const { calls } of this.#connections) for (const call of calls) call.interrupt?.()
          await sleep(clock, DRAIN_POLL_MS)
        }
      })
    }
    for (const { socket } of this.#connections) socket.destroy()
    await stopped
  }

  /** Serves a connection that arrived at another port. */
  accept(socket: StreamSocket): void {
    this.#port.accept(socket)
  }

  #serve(inbound: Inbound): void {
    const connection = new Connection(inbound, this.#warnings)
    const { socket } = connection
    this.#connections.add(connection)
    socket.once('close', () => {
      this.#connections.delete(connection)
      connection.close()
    })
    // After it has ended its side, Node.js waits for the client without a timeout.
    socket.once('finish', () => {
      const timer = this.#deps.clock.after(SWEEP_MS, () => socket.destroy())
      connection.onClose(() => timer.cancel())
    })
    // Create the HTTP/2 session in the owner's time slice: it costs far more than a connection, and in a flood many
    // connections are evicted before their turn.
    socket.run(() => {
      if (this.#isClosing || inbound.socket.destroyed) return socket.disconnect()
      const onSession = (session: Http2Session): void => {
        connection.http2 = session
        session.setLocalWindowSize(WINDOW_BYTES)
        session.on('stream', (stream: ServerHttp2Stream, headers: IncomingHttpHeaders, _: number, raw: string[]) =>
          this.#onStream(connection, stream, headers, raw),
        )
      }
      this.#http2.once('session', onSession)
      this.#http2.emit('connection', socket)
      this.#http2.off('session', onSession)
      // Remove the listener that Node.js has added. It shuts down Node's wrapper around the socket at the end of the
      // input, and an internal assertion fails if the session writes meanwhile. The socket ends and closes by itself,
      // which also ends the session.
      socket.removeAllListeners('end')
    })
  }

  /** Node.js closes a stream that is answered without being read, so those that are refused here need no timeout. */
  #onStream(connection: Connection, stream: ServerHttp2Stream, headers: IncomingHttpHeaders, raw: string[]): void {
    stream.on('error', ignore)
    if (stream.closed || stream.destroyed) return void stream.destroy()
    if (headers['content-type']?.startsWith(CONTENT_TYPE) !== true) {
      return stream.respond({ ':status': 415 }, WITHOUT_BODY)
    }
    if (headers[':method'] !== 'POST') return stream.respond({ ':status': 405 }, WITHOUT_BODY)
    const { refusal } = connection.socket.inbound
    if (refusal !== undefined) {
      return stream.respond({ ...RESPONSE_HEADERS, ...trailersOf('PERMISSION_DENIED', refusal) }, WITHOUT_BODY)
    }
    const method = this.#methods.get(headers[':path'])
    if (method !== undefined) {
      return new StreamCall({ method, stream, headers, connection, transport: this.#deps }).start(raw)
    }
    const details = `the server does not implement the method ${headers[':path']?.slice(0, 200)}`
    stream.respond({ ...RESPONSE_HEADERS, ...trailersOf('UNIMPLEMENTED', details) }, WITHOUT_BODY)
  }
}
