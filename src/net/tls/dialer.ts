/** Connections that are dialled by TLS. */
import {
  connect,
  type ConnectionOptions,
  createSecureContext,
  type SecureContext,
  type SecureContextOptions,
} from 'node:tls'
import type { Sockets } from '../sockets.ts'

export interface DiallingByTls {
  /** What to speak by, asked anew for each connection. */
  readonly context: () => SecureContext
  readonly how?: Pick<ConnectionOptions, 'servername' | 'rejectUnauthorized' | 'checkServerIdentity'>
}

export function diallingByTls({ context, how }: DiallingByTls): Sockets['connect'] {
  return ({ host, port }, connected) => {
    const socket = connect({ host, port, secureContext: context(), ...how })
    socket.once('secureConnect', () => {
      socket.setNoDelay(true)
      socket.setKeepAlive(true)
      connected()
    })
    return socket
  }
}

/** The same for all connections. Throws what OpenSSL says of `parts`. */
export function fixedContext(parts: SecureContextOptions): () => SecureContext {
  const context = createSecureContext(parts)
  return () => context
}
