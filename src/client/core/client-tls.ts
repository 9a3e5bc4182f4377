/** The client's side of TLS: whom it believes, and what it shows. */
import type { Clock } from '../../lib/clock.ts'
import { errorMessage } from '../../lib/errors.ts'
import { knownKeys, shapeFault } from '../../lib/known-keys.ts'
import type { Log } from '../../lib/log.ts'
import { RateLimitedLogger } from '../../lib/rate-limited-logger.ts'
import { nodeSockets } from '../../net/sockets.ts'
import type { Sockets } from '../../net/sockets.ts'
import { diallingByTls, fixedContext } from '../../net/tls/dialer.ts'
import { certificateOf, reasonOf } from '../../net/tls/pem.ts'
import { clientErrors } from './errors.ts'

/** Names and meanings are those of Node's `tls.connect`; certificates and keys are PEM texts, not paths. */
export interface ClientTls {
  /** The authorities that servers have their certificates from. Default: those that Node.js knows. */
  readonly ca?: string | Buffer | undefined
  /** For servers that ask for a certificate, with its key. */
  readonly cert?: string | Buffer | undefined
  readonly key?: string | Buffer | undefined
  /** Of the key, if it is encrypted. */
  readonly passphrase?: string | undefined
  /**
   * The name that is in the servers' certificates. Default: the host that is dialled, which for brokers is the address that
   * they register with (`brokerIP1`).
   */
  readonly servername?: string | undefined
  /** False: servers are not verified, as by stock Java clients. Default true. */
  readonly rejectUnauthorized?: boolean | undefined
}

const keys = knownKeys<ClientTls>({
  ca: true,
  cert: true,
  key: true,
  passphrase: true,
  servername: true,
  rejectUnauthorized: true,
})

/** A function is asked for each connection; while it throws, or gives what cannot be used, the former is. Errors: `CLIENT_OPTION`. */
export function socketsByTls(
  tls: ClientTls | (() => ClientTls),
  world: { readonly clock: Clock; readonly log: Log },
): Sockets {
  if (typeof tls !== 'function') return { ...nodeSockets, connect: diallingAs(tls) }
  let dial = diallingAs(tls())
  const warnings = new RateLimitedLogger(world)
  return {
    ...nodeSockets,
    connect(place, connected) {
      try {
        dial = diallingAs(tls())
      } catch (error) {
        warnings.warn({ error: errorMessage(error) }, 'what the option tls gives cannot be used: the former is')
      }
      return dial(place, connected)
    },
  }
}

function diallingAs(tls: ClientTls): Sockets['connect'] {
  const fault = shapeFault(tls, 'tls', keys)
  if (fault !== undefined) throw clientErrors.create('CLIENT_OPTION', fault)
  const { ca, cert, key, passphrase, servername, rejectUnauthorized = true } = tls
  if ((cert === undefined) !== (key === undefined)) {
    throw clientErrors.create('CLIENT_OPTION', 'tls: cert and key are given together, or neither')
  }
  if (typeof rejectUnauthorized !== 'boolean') {
    throw clientErrors.create('CLIENT_OPTION', 'tls: rejectUnauthorized is neither true nor false')
  }
  const parts = {
    ...(ca !== undefined && { ca }),
    ...(cert !== undefined && { cert }),
    ...(key !== undefined && { key }),
    ...(passphrase !== undefined && { passphrase }),
  }
  const how = { rejectUnauthorized, ...(servername !== undefined && { servername }) }
  try {
    if (ca !== undefined) certificateOf(ca)
    return diallingByTls({ context: fixedContext(parts), how })
  } catch (error) {
    throw clientErrors.create(
      'CLIENT_OPTION',
      `tls: ${reasonOf(error)}: certificates and keys are PEM texts, not paths`,
      error,
    )
  }
}
