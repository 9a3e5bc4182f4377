/** A remoting server: listeners, connection limits and graceful shutdown. */
import { BufferPool } from '../lib/buffer-pool.ts'
import { withKeepAlive, type Clock, sleep } from '../lib/clock.ts'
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
  /** 0 selects a free port; see `RemotingServer.port`. */
  readonly port: number
  /** An optional second port, such as RocketMQ's VIP channel. Failure to bind it is only logged. */
  readonly sidePort?: number | undefined
  readonly router: Router
  readonly clock: Clock
  readonly log: Log
  /** Defaults to real TCP sockets. */
  readonly sockets?: Sockets
  readonly limits?: Partial<ConnectionLimits>
  /** Maximum number of connections. A single address gets fewer: see `ConnectionLimiter`. */
  readonly connectionsMax?: number
  /** Total size of in-flight requests across connections. Above it, requests receive SYSTEM_BUSY. */
  readonly requestBytesInFlightMax?: number
  /** Bytes of incomplete frames, unread input and unsent responses over all connections: see `BufferBudget`. */
  readonly bufferBytesMax?: number
  /** A separate budget for connections until `Origin.authenticated` is called. Undefined: the server does not authenticate. */
  readonly unauthenticatedBufferBytesMax?: number | undefined
  readonly onConnection?: (connection: Connection) => void
}

export const CONNECTIONS_MAX = 10_000
/**
 * Applies to servers that authenticate. Node handles simultaneous closes before it runs any timer, so this also bounds
 * how long anonymous peers can delay Raft heartbeats by disconnecting at once.
 */
export const UNAUTHENTICATED_CONNECTIONS_MAX = 2_048
const BUFFER_BYTES_MAX = 100_663_296
/** Free request buffers kept for reuse: about what one client has in flight. */
const SPARE_BYTES = 8_388_608
/** How long requests are still accepted during shutdown. A rejected client fails over within this time. */
const SHUTDOWN_ACCEPT_MS = 100

export class RemotingServer {
  readonly #deps: ServerDeps
  readonly #limits: ConnectionLimits
  readonly #shared: SharedLoad
  readonly #pools: NonNullable<ConnectionDeps['pools']>
  readonly #connections = new Set<Connection>()
  readonly #limiter = new ConnectionLimiter()
  /** The connections that may be evicted. */
  readonly #unauthenticated = new ConnectionLimiter<Connection>()
  readonly #sweeper: Sweeper
  #listener: Listener | undefined
  #sideListener: Listener | undefined
  /** Rate-limited, because rejected clients reconnect immediately. */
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
      log.warn({ host, port: sidePort, error: errorMessage(error) }, 'cannot listen on the secondary client port')
    }
  }

  async #open(port: number): Promise<Listener> {
    const { host, log, sockets = nodeSockets } = this.#deps
    const listener = await sockets.listen({
      host,
      port,
      accept: (socket) => this.#accept(socket),
      admits: (socket, pending) => this.#admits(socket, pending),
      failed: (error) => log.error({ port, error: errorMessage(error) }, 'the listener failed'),
    })
    // The server was closed while binding.
    if (this.#closing) await listener.close()
    return listener
  }

  /** The bound port. */
  get port(): number {
    return this.#listener?.port ?? 0
  }

  get connections(): ReadonlySet<Connection> {
    return this.#connections
  }

  /**
   * Whether connection buffers use so much memory that further responses should be small. Disks read old messages
   * faster than the network sends them, so thousands of consumers could exhaust memory.
   */
  get isBackedUp(): boolean {
    return this.#pools.regular.budget.isTight
  }

  /**
   * Stops listening, waits up to `graceMs` for in-flight requests, then closes the remaining connections. Resolves when
   * all are closed. New requests still receive a response briefly, because a client without one cannot know whether its
   * request was processed.
   */
  async close(graceMs = 0): Promise<void> {
    if (this.#closing) return
    this.#closing = true
    // After the last connection closes, nothing else keeps the process alive.
    await withKeepAlive(this.#deps.clock, () => this.#close(graceMs))
  }

  async #close(graceMs: number): Promise<void> {
    const { clock } = this.#deps
    const stopped = Promise.all([this.#listener?.close(), this.#sideListener?.close()])
    const connections = [...this.#connections]
    const grace = clock.after(graceMs, () => this.#closeAll())
    if (graceMs === 0) this.#closeAll()
    else if (connections.length > 0) await sleep(clock, Math.min(graceMs, SHUTDOWN_ACCEPT_MS))
    for (const connection of connections) connection.drain()
    await Promise.all(
      connections.map((connection) => new Promise<void>((resolve) => connection.onClose(() => resolve()))),
    )
    await stopped
    grace.cancel()
    this.#sweeper.close()
  }

  /** Connections in a TLS handshake count towards the limit. */
  #admits(socket: StreamSocket, pending?: ConnectionLimiter<StreamSocket>): boolean {
    const peer = plainHost(socket.remoteAddress)
    if (!this.#closing && this.#makeRoom(peer, pending)) return true
    const [connections, ofPeer] = [this.#limiter.size, this.#limiter.countFrom(peer)]
    if (!this.#closing) this.#warnings.warn({ peer, ofPeer, connections }, 'connection rejected: too many connections')
    socket.on('error', () => undefined)
    socket.destroy()
    return false
  }

  /** Whether a connection from `peer` fits, if necessary after evicting one that has not authenticated. */
  #makeRoom(peer: string, pending: ConnectionLimiter<StreamSocket> | undefined): boolean {
    if (!this.#limiter.hasCapacity(peer, this.#deps.connectionsMax ?? CONNECTIONS_MAX, pending)) {
      // Only an address with more connections gives one up, so that evicted clients do not evict others in turn.
      return this.#evict(this.#limiter.countFrom(peer) + (pending?.countFrom(peer) ?? 0) + 1, pending)
    }
    const unauthenticated = this.#unauthenticated.size + (pending?.size ?? 0)
    if (this.#pools.unauthenticated === undefined || unauthenticated < UNAUTHENTICATED_CONNECTIONS_MAX) return true
    return this.#evict(0, pending)
  }

  /** Closes the oldest unauthenticated connection of the busiest address, if that has more than `countMin` of them. */
  #evict(countMin: number, pending: ConnectionLimiter<StreamSocket> | undefined): boolean {
    const established = this.#unauthenticated.busiest()
    const handshaking = pending?.busiest()
    if (Math.max(established.count, handshaking?.count ?? 0) <= countMin) return false
    const message = 'connection closed: too many unauthenticated connections'
    if (handshaking?.oldest !== undefined && handshaking.count >= established.count) {
      this.#warnings.warn({ peer: plainHost(handshaking.oldest.remoteAddress), ofPeer: handshaking.count }, message)
      pending?.delete(handshaking.oldest)
      handshaking.oldest.destroy()
    } else {
      this.#warnings.warn({ peer: established.oldest?.remoteHost, ofPeer: established.count }, message)
      established.oldest?.close('evicted')
    }
    return true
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
      onAuthenticated: () => this.#unauthenticated.delete(connection),
    })
    this.#connections.add(connection)
    this.#limiter.add(connection, connection.remoteHost)
    this.#unauthenticated.add(connection, connection.remoteHost)
    this.#sweeper.opened()
    const { scheduler } = this.#pools.unauthenticated ?? this.#pools.regular
    scheduler.accepted()
    connection.onClose(() => {
      this.#connections.delete(connection)
      this.#limiter.delete(connection)
      this.#unauthenticated.delete(connection)
    })
    onConnection?.(connection)
  }

  #closeAll(): void {
    for (const connection of this.#connections) connection.close('the server is shutting down')
  }
}

/** File descriptors reserved for segments, databases, peers and name server connections. */
const RESERVED_FILES = 1_000

/**
 * The connection limit for a process with `openFilesMax` file descriptors. Without a reserve, clients could exhaust
 * them and prevent the log from creating segments.
 */
export function maxConnectionsFor(openFilesMax = Infinity): number {
  return Math.min(CONNECTIONS_MAX, descriptorShare(openFilesMax))
}

/** How many of `available` file descriptors connections may use. */
export function descriptorShare(available: number): number {
  return Math.max(available - RESERVED_FILES, Math.floor(available / 2))
}
