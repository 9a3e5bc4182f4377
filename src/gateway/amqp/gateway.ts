/** The AMQP 1.0 gateway, which serves JMS clients. Importing this module loads rhea, so import it dynamically. */
import type { GatewayConnection } from '../../broker/api/shapes.ts'
import { sleep, type Timer, withKeepAlive } from '../../lib/clock.ts'
import { errorMessage } from '../../lib/errors.ts'
import { RateLimitedLogger } from '../../lib/rate-limited-logger.ts'
import { ConnectionLimiter } from '../../net/connection-limiter.ts'
import type { Metric } from '../../net/metrics/exposition.ts'
import { type Listener, plainHost, type StreamSocket } from '../../net/sockets.ts'
import { remotingErrors } from '../../net/errors.ts'
import type { ProtocolGateway, ProtocolGatewayDeps } from '../cluster/protocol-gateway.ts'
import { Connection, type ConnectionDeps } from './connection.ts'
import { AmqpError } from './errors.ts'
import { amqpMetrics } from './metrics.ts'

const TICK_MS = 1_000
const DRAIN_POLL_MS = 20

export class AmqpGateway implements ProtocolGateway {
  readonly #deps: ProtocolGatewayDeps
  readonly #shared: ConnectionDeps
  readonly #connections = new Set<Connection>()
  readonly #limiter = new ConnectionLimiter<Connection>()
  #listener: Listener | undefined
  #timer: Timer | undefined
  #heldBytes = 0
  #isClosing = false

  constructor(deps: ProtocolGatewayDeps) {
    this.#deps = deps
    this.#shared = {
      ...deps,
      warnings: new RateLimitedLogger(deps),
      counters: { received: 0, rejected: 0, delivered: 0, redelivered: 0, commits: 0, rollbacks: 0, errors: new Map() },
      memory: {
        workBytes: 0,
        hold: (bytes) => {
          this.#heldBytes += bytes
          if (bytes > 0 && this.#heldBytes > deps.options.amqpMaxBufferBytes) this.#shed()
        },
      },
      onFinished: (connection) => {
        this.#connections.delete(connection)
        this.#limiter.delete(connection)
      },
    }
  }

  async listen(): Promise<void> {
    const { host, sockets, clock, log, options } = this.#deps
    const port = options.amqpPort
    try {
      this.#listener = await sockets.listen({
        host,
        port,
        accept: (socket) => this.#accept(socket),
        admits: (socket, pending) => this.#admits(socket, pending),
        failed: (error) => log.error({ port, error: errorMessage(error) }, 'the AMQP listener failed'),
      })
    } catch (error) {
      const message = `cannot listen on ${host}:${port} (amqpPort): ${errorMessage(error)}`
      throw remotingErrors.create('REMOTING_LISTEN_FAILED', message, error)
    }
    if (this.#isClosing) return this.#listener.close()
    this.#timer = clock.every(TICK_MS, () => {
      for (const connection of this.#connections) connection.tick()
      this.#shed()
    })
  }

  async close(graceMs: number): Promise<void> {
    const { clock } = this.#deps
    this.#isClosing = true
    this.#timer?.cancel()
    const stopped = this.#listener?.close()
    this.#listener = undefined
    if (graceMs > 0) {
      for (const connection of this.#connections)
        connection.abort(new AmqpError('connection:forced', 'this node is stopping; connect to another one'))
      const deadlineMs = clock.monotonicMs() + graceMs
      await withKeepAlive(clock, async () => {
        while (this.#connections.size > 0 && clock.monotonicMs() < deadlineMs) await sleep(clock, DRAIN_POLL_MS)
      })
    }
    for (const connection of this.#connections) connection.destroy()
    await stopped
  }

  metrics(): readonly Metric[] {
    const all = [...this.#connections]
    return amqpMetrics({
      ...this.#shared.counters,
      connections: all.length,
      links: all.reduce((sum, { linkCount }) => sum + linkCount, 0),
      bufferBytes: this.#bufferedBytes(),
    })
  }

  *connections(): Iterable<GatewayConnection> {
    for (const connection of this.#connections) {
      const description = connection.describe()
      if (description !== undefined) yield description
    }
  }

  #bufferedBytes(): number {
    let total = 0
    for (const { bufferedBytes } of this.#connections) total += bufferedBytes
    return total
  }

  /** Closes the connections that hold the most memory, so that they cannot deny it to the others. */
  #shed(): void {
    let excess = this.#bufferedBytes() - this.#deps.options.amqpMaxBufferBytes
    if (excess <= 0) return
    this.#shared.warnings.warn({ excess }, 'closing AMQP connections: amqpMaxBufferBytes is exceeded')
    for (const connection of [...this.#connections].sort((a, b) => b.bufferedBytes - a.bufferedBytes)) {
      if (excess <= 0) return
      excess -= connection.bufferedBytes
      connection.abort(
        new AmqpError('resource-limit-exceeded', 'the node is out of buffer memory (amqpMaxBufferBytes)'),
      )
    }
  }

  #admits(socket: StreamSocket, pending?: ConnectionLimiter<StreamSocket>): boolean {
    const { connectionsMax, options } = this.#deps
    const peer = plainHost(socket.remoteAddress)
    const max = Math.min(connectionsMax, options.amqpMaxConnections)
    if (!this.#limiter.hasCapacity(peer, max, pending)) this.#evictUnauthenticated()
    if (!this.#isClosing && this.#limiter.hasCapacity(peer, max, pending)) return true
    if (!this.#isClosing) this.#shared.warnings.warn({ peer }, 'AMQP connection rejected: too many connections')
    socket.on('error', () => undefined).destroy()
    return false
  }

  /** Idle connections without credentials must not lock clients out. */
  #evictUnauthenticated(): void {
    for (const connection of this.#connections) {
      if (connection.isAuthenticated) continue
      this.#shared.onFinished(connection)
      return connection.destroy()
    }
  }

  #accept(socket: StreamSocket): void {
    if (!this.#admits(socket)) return
    const connection = new Connection(socket, this.#shared)
    this.#connections.add(connection)
    this.#limiter.add(connection, connection.session.remoteHost)
  }
}
