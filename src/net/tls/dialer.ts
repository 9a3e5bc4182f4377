/** Outbound TLS connections. */
import {
  connect,
  type ConnectionOptions,
  createSecureContext,
  type SecureContext,
  type SecureContextOptions,
} from 'node:tls'
import { hostResolver } from '../host-resolver.ts'
import type { Sockets } from '../sockets.ts'

export interface TlsDialerOptions {
  /** Called for each connection, so that reloaded certificates apply. */
  readonly context: () => SecureContext
  readonly tlsOptions?: Pick<ConnectionOptions, 'servername' | 'rejectUnauthorized' | 'checkServerIdentity'>
}

export function createTlsDialer({ context, tlsOptions }: TlsDialerOptions): Sockets['connect'] {
  return ({ host, port }, connected) => {
    const socket = connect({ host, port, lookup: hostResolver.lookup, secureContext: context(), ...tlsOptions })
    socket.once('secureConnect', () => {
      socket.setNoDelay(true)
      socket.setKeepAlive(true)
      connected()
    })
    return socket
  }
}

/** A context provider that always returns the same context. Throws OpenSSL errors for invalid `parts`. */
export function fixedContext(parts: SecureContextOptions): () => SecureContext {
  const context = createSecureContext(parts)
  return () => context
}
