/**
 * Protected mode: what has no authentication is served only to this machine and to `trustedNetworks`
 * (docs/operations/security.md).
 */
import { networkInterfaces } from 'node:os'
import type { Clock, Timer } from '../lib/clock.ts'
import type { Log } from '../lib/log.ts'
import { option } from '../lib/options.ts'
import { RateLimitedLogger } from '../lib/rate-limited-logger.ts'
import { stringList } from '../lib/value-types.ts'
import { AddressRanges, isAddressRange } from './address-ranges.ts'
import { plainHost, type StreamSocket } from './sockets.ts'

const LOOPBACK = ['127.0.0.0/8', '::1']
/** RFC 1918, the shared space that Kubernetes and VPNs use (RFC 6598), unique local and link-local addresses. */
const PRIVATE = '10.0.0.0/8 172.16.0.0/12 192.168.0.0/16 100.64.0.0/10 169.254.0.0/16 fc00::/7 fe80::/10'.split(' ')

export const networks = stringList(
  'loopback, private, any, or IP addresses and ranges such as 203.0.113.0/24, separated by "," or ";"',
  (item) => ['loopback', 'private', 'any'].includes(item) || isAddressRange(item),
)

export const trustedNetworksOption = option(networks, {
  default: ['private'],
  doc: 'The networks that ports without authentication admit, besides this machine (docs/operations/security.md).',
})

export interface ProtectedModeDeps {
  readonly options: {
    readonly trustedNetworks: readonly string[]
    /** Trusted too, because a connection has the address of its balancer until the PROXY header has arrived. */
    readonly proxyProtocolTrustedSources?: readonly string[]
  }
  /** Whether the server authenticates its clients, so that its ports admit every address. */
  readonly authenticates: boolean
  /** How to turn that on, such as `set clusterSecretFile`. */
  readonly remedy: string
  /** The name under which users know `trustedNetworks`. */
  readonly setting?: string
  readonly clock: Clock
  readonly log: Log
}

type Addresses = Partial<Pick<StreamSocket, 'remoteAddress' | 'localAddress'>>

export class ProtectedMode {
  readonly authenticates: boolean
  readonly #deps: ProtectedModeDeps
  /** Undefined if every address is trusted. */
  readonly #trusted: AddressRanges | undefined
  readonly #warnings: RateLimitedLogger

  constructor(deps: ProtectedModeDeps) {
    const { trustedNetworks, proxyProtocolTrustedSources = [] } = deps.options
    this.#deps = deps
    this.authenticates = deps.authenticates
    this.#warnings = new RateLimitedLogger(deps)
    if (trustedNetworks.includes('any')) return
    // A local client that follows a route connects from the advertised address, not from loopback.
    const own = Object.values(networkInterfaces()).flatMap((list = []) => list.map(({ address }) => address))
    const listed = trustedNetworks.flatMap((item) => (item === 'private' ? PRIVATE : item))
    this.#trusted = new AddressRanges([...LOOPBACK, ...own, ...listed, ...proxyProtocolTrustedSources])
  }

  trusts({ remoteAddress, localAddress }: Addresses): boolean {
    // The machine may have got an address since the start.
    const isOwn = remoteAddress !== undefined && remoteAddress === localAddress
    return isOwn || this.#trusted?.has(plainHost(remoteAddress).replace(/%.*/, '')) !== false
  }

  /** Why `client` may not use `what`, such as `this MQTT port`, which is also logged. Undefined if it may. */
  refusalOf(client: Addresses, what: string, remedy = this.#deps.remedy): string | undefined {
    if (this.trusts(client)) return undefined
    const { options, setting = 'trustedNetworks' } = this.#deps
    const reason =
      `protected mode: ${what} has no authentication, and ${plainHost(client.remoteAddress)} is not in the server's ` +
      `${setting} (${options.trustedNetworks.join()}). Add it there, or ${remedy} (docs/operations/security.md)`
    this.#warnings.warn({ reason }, `refused a client of ${what}`)
    return reason
  }
}

const REFUSED_MAX = 32
const EXPLAIN_WITHIN_MS = 10_000

/**
 * The refused connections of a port, which stay open until they have been told why. They have their own limit, so that
 * they never displace a trusted client.
 */
export class RefusedConnections {
  readonly #clock: Clock
  readonly #deadlines = new Map<StreamSocket, Timer>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  add(socket: StreamSocket): void {
    if (this.#deadlines.has(socket)) return
    for (const oldest of this.#deadlines.keys()) if (this.#deadlines.size >= REFUSED_MAX) this.#close(oldest)
    const close = (): void => this.#close(socket)
    this.#deadlines.set(socket, this.#clock.after(EXPLAIN_WITHIN_MS, close))
    socket.on('error', close).once('close', close)
  }

  closeAll(): void {
    for (const socket of this.#deadlines.keys()) this.#close(socket)
  }

  #close(socket: StreamSocket): void {
    this.#deadlines.get(socket)?.cancel()
    this.#deadlines.delete(socket)
    socket.destroy()
  }
}

/** The whole response to an HTTP client that is refused. */
export const httpRefusal = (reason: string): string =>
  'HTTP/1.1 403 Forbidden\r\ncontent-type: text/plain\r\nconnection: close\r\n' +
  `content-length: ${Buffer.byteLength(reason) + 1}\r\n\r\n${reason}\n`
