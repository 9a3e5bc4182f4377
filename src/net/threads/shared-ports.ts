/**
 * The ports of gateways that run whole on the I/O threads. A thread opens them with its own `Listeners`. The main
 * thread binds each once, and admits a stand-in for every connection, so that connection limits, quotas and shedding
 * apply to all threads and protocols together.
 *
 * A protocol must refuse a user at once, so each thread has a copy of the counts. If several threads admit the last
 * connection of a quota at the same moment, the main thread closes those that it hears of later.
 */
import { present } from '../../lib/assert.ts'
import type { Clock } from '../../lib/clock.ts'
import type { Log } from '../../lib/log.ts'
import { RateLimitedLogger } from '../../lib/rate-limited-logger.ts'
import type { Inbound } from '../inbound.ts'
import type { Listeners, Port, PortDeps, StandIns } from '../listeners.ts'
import type { HostPort, Sockets } from '../sockets.ts'
import { ConnectionLimits, UserConnections } from '../user-connections.ts'
import { notice } from './channel.ts'
import { HandedSocket, type IoThread } from './io-thread.ts'
import type { IoThreads } from './io-threads.ts'
import type { MainThread } from './main-thread.ts'

interface Opening
  extends HostPort,
    Pick<PortDeps, 'protocol' | 'connectionsMax' | 'authenticateWithinMs' | 'isSheddable'> {
  readonly option: string | undefined
}

const Notices = {
  listen: notice<[opening: Opening]>('ports.listen'),
  bound: notice<[protocol: string, port: number]>('ports.bound'),
  rejected: notice<[protocol: string]>('ports.rejected'),
  authenticated: notice<[connection: number, username: string, name: string | undefined]>('ports.authenticated'),
  counted: notice<[username: string, name: string, by: number]>('ports.counted'),
  /** In both directions. */
  limit: notice<[username: string, limit: number]>('ports.limit'),
} as const

const nameOf = (protocol = ''): string => `shared ${protocol}`

export interface SharedPortsDeps {
  readonly pool: IoThreads
  readonly listeners: Listeners
  readonly clock: Clock
  readonly log: Log
}

/** The main thread's side. */
export class SharedPorts {
  readonly #deps: SharedPortsDeps
  /** By protocol. */
  readonly #openings = new Map<string, Opening>()
  readonly #ports = new Map<string, Port>()
  readonly #inbounds = new WeakMap<IoThread, Map<number, Inbound>>()
  readonly #limits = new ConnectionLimits()
  readonly #warnings: RateLimitedLogger

  constructor(deps: SharedPortsDeps) {
    const { pool, listeners } = deps
    this.#deps = deps
    this.#warnings = new RateLimitedLogger(deps)
    listeners.users.onChange = (...change) => pool.broadcast(Notices.counted, change)
    pool.onThread((thread) => {
      const { channel } = thread
      const inbounds = this.#inbounds.getOrInsert(thread, new Map())
      for (const count of listeners.users) channel.send(Notices.counted, count)
      for (const limit of this.#limits) channel.send(Notices.limit, limit)
      for (const [protocol, { port }] of this.#ports) channel.send(Notices.bound, [protocol, port])
      channel.on(Notices.listen, ([opening]) => this.#openings.set(opening.protocol, opening))
      channel.on(Notices.limit, ([username, limit]) => this.setLimit(username, limit))
      channel.on(Notices.authenticated, ([id, username, name]) => this.#authenticated(inbounds.get(id), username, name))
    })
  }

  /** The users whose quota the threads know. */
  get limitedUsers(): Iterable<string> {
    return this.#limits.keys()
  }

  limitOf(username: string): number {
    return this.#limits.of(username)
  }

  setLimit(username: string, limit: number): void {
    if (this.#limits.change(username, limit)) this.#deps.pool.broadcast(Notices.limit, [username, limit])
  }

  /** 0 before `listen`. */
  portOf(protocol: string): number {
    return this.#ports.get(protocol)?.port ?? 0
  }

  /** Call it once the threads have started. Rejects with `REMOTING_LISTEN_FAILED`. */
  async listen(): Promise<void> {
    const { pool, listeners } = this.#deps
    for (const opening of this.#openings.values()) {
      const { protocol } = opening
      const port = listeners.port({
        ...opening,
        sockets: pool.sockets(nameOf(protocol)),
        // The thread enforces the deadline, because only it knows whether the client waits for the server.
        authenticateWithinMs: opening.authenticateWithinMs === undefined ? undefined : Infinity,
        bufferBytesMax: 0,
        accept: (inbound) => this.#accept(inbound),
        onRejected: () => pool.threads[0]?.channel.send(Notices.rejected, [protocol]),
      })
      this.#ports.set(protocol, port)
      await port.listen(opening, opening.option)
      pool.broadcast(Notices.bound, [protocol, port.port])
    }
  }

  stopListening(): void {
    for (const port of this.#ports.values()) void port.stopListening()
  }

  async close(): Promise<void> {
    await Promise.all(this.#ports.values().map((port) => port.close()))
  }

  #accept(inbound: Inbound): void {
    const { socket } = inbound
    const handed = present(socket instanceof HandedSocket ? socket : undefined, 'the stand-in of a connection')
    const inbounds = this.#inbounds.get(handed.thread)?.set(handed.id, inbound)
    handed.once('lost', () => inbounds?.delete(handed.id))
  }

  #authenticated(inbound: Inbound | undefined, username: string, name: string | undefined): void {
    if (inbound === undefined) return
    inbound.name = name
    const reason = inbound.authenticated(username)
    if (reason === undefined) return
    this.#warnings.warn({ peer: inbound.remoteHost, reason }, 'connection closed: its user has too many')
    inbound.socket.destroy()
  }
}

/** An I/O thread's side. */
export class ThreadPorts implements StandIns {
  readonly users = new UserConnections()
  /** For the ports, under TLS. Listening binds nothing. */
  readonly sockets: Sockets
  readonly limits = new ConnectionLimits()
  readonly #main: MainThread
  readonly #ids = new WeakMap<Inbound, number>()
  /** By protocol. */
  readonly #ports = new Map<string, PortDeps>()
  readonly #bound = new Map<string | undefined, number>()

  constructor(main: MainThread) {
    const { channel } = main
    const bound = this.#bound
    this.#main = main
    this.sockets = {
      connect: (endpoint, connected) => main.sockets('').connect(endpoint, connected),
      async listen(deps) {
        const listener = await main.sockets(nameOf(deps.protocol)).listen(deps)
        return {
          get port() {
            return bound.get(deps.protocol) ?? deps.port
          },
          close: () => listener.close(),
        }
      },
    }
    channel.on(Notices.bound, ([protocol, port]) => bound.set(protocol, port))
    channel.on(Notices.rejected, ([protocol]) => this.#ports.get(protocol)?.onRejected?.())
    channel.on(Notices.counted, (change) => this.users.change(...change))
    channel.on(Notices.limit, ([username, limit]) => this.limits.change(username, limit))
  }

  /** For a server whose threads learn the quotas from the brokers. */
  reportLimit(username: string): void {
    this.#main.channel.send(Notices.limit, [username, this.limits.of(username)])
  }

  listening(deps: PortDeps, { host, port }: HostPort, option: string | undefined): void {
    const { protocol, connectionsMax, authenticateWithinMs, isSheddable } = deps
    this.#ports.set(protocol, deps)
    const opening = { host, port, option, protocol, connectionsMax, authenticateWithinMs, isSheddable }
    this.#main.channel.send(Notices.listen, [opening])
  }

  opened(inbound: Inbound, protocol: string): void {
    const { socket } = inbound
    const id = this.#main.opened(socket, () => socket.destroy(), nameOf(protocol))
    this.#ids.set(inbound, id)
    // With a name, the connection counts once here, although the main thread reports it too.
    inbound.name = `${this.#main.id} ${id}`
    socket.once('close', () => this.#main.closed(id))
  }

  authenticated(inbound: Inbound, username: string): void {
    const id = present(this.#ids.get(inbound), 'the id of a connection')
    this.#main.channel.send(Notices.authenticated, [id, username, inbound.name])
  }
}
