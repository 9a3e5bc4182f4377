/** Listens, and keeps the set of connections. */
import { BufferPool } from '../lib/buffer-pool.ts'
import { awake, type Clock, sleep } from '../lib/clock.ts'
import { errorMessage } from '../lib/errors.ts'
import type { Log } from '../lib/log.ts'
import { RateLimitedLogger } from '../lib/rate-limited-logger.ts'
import { BufferBudget } from './buffer-budget.ts'
import { Connection, type ConnectionDeps } from './connection.ts'
import { ConnectionLimiter } from '../net/connection-limiter.ts'
import { remotingErrors } from '../net/errors.ts'
import { type ConnectionLimits, defaultConnectionLimits } from './limits.ts'
import { ReadScheduler } from './read-scheduler.ts'
import { SharedLoad } from './requests-in-flight.ts'
import type { Router } from './route.ts'
import { type Listener, nodeSockets, plainHost, type Sockets, type StreamSocket } from '../net/sockets.ts'
import { Sweeper } from './sweeper.ts'

export interface ServerDeps {
  readonly host: string
  /** 0: the operating system chooses; see `RemotingServer.port`. */
  readonly port: number
  /** Listened on, too, where it can be had. */
  readonly sidePort?: number | undefined
  readonly router: Router
  readonly clock: Clock
  readonly log: Log
  /** The machine's network where none is handed in. */
  readonly sockets?: Sockets
  readonly limits?: Partial<ConnectionLimits>
  /** More peers than this are turned away, and of one address sooner: see `Crowd`. */
  readonly connectionsMax?: number
  /** Bytes of unanswered requests over all connections; above, requests are answered SYSTEM_BUSY. */
  readonly requestBytesInFlightMax?: number
  /** Bytes of incomplete frames, unread input and unsent responses over all connections: see `BufferBudget`. */
  readonly bufferBytesMax?: number
  /** A separate budget for connections until `Origin.authenticated` is called. Undefined: the server does not authenticate. */
  readonly unauthenticatedBufferBytesMax?: number | undefined
  readonly onConnection?: (connection: Connection) => void
}

export const CONNECTIONS_MAX = 10_000
const BUFFER_BYTES_MAX = 100_663_296
/** Memory of requests that is kept for the next ones: what one client may have on its way. */
const SPARE_BYTES = 8_388_608
/** A client that was refused goes elsewhere within this. */
const ARRIVING_MS = 100

export class RemotingServer {
  readonly #deps: ServerDeps
  readonly #limits: ConnectionLimits
  readonly #shared: SharedLoad
  readonly #pools: NonNullable<ConnectionDeps['pools']>
  readonly #connections = new Set<Connection>()
  readonly #crowd = new ConnectionLimiter()
  readonly #sweeper: Sweeper
  #listener: Listener | undefined
  #sideListener: Listener | undefined
  /** Who is turned away comes again at once. */
  readonly #warnings: RateLimitedLogger
  #closing = false

  constructor(deps: ServerDeps) {
    this.#deps = deps
    this.#limits = { ...defaultConnectionLimits, ...deps.limits }
    this.#shared = new SharedLoad(deps, new BufferPool(SPARE_BYTES))
    const { clock, bufferBytesMax = BUFFER_BYTES_MAX, unauthenticatedBufferBytesMax: smallBytesMax } = deps
    this.#pools = {
      regular: { budget: new BufferBudget(bufferBytesMax, clock), scheduler: new ReadScheduler(clock, false) },
      unauthenticated:
        smallBytesMax === undefined
          ? undefined
          : { budget: new BufferBudget(smallBytesMax, clock), scheduler: new ReadScheduler(clock, true) },
    }
    this.#sweeper = new Sweeper(deps.clock, () => this.#connections)
    this.#warnings = new RateLimitedLogger(deps)
  }

  /** Resolves when the port is open. Rejects with REMOTING_LISTEN_FAILED. */
  async listen(): Promise<void> {
    const { host, port, sidePort, log } = this.#deps
    try {
      this.#listener = await this.#open(port)
    } catch (error) {
      const message = `cannot listen on ${host}:${port}: ${errorMessage(error)}`
      throw remotingErrors.create('REMOTING_LISTEN_FAILED', message, error)
    }
    if (sidePort === undefined) return
    try {
      this.#sideListener = await this.#open(sidePort)
    } catch (error) {
      log.warn({ host, port: sidePort, error: errorMessage(error) }, 'clients are not taken at the port beside')
    }
  }

  async #open(port: number): Promise<Listener> {
    const { host, log, sockets = nodeSockets } = this.#deps
    const listener = await sockets.listen({
      host,
      port,
      accept: (socket) => this.#accept(socket),
      admits: (socket, arriving) => this.#admits(socket, arriving),
      failed: (error) => log.error({ port, error: errorMessage(error) }, 'the listener failed'),
    })
    // Closed meanwhile: whoever closed did not know of it.
    if (this.#closing) await listener.close()
    return listener
  }

  /** The port listened on. */
  get port(): number {
    return this.#listener?.port ?? 0
  }

  get connections(): ReadonlySet<Connection> {
    return this.#connections
  }

  /**
   * Whether the answers that wait to leave take so much memory that further ones should be small. Disks read old messages
   * faster than the network takes them: thousands of readers would fill the memory.
   */
  get isBackedUp(): boolean {
    return this.#pools.regular.budget.isTight
  }

  /**
   * Stops listening, lets requests in flight be answered for up to `graceMs`, then cuts what is left. Resolves when
   * every connection is gone. For a moment the router still answers what arrives, if only by a refusal: whoever was not
   * answered could not know whether that was handled.
   */
  async close(graceMs = 0): Promise<void> {
    if (this.#closing) return
    this.#closing = true
    // Once nobody is connected any more, nothing else keeps a program that waits for this.
    await awake(this.#deps.clock, () => this.#close(graceMs))
  }

  async #close(graceMs: number): Promise<void> {
    const { clock } = this.#deps
    const stopped = Promise.all([this.#listener?.close(), this.#sideListener?.close()])
    const connections = [...this.#connections]
    const grace = clock.after(graceMs, () => this.#cutAll())
    if (graceMs === 0) this.#cutAll()
    else if (connections.length > 0) await sleep(clock, Math.min(graceMs, ARRIVING_MS))
    for (const connection of connections) connection.drain()
    await Promise.all(connections.map((connection) => new Promise<void>((gone) => connection.onClose(() => gone()))))
    await stopped
    grace.cancel()
    this.#sweeper.close()
  }

  /** Who is in a handshake counts as who is connected. */
  #admits(socket: StreamSocket, arriving?: ConnectionLimiter): boolean {
    const peer = plainHost(socket.remoteAddress)
    if (!this.#closing && this.#crowd.hasRoom(peer, this.#deps.connectionsMax ?? CONNECTIONS_MAX, arriving)) return true
    const [connections, ofPeer] = [this.#crowd.size, this.#crowd.from(peer)]
    if (!this.#closing) this.#warnings.warn({ peer, ofPeer, connections }, 'connection refused: too many')
    socket.on('error', () => undefined)
    socket.destroy()
    return false
  }

  #accept(socket: StreamSocket): void {
    const { router, clock, log, onConnection } = this.#deps
    if (!this.#admits(socket)) return
    const connection = new Connection({
      socket,
      router,
      limits: this.#limits,
      shared: this.#shared,
      pools: this.#pools,
      clock,
      log,
      onDeadline: this.#sweeper.onDeadline,
      warnings: this.#warnings,
    })
    this.#connections.add(connection)
    this.#crowd.add(connection, connection.remoteHost)
    this.#sweeper.opened()
    connection.onClose(() => {
      this.#connections.delete(connection)
      this.#crowd.delete(connection)
    })
    onConnection?.(connection)
  }

  #cutAll(): void {
    for (const connection of this.#connections) connection.close('the server stops')
  }
}
