/**
 * Answers Prometheus: `GET /metrics` (RocketMQ's PrometheusHttpServer answers there, too); and whoever restarts nodes one after
 * the other: `GET /ready`. Whether that is by TLS is decided by the sockets that it is given.
 */
import type { IncomingMessage, Server } from 'node:http'
import { getBuiltinModule } from 'node:process'
import type { Clock, Timer } from '../../lib/clock.ts'
import { errorCode, errorMessage } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import { ConnectionLimiter } from '../../net/connection-limiter.ts'
import { type Listener, plainHost, type Sockets, type StreamSocket } from '../../net/sockets.ts'
import { CONTENT_TYPE } from './exposition.ts'

export interface MetricsServerDeps {
  readonly host: string
  /** Listened on where `host` is no address of this machine; undefined: nowhere else. */
  readonly otherwise?: string | undefined
  readonly port: number
  readonly sockets: Sockets
  readonly clock: Pick<Clock, 'after'>
  readonly log: Log
}

/** What a node that is open answers. */
export interface Told {
  /** For Prometheus. */
  readonly figures: () => Promise<string>
  /** Why the next node of the group should not be restarted yet; undefined: it may be. */
  readonly lack: () => Promise<string | undefined>
}

/** Prometheus asks over one; whoever else does is not to cost the broker its descriptors. */
const CONNECTIONS_MAX = 16
/** To ask, to read the answer, or to ask again. */
const TIMEOUT_MS = 10_000
/** What clients are told may be the address of a proxy, or a name that nobody resolves before the node is up. */
const ELSEWHERE: ReadonlySet<string | undefined> = new Set(['EADDRNOTAVAIL', 'ENOTFOUND', 'EAI_AGAIN'])

export class MetricsServer {
  readonly #deps: MetricsServerDeps
  /** It listens nowhere: connections are handed to it. */
  readonly #server: Server
  /** With the end of its patience, unless an answer is being put together. */
  readonly #connections = new Map<StreamSocket, Timer>()
  readonly #answering = new WeakSet<object>()
  readonly #crowd = new ConnectionLimiter()
  #listener: Listener | undefined
  #told: Told | undefined
  /** Being put together for everybody who asks meanwhile. */
  #underWay: Promise<string> | undefined
  #isClosed = false

  constructor(deps: MetricsServerDeps) {
    this.#deps = deps
    // Its own timeouts count from when it listens.
    // An import reads all that the module exports. For its WebSocket Node.js 26 then loads undici: 6 MB of every node.
    const { createServer } = getBuiltinModule('node:http')
    this.#server = createServer({ keepAliveTimeout: 0 }, (request, response) => {
      const { socket } = request
      // Scrapers do not pipeline. One chunk holds thousands of requests, each of which would be answered with all metrics.
      if (this.#answering.has(socket) || socket.destroyed) {
        socket.destroy()
        return
      }
      this.#answering.add(socket)
      response.once('finish', () => this.#answering.delete(socket))
      // No request has a body, and reading one would cost time for as long as it lasts.
      const { 'content-length': length = '0', 'transfer-encoding': encoding } = request.headers
      if (length !== '0' || encoding !== undefined) response.setHeader('connection', 'close')
      this.#connections.get(socket)?.cancel()
      void this.#answerTo(request).then(({ status, text }) => {
        response.writeHead(status, { 'content-type': CONTENT_TYPE })
        response.end(text)
        if (this.#connections.has(socket)) this.#expectMore(socket)
      })
    })
  }

  /** Resolves when it listens, or cannot: a broker does not stay away for that. */
  async listen(): Promise<void> {
    const { host, otherwise, port, log } = this.#deps
    try {
      this.#listener = await this.#open(host).catch((error: unknown) => {
        if (otherwise === undefined || !ELSEWHERE.has(errorCode(error))) throw error
        return this.#open(otherwise)
      })
      // Closed meanwhile: whoever closed did not know of it.
      if (this.#isClosed) await this.#listener.close()
    } catch (error) {
      log.error({ host, port, reason: errorMessage(error) }, 'there are no metrics: nobody can listen there')
    }
  }

  /** From now on there is something to tell. */
  serve(told: Told): void {
    this.#told = told
  }

  async close(): Promise<void> {
    this.#isClosed = true
    this.#told = undefined
    const closed = this.#listener?.close()
    for (const socket of this.#connections.keys()) socket.destroy()
    await closed
  }

  #open(host: string): Promise<Listener> {
    const { port, sockets, log } = this.#deps
    return sockets.listen({
      host,
      port,
      admits: (socket, arriving) => this.#admits(socket, arriving),
      accept: (socket) => {
        if (!this.#admits(socket)) return
        this.#crowd.add(socket, plainHost(socket.remoteAddress))
        this.#expectMore(socket)
        socket.once('close', () => {
          this.#connections.get(socket)?.cancel()
          this.#connections.delete(socket)
          this.#crowd.delete(socket)
        })
        this.#server.emit('connection', socket)
      },
      failed: (error) => log.error({ port, reason: errorMessage(error) }, 'nobody is told metrics any more'),
    })
  }

  #admits(socket: StreamSocket, arriving?: ConnectionLimiter): boolean {
    const peer = plainHost(socket.remoteAddress)
    if (!this.#isClosed && this.#crowd.hasRoom(peer, CONNECTIONS_MAX, arriving)) return true
    socket.on('error', () => undefined)
    socket.destroy()
    return false
  }

  #expectMore(socket: StreamSocket): void {
    this.#connections.set(
      socket,
      this.#deps.clock.after(TIMEOUT_MS, () => socket.destroy()),
    )
  }

  async #answerTo({ url = '', method }: IncomingMessage): Promise<{ readonly status: number; readonly text: string }> {
    const [path] = url.split('?')
    const asksReady = path === '/ready'
    if (path !== '/' && path !== '/metrics' && !asksReady) return { status: 404, text: 'see /metrics and /ready\n' }
    if (method !== 'GET' && method !== 'HEAD') return { status: 405, text: 'it is to be read\n' }
    const told = this.#told
    if (told === undefined) return { status: 503, text: 'the node is not open yet\n' }
    try {
      if (asksReady) {
        const lack = await told.lack()
        return lack === undefined ? { status: 200, text: 'ready\n' } : { status: 503, text: `${lack}\n` }
      }
      this.#underWay ??= told.figures().finally(() => (this.#underWay = undefined))
      return { status: 200, text: await this.#underWay }
    } catch (error) {
      this.#deps.log.warn({ reason: errorMessage(error) }, 'the metrics could not be put together')
      return { status: 500, text: 'see the log of the node\n' }
    }
  }
}
