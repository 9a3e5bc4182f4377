/**
 * Serves `GET /metrics` for Prometheus, like RocketMQ's PrometheusHttpServer, `GET /health` for liveness and
 * `GET /ready` for rolling restarts. The injected sockets determine whether TLS is used.
 */
import type { IncomingMessage, Server } from 'node:http'
import { getBuiltinModule } from 'node:process'
import type { Clock, Timer } from '../../lib/clock.ts'
import { errorCode, errorMessage } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import { ConnectionLimiter } from '../connection-limiter.ts'
import { type Listener, plainHost, type Sockets, type StreamSocket } from '../sockets.ts'
import { watchEventLoop } from './event-loop-delay.ts'
import { CONTENT_TYPE } from './exposition.ts'

export interface MetricsServerDeps {
  readonly host: string
  /** The fallback listen address if `host` is not a local address. */
  readonly fallbackHost?: string | undefined
  readonly port: number
  readonly sockets: Sockets
  readonly clock: Pick<Clock, 'after'>
  readonly log: Log
}

/** The data sources of a running node. */
export interface MetricsSources {
  /** The metrics in the Prometheus text format. */
  readonly metrics: () => Promise<string>
  /** The reason why the node is not ready, or undefined if the next node may be restarted. */
  readonly notReadyReason: () => Promise<string | undefined>
}

/** Prometheus needs one connection. The limit protects the server's file descriptors. */
const CONNECTIONS_MAX = 16
/** Idle timeout for sending a request and reading a response. */
const TIMEOUT_MS = 10_000
/** The advertised address may belong to a proxy, or be a name that resolves only once the node is up. */
const NOT_LOCAL: ReadonlySet<string | undefined> = new Set(['EADDRNOTAVAIL', 'ENOTFOUND', 'EAI_AGAIN'])
const PATHS: ReadonlySet<string | undefined> = new Set(['/', '/metrics', '/health', '/ready'])

export class MetricsServer {
  readonly #deps: MetricsServerDeps
  /** Never listens itself; accepted connections are handed to it. */
  readonly #server: Server
  /** Each connection's idle timer, which is cancelled while a response is being built. */
  readonly #connections = new Map<StreamSocket, Timer>()
  readonly #responding = new WeakSet<object>()
  readonly #limiter = new ConnectionLimiter()
  #listener: Listener | undefined
  #sources: MetricsSources | undefined
  /** The scrape in progress, shared by concurrent requests. */
  #scrape: Promise<string> | undefined
  #eventLoopWatch: Timer | undefined
  #isClosed = false

  constructor(deps: MetricsServerDeps) {
    this.#deps = deps
    // The server's built-in timeouts start only when it listens, so they do not apply. Use getBuiltinModule because an
    // import reads all exports, which makes Node.js 26 load undici (6 MB per node).
    const { createServer } = getBuiltinModule('node:http')
    this.#server = createServer({ keepAliveTimeout: 0 }, (request, response) => {
      const { socket } = request
      // Scrapers do not pipeline. One chunk could hold thousands of requests, each costing a full scrape.
      if (this.#responding.has(socket) || socket.destroyed) {
        socket.destroy()
        return
      }
      this.#responding.add(socket)
      response.once('finish', () => this.#responding.delete(socket))
      // Close the connection instead of spending time on an unexpected body.
      const { 'content-length': length = '0', 'transfer-encoding': encoding } = request.headers
      if (length !== '0' || encoding !== undefined) response.setHeader('connection', 'close')
      this.#connections.get(socket)?.cancel()
      void this.#respond(request).then(({ status, text }) => {
        response.writeHead(status, { 'content-type': CONTENT_TYPE })
        response.end(text)
        if (this.#connections.has(socket)) this.#startIdleTimer(socket)
      })
    })
  }

  /** Starts listening. A failure is logged and does not stop the server. */
  async listen(): Promise<void> {
    const { host, fallbackHost, port, log } = this.#deps
    try {
      this.#listener = await this.#open(host).catch((error: unknown) => {
        if (fallbackHost === undefined || !NOT_LOCAL.has(errorCode(error))) throw error
        return this.#open(fallbackHost)
      })
      // `close` was called while the listener was opening.
      if (this.#isClosed) await this.#listener.close()
      else this.#eventLoopWatch = watchEventLoop()
    } catch (error) {
      log.error({ host, port, reason: errorMessage(error) }, 'metrics are disabled: cannot listen on the metrics port')
    }
  }

  /** Starts serving from these sources. Until then, requests get status 503. */
  serve(sources: MetricsSources): void {
    this.#sources = sources
  }

  async close(): Promise<void> {
    this.#isClosed = true
    this.#sources = undefined
    this.#eventLoopWatch?.cancel()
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
        this.#limiter.add(socket, plainHost(socket.remoteAddress))
        this.#startIdleTimer(socket)
        socket.once('close', () => {
          this.#connections.get(socket)?.cancel()
          this.#connections.delete(socket)
          this.#limiter.delete(socket)
        })
        this.#server.emit('connection', socket)
      },
      failed: (error) => log.error({ port, reason: errorMessage(error) }, 'the metrics listener failed'),
    })
  }

  #admits(socket: StreamSocket, arriving?: ConnectionLimiter): boolean {
    const peer = plainHost(socket.remoteAddress)
    if (!this.#isClosed && this.#limiter.hasCapacity(peer, CONNECTIONS_MAX, arriving)) return true
    socket.on('error', () => undefined)
    socket.destroy()
    return false
  }

  #startIdleTimer(socket: StreamSocket): void {
    this.#connections.set(
      socket,
      this.#deps.clock.after(TIMEOUT_MS, () => socket.destroy()),
    )
  }

  async #respond({ url = '', method }: IncomingMessage): Promise<{ readonly status: number; readonly text: string }> {
    const [path] = url.split('?')
    const isReadiness = path === '/ready'
    if (!PATHS.has(path)) return { status: 404, text: 'see /metrics, /health and /ready\n' }
    if (method !== 'GET' && method !== 'HEAD') return { status: 405, text: 'use GET or HEAD\n' }
    // Also during recovery, which can take a long time.
    if (path === '/health') return { status: 200, text: 'ok\n' }
    const sources = this.#sources
    if (sources === undefined) return { status: 503, text: 'the node is starting\n' }
    try {
      if (isReadiness) {
        const notReadyReason = await sources.notReadyReason()
        return notReadyReason === undefined
          ? { status: 200, text: 'ready\n' }
          : { status: 503, text: `${notReadyReason}\n` }
      }
      this.#scrape ??= sources.metrics().finally(() => (this.#scrape = undefined))
      return { status: 200, text: await this.#scrape }
    } catch (error) {
      this.#deps.log.warn({ reason: errorMessage(error) }, 'failed to collect metrics')
      return { status: 500, text: "internal error; see the node's log\n" }
    }
  }
}
