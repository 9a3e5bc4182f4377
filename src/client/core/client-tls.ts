/** Client-side TLS configuration. */
import * as z from 'zod/mini'
import type { Clock } from '../../lib/clock.ts'
import { errorMessage } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import { RateLimitedLogger } from '../../lib/rate-limited-logger.ts'
import { boolean, string } from '../../lib/value-types.ts'
import { nodeSockets, type Sockets } from '../../net/sockets.ts'
import { createTlsDialer, fixedContext } from '../../net/tls/dialer.ts'
import { certificateOf, reasonOf } from '../../net/tls/pem.ts'
import { clientErrors } from './errors.ts'
import { parseOptions, withDefault, type Fields } from './validation.ts'

/** TLS options, named as in Node's `tls.connect`. Certificates and keys are PEM contents, not file paths. */
export interface ClientTls {
  /** Trusted CA certificates. Default: Node's built-in CAs. */
  readonly ca?: string | Buffer | undefined
  /** Client certificate for mutual TLS. Requires `key`. */
  readonly cert?: string | Buffer | undefined
  /** Private key of `cert`. */
  readonly key?: string | Buffer | undefined
  /** Passphrase of an encrypted `key`. */
  readonly passphrase?: string | undefined
  /**
   * Name to verify in server certificates. Default: the host being connected to, which for brokers is the registered
   * address (`brokerIP1`).
   */
  readonly servername?: string | undefined
  /** If false, server certificates are not verified, as in stock Java clients. Default true. */
  readonly rejectUnauthorized?: boolean | undefined
}

/** Node validates the contents when it creates the secure context. */
const pem = z.optional(z.custom<string | Buffer>())

const schema = z.strictObject({
  ca: pem,
  cert: pem,
  key: pem,
  passphrase: z.optional(string),
  servername: z.optional(string),
  rejectUnauthorized: withDefault(boolean, true),
} satisfies Fields<ClientTls>)

/**
 * Creates TLS sockets. A function is called for each connection; if it throws or returns invalid options, the previous
 * ones are used.
 * @throws `CLIENT_OPTION`
 */
export function socketsByTls(
  tls: ClientTls | (() => ClientTls),
  deps: { readonly clock: Clock; readonly log: Log },
): Sockets {
  if (typeof tls !== 'function') return { ...nodeSockets, connect: tlsConnector(tls) }
  let dial = tlsConnector(tls())
  const warnings = new RateLimitedLogger(deps)
  return {
    ...nodeSockets,
    connect(address, connected) {
      try {
        dial = tlsConnector(tls())
      } catch (error) {
        warnings.warn({ error: errorMessage(error) }, 'failed to reload the tls option; using the previous value')
      }
      return dial(address, connected)
    },
  }
}

function tlsConnector(tls: ClientTls): Sockets['connect'] {
  const { ca, cert, key, passphrase, servername, rejectUnauthorized } = parseOptions(schema, tls, 'tls', 'tls.')
  if ((cert === undefined) !== (key === undefined)) {
    throw clientErrors.create('CLIENT_OPTION', 'tls.cert and tls.key must be set together')
  }
  const parts = {
    ...(ca !== undefined && { ca }),
    ...(cert !== undefined && { cert }),
    ...(key !== undefined && { key }),
    ...(passphrase !== undefined && { passphrase }),
  }
  const verification = { rejectUnauthorized, ...(servername !== undefined && { servername }) }
  try {
    if (ca !== undefined) certificateOf(ca)
    return createTlsDialer({ context: fixedContext(parts), tlsOptions: verification })
  } catch (error) {
    throw clientErrors.create(
      'CLIENT_OPTION',
      `tls: ${reasonOf(error)}; pass certificates and keys as PEM contents, not file paths`,
      error,
    )
  }
}
