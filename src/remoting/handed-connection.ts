/**
 * The main thread's half of a remoting connection that an I/O thread owns (`thread-notices.ts`). Its requests reach the
 * router in their order, in their owner's time slice, and count against the same limits as those of a `Connection`.
 */
import { assert } from '../lib/assert.ts'
import type { Block } from '../lib/buffer-pool.ts'
import type { Clock } from '../lib/clock.ts'
import { PROCESS_PAUSE_MS } from '../lib/pause-detector.ts'
import type { Arrival } from '../net/arrivals.ts'
import { remotingErrors } from '../net/errors.ts'
import type { DamagedFrames } from '../net/frame-checksum.ts'
import type { Inbound } from '../net/inbound.ts'
import type { InputWait } from '../net/input-wait.ts'
import type { Intake } from '../net/intake.ts'
import { plainHost } from '../net/sockets.ts'
import type { Channel } from '../net/threads/channel.ts'
import { HandedSocket, type IoThread } from '../net/threads/io-thread.ts'
import type { IoThreads } from '../net/threads/io-threads.ts'
import { ResponseCode } from './codes.ts'
import { decodeCommand, RemotingCommand } from './command.ts'
import { type ConnectionDeps, OVERLOADED } from './connection.ts'
import { Fields } from './fields.ts'
import { partsOf } from './frame-writer.ts'
import { type OnResponse, requestTimeoutError } from './invocations.ts'
import { RequestsInFlight } from './requests-in-flight.ts'
import type { Call, Reply, Request, Router } from './route.ts'
import type { AcceptedConnection, ServerThreads } from './server.ts'
import { CREDIT_STEP_BYTES, creditOf } from './thread-credit.ts'
import { type CallArgs, type Decoding, FromMain, ToMain } from './thread-notices.ts'

export interface HandedConnectionsDeps extends Decoding {
  readonly threads: IoThreads
  readonly damagedFrames: DamagedFrames
  /** A thread has refused requests. */
  readonly onRefused: (cause: string, client: string, count: number) => void
}

/** A connection whose users and passwords exceed this number has its further signatures checked on the main thread. */
const SECRETS_MAX = 16
const DONE: Reply = { code: ResponseCode.SUCCESS }
/** The thread has already made frames of the input. */
const NO_INPUT = { pushWhile: () => 0, assemblyBytes: 0, pendingFrameBytes: 0, missingBytes: 0, stop() {} }

/** For a `RemotingServer` that listens with the sockets of `threads`. */
export function handedConnections(deps: HandedConnectionsDeps): ServerThreads {
  const { threads, damagedFrames, onRefused } = deps
  const byThread = new WeakMap<IoThread, Map<number, HandedConnection>>()
  threads.onThread((thread) => {
    const { channel } = thread
    const connections = byThread.getOrInsert(thread, new Map())
    channel.on(ToMain.call, (args, frame, block) => connections.get(args[0])?.receive(args, frame, block))
    channel.on(ToMain.response, ([id, invocation, head], body) => {
      const fields = Fields.ofRecord(Object.fromEntries(head.fields))
      connections.get(id)?.settle(invocation, new RemotingCommand({ ...head, fields, body }))
    })
    channel.on(ToMain.noResponse, ([id, invocation, isTimeout]) => connections.get(id)?.fail(invocation, isTimeout))
    channel.on(ToMain.written, ([id, bytes]) => connections.get(id)?.written(bytes))
    channel.on(ToMain.damaged, ([from, reason]) => damagedFrames.record('remoting', from, reason))
    channel.on(ToMain.refused, (args) => onRefused(...args))
  })
  return {
    get isMemoryTight() {
      return threads.isMemoryTight
    },
    get isBusy() {
      return threads.isBusy
    },
    connect(inbound, connectionDeps) {
      const { socket } = inbound
      assert(socket instanceof HandedSocket, 'the server must listen with the sockets of its threads')
      const connection = new HandedConnection(socket, inbound, connectionDeps, deps)
      const connections = byThread.get(socket.thread)
      connections?.set(socket.id, connection)
      connection.onClose(() => connections?.delete(socket.id))
      return connection
    },
  }
}

class HandedConnection implements AcceptedConnection {
  readonly remoteAddress: string
  readonly remoteHost: string
  readonly remotePort: number
  readonly localAddress: string
  readonly hasNodeCertificate: boolean
  readonly inputWait: InputWait
  closed = false
  readonly #socket: HandedSocket
  readonly #channel: Channel
  readonly #inbound: Inbound
  readonly #intake: Intake
  readonly #router: Router
  readonly #clock: Clock
  readonly #decoding: Decoding
  readonly #requests: RequestsInFlight
  readonly #closeListeners = new Set<() => void>()
  readonly #invocations = new Map<number, OnResponse>()
  /** What the thread has been told, in order. */
  readonly #secrets: { readonly username: string; readonly secret: string }[] = []
  #lastInvocation = 0
  /** Of the requests that have been started since the thread was last told. */
  #startedCredit = 0
  #replyBytes = 0
  #writtenBytes = 0
  #isAuthenticated = false
  #isDraining = false

  constructor(socket: HandedSocket, inbound: Inbound, deps: ConnectionDeps, decoding: Decoding) {
    const { router, limits, shared, clock } = deps
    this.#clock = clock
    this.#socket = socket
    this.#channel = socket.thread.channel
    this.#inbound = inbound
    this.#router = router
    this.#decoding = decoding
    this.remoteHost = inbound.remoteHost
    this.remotePort = socket.remotePort ?? 0
    this.remoteAddress = `${this.remoteHost}:${this.remotePort}`
    this.localAddress = `${plainHost(socket.localAddress)}:${socket.localPort}`
    this.hasNodeCertificate = socket.hasNodeCertificate
    this.inputWait = inbound.inputWait
    this.#requests = new RequestsInFlight(limits, shared, this.remoteHost)
    this.#intake = inbound.openIntake({ parser: () => NO_INPUT, otherBytes: () => 0, evict: () => this.close() })
    socket.once('lost', () => this.#finish())
  }

  get requestsInFlight(): number {
    return this.#requests.count
  }

  get outgoingBytes(): number {
    return this.#replyBytes - this.#writtenBytes
  }

  get isRestricted(): boolean {
    return this.#inbound.isRestricted
  }

  authenticated(username = ''): void {
    if (this.#isAuthenticated || this.closed || this.#inbound.authenticated(username) !== undefined) return
    this.#isAuthenticated = true
    this.#requests.moveTo(this.#intake.owner)
    this.#channel.send(FromMain.authenticated, [this.#socket.id, username])
  }

  refusalOf(username: string): string | undefined {
    return this.#inbound.refusalOf(username)
  }

  expectSecret(username: string, secret: string): void {
    const secrets = this.#secrets
    if (secrets.length >= SECRETS_MAX || secrets.findLast((one) => one.username === username)?.secret === secret) return
    secrets.push({ username, secret })
    this.#channel.send(FromMain.secret, [this.#socket.id, username, secret])
  }

  onClose(listener: () => void): void {
    if (this.closed) listener()
    else this.#closeListeners.add(listener)
  }

  invoke(request: Request, timeoutMs: number): Promise<RemotingCommand> {
    return new Promise((resolve, reject) =>
      this.invokeCallback(request, timeoutMs, (error, response) =>
        response === undefined ? reject(error ?? this.#closedError()) : resolve(response),
      ),
    )
  }

  invokeCallback(request: Request, timeoutMs: number, done: OnResponse): void {
    const invocation = ++this.#lastInvocation
    if (this.#invoke(invocation, request, timeoutMs)) this.#invocations.set(invocation, done)
    else done(this.#closedError(), undefined)
  }

  invokeOneway(request: Request): boolean {
    return this.#invoke(0, request, 0)
  }

  drain(): void {
    this.#isDraining = true
    this.#channel.send(FromMain.drain, [this.#socket.id])
  }

  close(): void {
    this.#socket.destroy()
  }

  /** The thread enforces the timeouts. */
  sweep(): number {
    return Infinity
  }

  receive(args: CallArgs, frame: Buffer, block: Block | undefined): void {
    const [, , code, , , , , , term, deadlineMs, hasWaited, signedWith, common, header] = args
    const { schemaOf, commonFields } = this.#decoding
    const decode = header === undefined ? undefined : schemaOf(code)?.decode
    const decoded = { decode, header, names: commonFields, values: common, all: () => decodeCommand(frame).fields }
    const secret = signedWith < 0 ? undefined : this.#secrets[signedWith]?.secret
    // The thread cannot know of a pause that came after its stamp, or that only this thread has had.
    const stampedMs = deadlineMs - (this.#inbound.arrivals?.timeoutMs ?? 0)
    const arrival = {
      term,
      deadlineMs,
      hasWaited: hasWaited || this.#clock.monotonicMs() - stampedMs > PROCESS_PAUSE_MS,
    }
    const call = new HandedCall(this, args, { frame, block, arrival }, Fields.ofDecoded(frame, decoded), secret)
    const isAdmitted = this.#requests.add(frame.length)
    this.#intake.run(() => {
      this.#started(frame)
      if (isAdmitted) this.#router.dispatch(call)
      else this.#router.reject(call, OVERLOADED)
      if (call.oneway && !call.isHeld) call.end(DONE)
    })
  }

  reply({ number, frame, oneway }: HandedCall, reply: Reply): void {
    if (this.closed) return
    this.#requests.remove(frame.length)
    const { code, header, remark, overload, body, loan } = oneway ? DONE : reply
    const parts = partsOf(body)
    for (const part of parts) this.#replyBytes += part.length
    this.#channel.send(FromMain.reply, [this.#socket.id, number, code, header, remark, overload], parts, loan)
  }

  settle(invocation: number, response: RemotingCommand): void {
    this.#take(invocation)?.(undefined, response)
  }

  fail(invocation: number, isTimeout: boolean): void {
    this.#take(invocation)?.(isTimeout ? requestTimeoutError(this.remoteAddress) : this.#closedError(), undefined)
  }

  written(bytes: number): void {
    this.#writtenBytes = bytes
  }

  #started(frame: Buffer): void {
    this.#startedCredit += creditOf(frame)
    if (this.#startedCredit < CREDIT_STEP_BYTES) return
    this.#channel.send(FromMain.started, [this.#socket.id, this.#startedCredit])
    this.#startedCredit = 0
  }

  #take(invocation: number): OnResponse | undefined {
    const done = this.#invocations.get(invocation)
    this.#invocations.delete(invocation)
    return done
  }

  #invoke(invocation: number, { body, loan, ...request }: Request, timeoutMs: number): boolean {
    if (this.closed || this.#isDraining) return false
    const args: [number, number, string, number] = [this.#socket.id, invocation, JSON.stringify(request), timeoutMs]
    this.#channel.send(FromMain.invoke, args, partsOf(body), loan)
    return true
  }

  #closedError(): Error {
    return remotingErrors.create('REMOTING_CONNECTION_CLOSED', `${this.remoteAddress}: connection closed`)
  }

  #finish(): void {
    this.closed = true
    // The requests that wait for their turn stay in memory, so a client that reconnects gets no room for more.
    this.#intake.run(() => this.#requests.clear())
    this.#intake.close()
    for (const invocation of this.#invocations.keys()) this.fail(invocation, false)
    for (const listener of this.#closeListeners) listener()
    this.#closeListeners.clear()
  }
}

class HandedCall implements Call {
  readonly connection: HandedConnection
  readonly number: number
  readonly code: number
  readonly version: number
  readonly language: number
  readonly oneway: boolean
  readonly frame: Buffer
  readonly fields: Fields
  readonly body: Buffer
  readonly bodyCrc: number | undefined
  readonly arrival: Arrival
  readonly signedWith: string | undefined
  isHeld = false
  #hasResponded = false
  #hasEnded = false
  #block: Block | undefined

  constructor(
    connection: HandedConnection,
    [, number, code, version, language, isOneway, bodyStart, bodyCrc]: CallArgs,
    { frame, block, arrival }: Pick<HandedCall, 'frame' | 'arrival'> & { readonly block: Block | undefined },
    fields: Fields,
    signedWith: string | undefined,
  ) {
    this.connection = connection
    this.number = number
    this.code = code
    this.version = version
    this.language = language
    this.oneway = isOneway
    this.frame = frame
    this.fields = fields
    this.body = frame.subarray(bodyStart)
    this.bodyCrc = bodyCrc
    this.arrival = arrival
    this.signedWith = signedWith
    this.#block = block
  }

  hold(): void {
    this.isHeld = true
  }

  respond(reply: Reply): void {
    assert(!this.#hasResponded, 'respond was called twice')
    this.#hasResponded = true
    this.end(reply)
  }

  /** The handler of a one-way request need not respond, or may do so after the request has ended. */
  end(reply: Reply): void {
    if (this.#hasEnded) return
    this.#hasEnded = true
    this.connection.reply(this, reply)
  }

  release(): void {
    this.#block?.release()
    this.#block = undefined
  }
}
