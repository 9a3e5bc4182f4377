/** The console's HTTP or HTTPS port, with limits on connections and on slow clients. */
import { once } from 'node:events'
import type { RequestListener, Server } from 'node:http'
import type { Socket } from 'node:net'
import { getBuiltinModule } from 'node:process'
import { errorMessage } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import { ConnectionLimiter } from '../../net/connection-limiter.ts'
import { type Listener, plainHost } from '../../net/sockets.ts'
import type { CertificateFiles } from '../../net/tls/certificate-files.ts'

const CONNECTIONS_MAX = 1_024
const IDLE_TIMEOUT_MS = 120_000
const limits = {
  headersTimeout: 10_000,
  requestTimeout: 60_000,
  connectionsCheckingInterval: 2_000,
  // A cursor holds an offset for every queue.
  maxHeaderSize: 32 * 1024,
}

export interface ListenOptions {
  readonly host: string
  readonly port: number
  readonly certificates: CertificateFiles | undefined
  readonly log: Log
}

/** Rejects with the system error if the port cannot be opened. */
export async function listen(
  { host, port, certificates, log }: ListenOptions,
  serve: RequestListener,
): Promise<Listener> {
  const server =
    certificates === undefined ? getBuiltinModule('node:http').createServer(limits) : secureServer(certificates)
  server.on('request', serve).setTimeout(IDLE_TIMEOUT_MS)
  const sockets = new Set<Socket>()
  const limiter = new ConnectionLimiter()
  server.on('connection', (socket) => {
    const peer = plainHost(socket.remoteAddress)
    if (!limiter.hasCapacity(peer, CONNECTIONS_MAX)) {
      socket.destroy()
      return
    }
    sockets.add(socket)
    limiter.add(socket, peer)
    socket.once('close', () => {
      sockets.delete(socket)
      limiter.delete(socket)
    })
  })
  await once(server.listen({ host, port }), 'listening')
  server.on('error', (error) => log.error({ reason: errorMessage(error) }, 'the console listener failed'))
  const address = server.address()
  return {
    port: typeof address === 'object' && address !== null ? address.port : port,
    close: () =>
      new Promise((resolve) => {
        server.close(() => resolve())
        for (const socket of sockets) socket.destroy()
      }),
  }
}

function secureServer(files: CertificateFiles): Server {
  let current = files.current
  const server = getBuiltinModule('node:https').createServer({
    ...limits,
    ...current,
    handshakeTimeout: limits.headersTimeout,
  })
  // Picks up renewed certificates.
  return server.prependListener('connection', () => {
    if (files.current !== current) server.setSecureContext((current = files.current))
  })
}
