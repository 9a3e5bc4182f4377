/** A remoting client with one shared connection per address, opened on demand. */
import { AsyncResource } from 'node:async_hooks'
import { Alarm } from '../lib/alarm.ts'
import type { Clock } from '../lib/clock.ts'
import { errorMessage } from '../lib/errors.ts'
import type { Log } from '../lib/log.ts'
import { RateLimitedLogger } from '../lib/rate-limited-logger.ts'
import { checksumOffers } from './checksum-offer.ts'
import type { RemotingCommand } from './command.ts'
import { Connection } from './connection.ts'
import { remotingErrors } from '../net/errors.ts'
import type { DamagedFrames } from '../net/frame-checksum.ts'
import { type OnResponse, requestTimeoutError } from './invocations.ts'
import { type ConnectionLimits, defaultConnectionLimits, SWEEP_MS } from './limits.ts'
import { SharedLoad } from './requests-in-flight.ts'
import { Router, type Request } from './route.ts'
import { requestSigner } from './signature.ts'
import { hostResolver } from '../net/host-resolver.ts'
import { type HostPort, isTlsSocket, nodeSockets, type Sockets, type StreamSocket } from '../net/sockets.ts'
import { Sweeper } from './sweeper.ts'
import type { Credentials } from '../net/signing-key.ts'

export interface ClientDeps {
  readonly clock: Clock
  readonly log: Log
  /** Handles server-initiated requests. Without it they receive REQUEST_CODE_NOT_SUPPORTED. */
  readonly router?: Router
  /** Defaults to real TCP sockets. */
  readonly sockets?: Sockets
  readonly limits?: Partial<ConnectionLimits>
  readonly connectTimeoutMs?: number
  /** Requests are signed if this is set. */
  readonly credentials?: Credentials | (() => Credentials) | undefined
  /**
   * Another way to reach the service at `address`, such as its load balancer. Used while `address` has never been
   * reached.
   */
  readonly fallbackOf?: (address: string) => string | undefined
  readonly onConnection?: (connection: Connection, address: string) => void
  /** If set, connections without TLS use checked frames with every server that has them (`checksum-offer.ts`). */
  readonly checksums?: {
    readonly serverAt: (address: string) => keyof typeof checksumOffers
    readonly damagedFrames: DamagedFrames
  }
}

interface Waiter {
  readonly done: OnConnected
  /** Monotonic deadline. */
  readonly deadlineMs: number
}

interface PendingConnect {
  waiting: Waiter[]
  /** Fires at the earliest deadline in `waiting`. */
  readonly overdue: Alarm
  readonly host: string
  /** The socket is open, and the server has yet to respond to the offer of checksums. */
  isReached: boolean
  abort(reason: string): void
}

type OnConnected = (error: Error | undefined, connection: Connection | undefined, deadlineMs?: number) => void

const CONNECT_TIMEOUT_MS = 3000
/** A firewall may drop packets silently, and the fallback must still connect within a request's timeout. */
const BEFORE_FALLBACK_MS = 500
/** Independent of the connect timeout, because the offer waits for the server's event loop and not only its kernel. */
const OFFER_TIMEOUT_MS = 5_000
const REACHED_MAX = 1_024
/** Longer than a long-polling request is held, so a live server has responded by then. */
const UNRESPONSIVE_MS = 20_000

/**
 * Clients never pause reading: their output is requests, which reading responses does not increase. Pausing could
 * deadlock with a server that has paused for the same reason.
 */
const clientLimits: ConnectionLimits = {
  ...defaultConnectionLimits,
  outgoingBytesSoftMax: defaultConnectionLimits.outgoingBytesHardMax,
}

export class RemotingClient {
  readonly #deps: ClientDeps
  readonly #router: Router
  readonly #limits: ConnectionLimits
  readonly #shared = new SharedLoad({})
  readonly #open = new Map<string, Connection>()
  readonly #pendingConnects = new Map<string, PendingConnect>()
  readonly #reached = new Set<string>()
  readonly #sweeper: Sweeper
  readonly #warnings: RateLimitedLogger
  /**
   * Sockets are created in this async scope. Otherwise they would retain the first caller's AsyncLocalStorage context.
   */
  readonly #asyncScope = new AsyncResource('RaftmqClient')
  readonly #sign: ((request: Request) => Request) | undefined
  #closed = false

  constructor(deps: ClientDeps) {
    this.#deps = deps
    this.#router = deps.router ?? new Router({ routes: [], log: deps.log })
    this.#limits = { ...clientLimits, ...deps.limits }
    this.#sweeper = new Sweeper(deps.clock, () => this.#open.values())
    this.#warnings = new RateLimitedLogger(deps)
    this.#sign = deps.credentials === undefined ? undefined : requestSigner(deps.credentials)
  }

  /** The open connection to `address` (`host:port`), if there is one. */
  existing(address: string): Connection | undefined {
    const connection = this.#open.get(address)
    // A closing connection fails its requests before it is removed; their retries must use a new one.
    return connection?.closed === true ? undefined : connection
  }

  /**
   * Returns the connection to `address`, opening it if necessary. Rejects with REMOTING_CONNECT_FAILED or
   * REMOTING_CLIENT_CLOSED.
   */
  connect(address: string): Promise<Connection> {
    return new Promise((resolve, reject) => {
      this.#connected(address, (error, connection) => {
        if (connection === undefined) reject(error ?? this.#closedError())
        else resolve(connection)
      })
    })
  }

  /** Like `Connection.invoke`. `timeoutMs` includes the time to connect, but not to look up the host name. */
  invoke(address: string, request: Request, timeoutMs: number): Promise<RemotingCommand> {
    return new Promise((resolve, reject) => {
      this.invokeCallback(address, request, timeoutMs, (error, response) => {
        if (response === undefined) reject(error ?? this.#closedError())
        else resolve(response)
      })
    })
  }

  invokeCallback(address: string, original: Request, timeoutMs: number, done: OnResponse): void {
    const request = this.#sign === undefined ? original : this.#sign(original)
    const open = this.existing(address)
    if (open !== undefined) return open.invokeCallback(request, timeoutMs, done)
    const { clock } = this.#deps
    const connected: OnConnected = (error, connection, deadlineMs = Number.POSITIVE_INFINITY) => {
      if (connection === undefined) return done(error, undefined)
      const remainingMs = Math.min(timeoutMs, deadlineMs - clock.monotonicMs())
      if (remainingMs <= 0) return done(connectTimeoutError(address), undefined)
      connection.invokeCallback(request, remainingMs, done)
    }
    this.#connected(address, connected, timeoutMs)
  }

  /** Connects if necessary and sends a one-way request. Rejects if it cannot be sent. */
  async invokeOneway(address: string, request: Request): Promise<void> {
    const connection = this.existing(address) ?? (await this.connect(address))
    if (!connection.invokeOneway(this.#sign === undefined ? request : this.#sign(request))) {
      throw remotingErrors.create('REMOTING_TOO_MANY_REQUESTS', `too many requests are pending for ${address}`)
    }
  }

  /** Closes the connection to `address` or aborts the connection attempt. The next request reconnects. */
  disconnect(address: string, reason: string): void {
    this.#pendingConnects.get(address)?.abort(reason)
    this.#open.get(address)?.close(reason)
  }

  /** Whether a connection to `address` exists and has received nothing for `silentMs`. */
  isUnresponsive(address: string, silentMs = UNRESPONSIVE_MS): boolean {
    const connection = this.#open.get(address)
    return connection !== undefined && this.#deps.clock.monotonicMs() - connection.lastReadMs >= silentMs
  }

  /**
   * Closes the connection if it has received nothing for `silentMs`. Call after a timeout: if the host is down or a
   * firewall dropped the connection, TCP would keep retransmitting for about 15 minutes.
   */
  closeIfUnresponsive(address: string, silentMs?: number): void {
    if (this.isUnresponsive(address, silentMs)) this.#open.get(address)?.close('the peer is unresponsive')
  }

  /** Closes all connections. Pending requests fail with REMOTING_CONNECTION_CLOSED or REMOTING_CLIENT_CLOSED. */
  close(): void {
    if (this.#closed) return
    this.#closed = true
    this.#sweeper.close()
    for (const pendingConnect of this.#pendingConnects.values()) pendingConnect.abort('the client is closing')
    for (const connection of this.#open.values()) connection.close('the client is closing')
  }

  #connected(address: string, done: OnConnected, timeoutMs = Number.POSITIVE_INFINITY): void {
    if (this.#closed) return done(this.#closedError(), undefined)
    const open = this.existing(address)
    if (open !== undefined) return done(undefined, open)
    const pendingConnect = this.#pendingConnects.get(address) ?? this.#dial(address)
    if (pendingConnect === undefined) return done(failed(address, 'expected host:port'), undefined)
    if (pendingConnect.waiting.length >= this.#limits.invocationsMax) {
      const message = `too many requests are waiting for the connection to ${address}`
      return done(remotingErrors.create('REMOTING_TOO_MANY_REQUESTS', message), undefined)
    }
    const waiter = { done, deadlineMs: Number.POSITIVE_INFINITY }
    pendingConnect.waiting.push(waiter)
    // Otherwise a short-lived client, such as a command, would never get a request through while DNS is slow.
    hostResolver.afterLookup(pendingConnect.host, () => {
      waiter.deadlineMs = this.#deps.clock.monotonicMs() + timeoutMs
      if (this.#pendingConnects.get(address) === pendingConnect) pendingConnect.overdue.fireBy(waiter.deadlineMs)
    })
  }

  /** Returns undefined if `address` is invalid. */
  #dial(address: string): PendingConnect | undefined {
    const endpoint = parseAddress(address)
    if (endpoint === undefined) return undefined
    const { clock, connectTimeoutMs: timeoutMs = CONNECT_TIMEOUT_MS } = this.#deps
    const finish = (outcome: StreamSocket | Error): void => {
      if ('write' in outcome) {
        pendingConnect.isReached = true
        abort = this.#handshake(outcome, address)
        return
      }
      this.#finishConnect(
        address,
        this.#closed ? this.#closedError() : failed(address, errorMessage(outcome)),
        undefined,
      )
    }
    const fallback = this.#reached.has(address) ? undefined : parseAddress(this.#deps.fallbackOf?.(address) ?? '')
    let isAborted = false
    let abort = this.#openSocket(endpoint, fallback === undefined ? timeoutMs : BEFORE_FALLBACK_MS, (outcome) => {
      if ('write' in outcome) {
        if (this.#reached.size >= REACHED_MAX) this.#reached.clear()
        this.#reached.add(address)
      } else if (fallback !== undefined && !isAborted) {
        abort = this.#openSocket(fallback, timeoutMs, finish)
        return
      }
      finish(outcome)
    })
    const pendingConnect: PendingConnect = {
      host: endpoint.host,
      isReached: false,
      waiting: [],
      overdue: new Alarm(clock, () => this.#expireWaiters(address)),
      abort(reason) {
        isAborted = true
        abort(new Error(reason))
      },
    }
    this.#pendingConnects.set(address, pendingConnect)
    return pendingConnect
  }

  /** Calls `done` once. Returns a function that aborts the attempt. */
  #openSocket(
    endpoint: HostPort,
    timeoutMs: number,
    done: (outcome: StreamSocket | Error) => void,
  ): (error: Error) => void {
    const { sockets = nodeSockets, clock } = this.#deps
    const socket = this.#asyncScope.runInAsyncScope(() => sockets.connect(endpoint, () => end(undefined)))
    let isSettled = false
    const end = (error: Error | undefined): void => {
      if (isSettled) return
      isSettled = true
      timeout.cancel()
      socket.off('error', end)
      if (error === undefined) return done(socket)
      socket.on('error', () => undefined)
      socket.destroy()
      done(error)
    }
    const timeout = hostResolver.connectTimeout(endpoint.host, () =>
      clock.after(timeoutMs, () => end(new Error(`timed out after ${timeoutMs} ms`))),
    )
    socket.once('error', end)
    return end
  }

  /**
   * Finishes the connection attempt once requests can be sent, and returns a function that aborts it. Its errors are
   * those of a request, because callers take REMOTING_CONNECT_FAILED to mean that no server is running.
   */
  #handshake(socket: StreamSocket, address: string): (error: Error) => void {
    const { checksums, clock } = this.#deps
    const connection = this.#connectionOf(socket, address)
    if (checksums === undefined || isTlsSocket(socket)) this.#finishConnect(address, undefined, connection)
    else {
      const offer = checksumOffers[checksums.serverAt(address)]
      let overdue: Error | undefined
      const timeout = clock.after(OFFER_TIMEOUT_MS, () => {
        overdue = requestTimeoutError(address)
        connection.close('the peer is unresponsive')
      })
      connection.offerChecksums(this.#sign?.(offer) ?? offer, (error) => {
        timeout.cancel()
        this.#finishConnect(address, overdue ?? error, error === undefined ? connection : undefined)
      })
    }
    return (error) => connection.close(error.message)
  }

  /** Fails the waiters whose deadline has passed. */
  #expireWaiters(address: string): void {
    const pendingConnect = this.#pendingConnects.get(address)
    if (pendingConnect === undefined) return
    const nowMs = this.#deps.clock.monotonicMs()
    const { waiting } = pendingConnect
    pendingConnect.waiting = waiting.filter(({ deadlineMs }) => deadlineMs > nowMs)
    for (const { deadlineMs } of pendingConnect.waiting) {
      pendingConnect.overdue.fireBy(Math.max(deadlineMs, nowMs + SWEEP_MS))
    }
    const timeoutError = pendingConnect.isReached ? requestTimeoutError : connectTimeoutError
    for (const { done, deadlineMs } of waiting) if (deadlineMs <= nowMs) done(timeoutError(address), undefined)
  }

  #connectionOf(socket: StreamSocket, peer: string): Connection {
    const { clock, log } = this.#deps
    return new Connection({
      socket,
      peer,
      router: this.#router,
      limits: this.#limits,
      shared: this.#shared,
      clock,
      log,
      onDeadline: this.#sweeper.onDeadline,
      warnings: this.#warnings,
      damagedFrames: this.#deps.checksums?.damagedFrames,
    })
  }

  #finishConnect(address: string, error: Error | undefined, connection: Connection | undefined): void {
    const pendingConnect = this.#pendingConnects.get(address)
    this.#pendingConnects.delete(address)
    pendingConnect?.overdue.cancel()
    if (connection !== undefined) {
      this.#open.set(address, connection)
      connection.onClose(() => this.#open.delete(address))
      this.#sweeper.opened()
      this.#deps.onConnection?.(connection, address)
    }
    for (const { done, deadlineMs } of pendingConnect?.waiting ?? []) done(error, connection, deadlineMs)
  }

  #closedError(): Error {
    return remotingErrors.create('REMOTING_CLIENT_CLOSED', 'the remoting client is closed')
  }
}

function failed(address: string, reason: string): Error {
  return remotingErrors.create('REMOTING_CONNECT_FAILED', `cannot connect to ${address}: ${reason}`)
}

function connectTimeoutError(address: string): Error {
  const message = `the request timed out while connecting to ${address}`
  return remotingErrors.create('REMOTING_CONNECT_FAILED', message)
}

/** Parses `host:port`. Brackets around an IPv6 host are optional. */
function parseAddress(address: string): HostPort | undefined {
  const colon = address.lastIndexOf(':')
  const port = Number(address.slice(colon + 1))
  const host = address.slice(0, colon).replace(/^\[(.*)\]$/, '$1')
  if (colon <= 0 || host === '' || !Number.isInteger(port) || port < 1 || port > 65_535) return undefined
  return { host, port }
}
