/**
 * Answers a load balancer's HTTP health checks: one request per connection, in plain text and without authentication,
 * because the answers are single bits. It has its own port, so that a full client port does not fail the checks.
 */
import type { Clock } from '../lib/clock.ts'
import { errorMessage } from '../lib/errors.ts'
import type { Log } from '../lib/log.ts'
import { ConnectionLimiter } from './connection-limiter.ts'
import { remotingErrors } from './errors.ts'
import { type HostPort, type Listener, plainHost, type Sockets, type StreamSocket } from './sockets.ts'

export interface HealthServerDeps extends HostPort {
  /** By path, such as `/health`. True is status 200, and false is 503. */
  readonly checks: ReadonlyMap<string, () => boolean>
  readonly sockets: Sockets
  readonly clock: Pick<Clock, 'after'>
  readonly log: Log
}

/** Above it, the busiest address loses its oldest connection, so idle connections cannot lock out a balancer. */
const CONNECTIONS_MAX = 64
const REQUEST_BYTES_MAX = 4_096
const TIMEOUT_MS = 5_000

/** Rejects with `REMOTING_LISTEN_FAILED`. */
export async function listenForHealthChecks(deps: HealthServerDeps): Promise<Listener> {
  const { host, port, sockets, clock, log } = deps
  const connections = new ConnectionLimiter<StreamSocket>()
  const closeOldest = (): void => {
    const { oldest } = connections.busiest()
    if (oldest !== undefined) connections.delete(oldest.destroy())
  }
  const accept = (socket: StreamSocket): void => {
    if (connections.size >= CONNECTIONS_MAX) closeOldest()
    connections.add(socket, plainHost(socket.remoteAddress))
    const timer = clock.after(TIMEOUT_MS, () => socket.destroy())
    let request = ''
    socket.on('error', () => undefined)
    socket.on('data', (chunk: Buffer) => {
      request += chunk.toString('latin1')
      if (socket.writableEnded || request.length > REQUEST_BYTES_MAX) socket.destroy()
      else if (request.includes('\r\n\r\n'))
        socket.end(`HTTP/1.1 ${statusOf(request, deps.checks)}\r\ncontent-length: 0\r\nconnection: close\r\n\r\n`)
    })
    socket.once('close', () => {
      timer.cancel()
      connections.delete(socket)
    })
  }
  const failed = (error: Error): void => log.error({ port, reason: errorMessage(error) }, 'the health listener failed')
  const listener = await sockets.listen({ host, port, accept, failed }).catch((error: unknown) => {
    const message = `cannot listen on ${host}:${port} (healthCheckPort): ${errorMessage(error)}`
    throw remotingErrors.create('REMOTING_LISTEN_FAILED', message, error)
  })
  return {
    port: listener.port,
    close() {
      const closed = listener.close()
      while (connections.size > 0) closeOldest()
      return closed
    },
  }
}

function statusOf(request: string, checks: HealthServerDeps['checks']): string {
  const [, path] = /^(?:GET|HEAD|OPTIONS) ([^ ?]+)\S* HTTP\/1\.[01]\r\n/.exec(request) ?? []
  if (path === undefined) return '400 Bad Request'
  const check = checks.get(path)
  if (check === undefined) return '404 Not Found'
  return check() ? '200 OK' : '503 Service Unavailable'
}
