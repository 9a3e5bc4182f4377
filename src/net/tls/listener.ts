/**
 * A listener that accepts TLS and optionally plain text on one port, distinguished by the first byte (RocketMQ
 * NettyRemotingServer.TlsModeHandler), after an optional PROXY protocol header from a trusted load balancer. A
 * connection is passed on only after detection and the handshake, and then reports the real client's address.
 */
import { createServer, type SecureContextOptions, type Server, type TLSSocket } from 'node:tls'
import type { Clock, Timer } from '../../lib/clock.ts'
import type { Log } from '../../lib/log.ts'
import { RateLimitedLogger } from '../../lib/rate-limited-logger.ts'
import type { AddressRanges } from '../address-ranges.ts'
import { ConnectionLimiter } from '../connection-limiter.ts'
import { parseProxyHeader } from '../proxy-protocol.ts'
import { type Listener, type ListenDeps, plainHost, type Sockets, type StreamSocket } from '../sockets.ts'
import { reasonOf } from './pem.ts'

/** A listener's policy for peer certificates. */
export interface CertificateCheck {
  /** Whether a certificate is requested. */
  readonly requestsCertificate: boolean
  /** Returns the reason to reject the peer, or undefined to accept it. */
  fault(socket: TLSSocket): string | undefined
  /** Whether the certificate is a node's, at a port that serves nodes and clients alike. */
  isNode?(socket: TLSSocket): boolean
}

export type ServerCertificate = Pick<SecureContextOptions, 'cert' | 'key' | 'passphrase' | 'ca'>

export interface CertificateSource {
  /** A new object after each change. Undefined until `load` has resolved. */
  readonly current: ServerCertificate | undefined
  load?(): Promise<void>
}

export interface TlsListenerOptions {
  readonly sockets: Sockets
  /** Undefined disables TLS. */
  readonly certificates: CertificateSource | undefined
  /** The sources whose PROXY header is accepted. They may also connect without one. */
  readonly trustedProxies?: AddressRanges | undefined
  /** Whether plain-text connections are also accepted. */
  readonly acceptsPlaintext: boolean
  readonly check: CertificateCheck
  readonly clock: Clock
  readonly log: Log
}

/** The first byte of a TLS record with a handshake. */
const HANDSHAKE = 0x16
/** The first byte of HTTP/2's connection preface, `PRI`. As the start of a frame length, it would exceed 1 GiB. */
const HTTP2_PREFACE = 0x50
/** Handshake timeout, measured from the first byte. */
const HANDSHAKE_TIMEOUT_MS = 10_000
/** Timeout for the first byte. Equals the idle timeout, because some clients connect long before they send. */
const FIRST_BYTE_TIMEOUT_MS = 120_000

/** Connections that are not yet accepted, shared by all ports opened from one configuration. */
interface PendingConnections {
  /** Passed to `admits`. */
  readonly limiter: ConnectionLimiter<StreamSocket>
  /** Keyed by address 4-tuple, because Node does not expose the raw socket under a TLS socket. */
  readonly byAddressPair: Map<string, StreamSocket>
}

interface Arrival {
  /** The address 4-tuple of the TCP connection, even if a PROXY header has named another source. */
  readonly addressPair: string
  deadline: Timer
}

export function tlsListener(options: TlsListenerOptions): Sockets['listen'] {
  const pending: PendingConnections = { limiter: new ConnectionLimiter(), byAddressPair: new Map() }
  return async (deps) => {
    const acceptor = new TlsAcceptor(options, deps, pending)
    const listener = await options.sockets.listen({ ...deps, accept: (socket) => acceptor.onSocket(socket) })
    // Load the certificate in advance, because most gRPC SDKs use TLS and give up on a slow first connection. A failure
    // is reported by the first handshake.
    if (deps.alpnProtocols !== undefined) options.certificates?.load?.().catch(() => undefined)
    return {
      port: listener.port,
      close() {
        const closed = listener.close()
        acceptor.close()
        return closed
      },
    } satisfies Listener
  }
}

class TlsAcceptor {
  readonly #options: TlsListenerOptions
  readonly #deps: ListenDeps
  readonly #pending: PendingConnections
  /** This port's pending connections. */
  readonly #arrivals = new Map<StreamSocket, Arrival>()
  readonly #warnings: RateLimitedLogger
  /** Connections that wait for the certificate. */
  readonly #handshakes = new Set<StreamSocket>()
  #server: Server | undefined
  #certificate: ServerCertificate | undefined
  #isLoading = false
  #isClosed = false

  constructor(options: TlsListenerOptions, deps: ListenDeps, pending: PendingConnections) {
    this.#options = options
    this.#deps = deps
    this.#pending = pending
    this.#warnings = new RateLimitedLogger(options)
  }

  onSocket(socket: StreamSocket): void {
    socket.on('error', () => undefined)
    if (this.#isClosed) return void socket.destroy()
    const { limiter, byAddressPair } = this.#pending
    if (this.#deps.admits?.(socket, limiter) === false) return
    const addressPair = addressPairOf(socket)
    byAddressPair.set(addressPair, socket)
    limiter.add(socket, plainHost(socket.remoteAddress))
    const timeoutMs = Math.min(FIRST_BYTE_TIMEOUT_MS, this.#deps.firstByteTimeoutMs ?? Infinity)
    const arrival: Arrival = { addressPair, deadline: this.#deadline(timeoutMs, socket) }
    this.#arrivals.set(socket, arrival)
    socket.once('close', () => this.#removePending(socket))
    let head: Buffer = Buffer.alloc(0)
    // Only the first header is the balancer's. Whatever follows it comes from the client.
    let mayHaveHeader = true
    const detectProtocol = (): void => {
      // Without a size, Node.js 26 returns only the first chunk, and no event announces the others.
      const chunk: unknown = socket.read(socket.readableLength)
      if (!Buffer.isBuffer(chunk)) return
      head = head.length === 0 ? chunk : Buffer.concat([head, chunk])
      if (mayHaveHeader) {
        const headerBytes = this.#readProxyHeader(socket, head)
        if (headerBytes === undefined) return
        mayHaveHeader = false
        head = head.subarray(headerBytes)
        if (head.length === 0) return
      }
      socket.off('readable', detectProtocol)
      socket.unshift(head)
      this.#begin(socket, arrival, head[0])
      // Release the buffer, because the `close` listener keeps this scope alive for as long as the connection.
      head = Buffer.alloc(0)
    }
    socket.on('readable', detectProtocol)
  }

  /** Destroys all pending connections. */
  close(): void {
    this.#isClosed = true
    for (const socket of this.#arrivals.keys()) socket.destroy()
  }

  #deadline(ms: number, socket: StreamSocket): Timer {
    return this.#options.clock.after(ms, () => socket.destroy())
  }

  /** Applies a PROXY header and returns its length, or 0 if there is none. Undefined: incomplete or rejected. */
  #readProxyHeader(socket: StreamSocket, head: Buffer): number | undefined {
    const header = parseProxyHeader(head)
    if (header.kind === 'absent') return 0
    if (header.kind === 'incomplete') return undefined
    if (this.#options.trustedProxies?.has(plainHost(socket.remoteAddress)) !== true) {
      this.#reject(socket, 'PROXY header from an address that is not in proxyProtocolTrustedSources')
      return undefined
    }
    if (header.kind === 'invalid') {
      this.#reject(socket, 'invalid PROXY header', header.reason)
      return undefined
    }
    if (header.source === undefined) return header.bytes
    const { limiter } = this.#pending
    limiter.delete(socket)
    setRemoteAddress(socket, header.source.host, header.source.port)
    if (this.#deps.admits?.(socket, limiter) === false) return undefined
    limiter.add(socket, header.source.host)
    return header.bytes
  }

  #reject(socket: StreamSocket, message: string, reason?: string): void {
    const fields = { peer: plainHost(socket.remoteAddress), ...(reason === undefined ? {} : { reason }) }
    this.#warnings.warn(fields, `connection rejected: ${message}`)
    socket.destroy()
  }

  #begin(socket: StreamSocket, arrival: Arrival, firstByte: number | undefined): void {
    if (firstByte === HANDSHAKE && this.#options.certificates !== undefined) {
      arrival.deadline.cancel()
      arrival.deadline = this.#deadline(HANDSHAKE_TIMEOUT_MS, socket)
      this.#handshakes.add(socket)
      this.#deps.onHandshake?.(socket)
      return this.#startHandshakes()
    }
    this.#removePending(socket)
    if (this.#options.acceptsPlaintext) this.#accept(socket, firstByte === HTTP2_PREFACE)
    else this.#reject(socket, 'the peer does not use TLS')
  }

  #accept(socket: StreamSocket, isHttp2: boolean): void {
    if (isHttp2 && this.#deps.acceptHttp2 !== undefined) this.#deps.acceptHttp2(socket)
    else this.#deps.accept(socket)
  }

  #startHandshakes(): void {
    if (this.#handshakes.size === 0) return
    const certificate = this.#options.certificates?.current
    if (certificate === undefined) return void this.#loadCertificate()
    const server = this.#serverWith(certificate)
    const { scheduleHandshake = (_, start) => start() } = this.#deps
    for (const socket of this.#handshakes) {
      this.#handshakes.delete(socket)
      scheduleHandshake(socket, () => socket.destroyed || server.emit('connection', socket))
    }
  }

  async #loadCertificate(): Promise<void> {
    if (this.#isLoading) return
    this.#isLoading = true
    try {
      await this.#options.certificates?.load?.()
      this.#startHandshakes()
    } catch (error) {
      for (const socket of this.#handshakes) this.#reject(socket, 'cannot generate a certificate', reasonOf(error))
    }
    this.#isLoading = false
  }

  /** The server never listens; connections are injected with `emit`. Existing connections keep their certificate. */
  #serverWith(certificate: ServerCertificate): Server {
    if (certificate !== this.#certificate) this.#server?.setSecureContext(certificate)
    this.#certificate = certificate
    return (this.#server ??= createServer({
      ...certificate,
      requestCert: this.#options.check.requestsCertificate,
      rejectUnauthorized: false,
      ALPNProtocols: this.#deps.alpnProtocols,
    })
      .on('secureConnection', (socket) => this.#secured(socket))
      .on('tlsClientError', (error, socket) => {
        const rawSocket = this.#pending.byAddressPair.get(addressPairOf(socket)) ?? socket
        const fields = { peer: plainHost(rawSocket.remoteAddress), reason: reasonOf(error) }
        this.#warnings.warn(fields, 'a TLS handshake failed')
        socket.destroy()
      }))
  }

  #secured(socket: TLSSocket): void {
    const rawSocket = this.#pending.byAddressPair.get(addressPairOf(socket))
    const reason = this.#options.check.fault(socket)
    socket.on('error', () => undefined)
    // Without the raw socket, the connection has closed and its real address is unknown.
    if (rawSocket === undefined || this.#isClosed) return void socket.destroy()
    this.#removePending(rawSocket)
    setRemoteAddress(socket, rawSocket.remoteAddress, rawSocket.remotePort)
    if (reason !== undefined) return this.#reject(socket, 'invalid certificate', reason)
    const hasNodeCertificate = this.#options.check.isNode?.(socket) === true
    this.#accept(Object.assign(socket, { hasNodeCertificate, tcpSocket: rawSocket }), socket.alpnProtocol === 'h2')
  }

  #removePending(socket: StreamSocket): void {
    const arrival = this.#arrivals.get(socket)
    if (arrival === undefined) return
    arrival.deadline.cancel()
    this.#arrivals.delete(socket)
    this.#handshakes.delete(socket)
    const { limiter, byAddressPair } = this.#pending
    limiter.delete(socket)
    if (byAddressPair.get(arrival.addressPair) === socket) byAddressPair.delete(arrival.addressPair)
  }
}

function setRemoteAddress(socket: StreamSocket, host: string | undefined, port: number | undefined): void {
  Object.defineProperties(socket, { remoteAddress: { value: host }, remotePort: { value: port } })
}

function addressPairOf({ remoteAddress, remotePort, localAddress, localPort }: StreamSocket): string {
  return `${remoteAddress} ${remotePort} ${localAddress} ${localPort}`
}
