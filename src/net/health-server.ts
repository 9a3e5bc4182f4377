/**
 * Answers a load balancer's HTTP health checks: one request per connection, in plain text and without authentication,
 * because the answers are single bits. It has its own port, so that a full client port does not fail the checks.
 */
import type { Inbound } from './inbound.ts'
import type { Listeners } from './listeners.ts'
import { MeteredSocket } from './metered-socket.ts'
import type { HostPort, Listener, Sockets } from './sockets.ts'

export interface HealthServerDeps extends HostPort {
  /** By path, such as `/health`. True is status 200, and false is 503. */
  readonly checks: ReadonlyMap<string, () => boolean>
  readonly onConnection?: (remoteHost: string) => void
  readonly sockets: Sockets
  readonly listeners: Listeners
}

/**
 * Connections to this port stay unauthenticated, so idle ones time out or are evicted and cannot lock out a balancer.
 */
const PORT_LIMITS = { connectionsMax: 64, authenticateWithinMs: 5_000, bufferBytesMax: 1_048_576 }
const REQUEST_BYTES_MAX = 4_096

/** Rejects with `REMOTING_LISTEN_FAILED`. */
export async function listenForHealthChecks(deps: HealthServerDeps): Promise<Listener> {
  const accept = (inbound: Inbound): void => {
    deps.onConnection?.(inbound.remoteHost)
    const socket = new MeteredSocket(inbound)
    let request = ''
    socket.on('data', (chunk: Buffer) => {
      request += chunk.toString('latin1')
      if (socket.writableEnded || request.length > REQUEST_BYTES_MAX) socket.destroy()
      else if (request.includes('\r\n\r\n')) {
        socket.end(`HTTP/1.1 ${statusOf(request, deps.checks)}\r\ncontent-length: 0\r\nconnection: close\r\n\r\n`)
      }
    })
  }
  const port = deps.listeners.port({ protocol: 'health', sockets: deps.sockets, accept, ...PORT_LIMITS })
  await port.listen(deps, 'healthCheckPort')
  return port
}

function statusOf(request: string, checks: HealthServerDeps['checks']): string {
  const [, path] = /^(?:GET|HEAD|OPTIONS) ([^ ?]+)\S* HTTP\/1\.[01]\r\n/.exec(request) ?? []
  if (path === undefined) return '400 Bad Request'
  const check = checks.get(path)
  if (check === undefined) return '404 Not Found'
  return check() ? '200 OK' : '503 Service Unavailable'
}
