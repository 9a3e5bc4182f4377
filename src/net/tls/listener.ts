/**
 * A listener that accepts TLS and optionally plain text on one port, distinguished by the first byte (RocketMQ
 * NettyRemotingServer.TlsModeHandler). A connection is passed on only after detection and the handshake.
 */
import { createServer, type Server, type TLSSocket } from 'node:tls'
import type { Clock, Timer } from '../../lib/clock.ts'
import type { Log } from '../../lib/log.ts'
import { RateLimitedLogger } from '../../lib/rate-limited-logger.ts'
import { ConnectionLimiter } from '../connection-limiter.ts'
import { type Listener, type ListenDeps, plainHost, type Sockets, type StreamSocket } from '../sockets.ts'
import type { CertificateFiles, Certificates } from './certificate-files.ts'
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

export interface TlsListenerOptions {
  readonly sockets: Sockets
  readonly files: CertificateFiles
  /** Whether plain-text connections are also accepted. */
  readonly acceptsPlaintext: boolean
  readonly check: CertificateCheck
  readonly clock: Clock
  readonly log: Log
}

/** The first byte of a TLS record with a handshake. */
const HANDSHAKE = 0x16
/** Handshake timeout, measured from the first byte. */
const HANDSHAKE_TIMEOUT_MS = 10_000
/** Each blocks the event loop for a millisecond or more, and thousands may arrive at once. */
const HANDSHAKES_PER_TURN = 16
/** Timeout for the first byte. Equals the idle timeout, because some clients connect long before they send. */
const FIRST_BYTE_TIMEOUT_MS = 120_000

/** Connections that are not yet accepted, shared by all ports opened from one configuration. */
interface PendingConnections {
  /** Passed to `admits`. */
  readonly limiter: ConnectionLimiter<StreamSocket>
  /** Keyed by address 4-tuple, because Node does not expose the raw socket under a TLS socket. */
  readonly byAddressPair: Map<string, StreamSocket>
}

export function tlsListener(options: TlsListenerOptions): Sockets['listen'] {
  const pending: PendingConnections = { limiter: new ConnectionLimiter(), byAddressPair: new Map() }
  return async (deps) => {
    const acceptor = new TlsAcceptor(options, deps, pending)
    const listener = await options.sockets.listen({ ...deps, accept: (socket) => acceptor.onSocket(socket) })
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
  /** Timeouts of this port's pending connections. */
  readonly #deadlines = new Map<StreamSocket, Timer>()
  readonly #server: Server
  readonly #warnings: RateLimitedLogger
  /** Connections whose handshake has not been started yet. */
  readonly #handshakes: StreamSocket[] = []
  #handshakesInTurn = 0
  #certificates: Certificates
  #isClosed = false

  constructor(options: TlsListenerOptions, deps: ListenDeps, pending: PendingConnections) {
    this.#options = options
    this.#deps = deps
    this.#pending = pending
    this.#warnings = new RateLimitedLogger(options)
    this.#certificates = options.files.current
    const certificateOptions = { requestCert: options.check.requestsCertificate, rejectUnauthorized: false }
    // This server never listens; connections are injected with `emit`.
    this.#server = createServer({ ...this.#certificates, ...certificateOptions })
    this.#server.on('secureConnection', (socket) => this.#secured(socket))
    this.#server.on('tlsClientError', (error, socket) => {
      this.#warnings.warn({ peer: plainHost(socket.remoteAddress), reason: reasonOf(error) }, 'a TLS handshake failed')
      socket.destroy()
    })
  }

  onSocket(socket: StreamSocket): void {
    socket.on('error', () => undefined)
    if (this.#isClosed) return void socket.destroy()
    const { limiter, byAddressPair } = this.#pending
    if (this.#deps.admits?.(socket, limiter) === false) return
    const addressPair = addressPairOf(socket)
    byAddressPair.set(addressPair, socket)
    limiter.add(socket, plainHost(socket.remoteAddress))
    this.#setTimeout(FIRST_BYTE_TIMEOUT_MS, socket)
    socket.once('close', () => this.#removePending(addressPair, socket))
    const detectProtocol = (): void => {
      const first: unknown = socket.read()
      if (!Buffer.isBuffer(first)) return
      socket.off('readable', detectProtocol)
      socket.unshift(first)
      this.#begin(socket, first[0] === HANDSHAKE)
    }
    socket.on('readable', detectProtocol)
  }

  /** Destroys all pending connections. */
  close(): void {
    this.#isClosed = true
    for (const socket of this.#deadlines.keys()) socket.destroy()
  }

  #setTimeout(ms: number, socket: StreamSocket): void {
    this.#deadlines.get(socket)?.cancel()
    const timer = this.#options.clock.after(ms, () => socket.destroy())
    this.#deadlines.set(socket, timer)
  }

  #begin(socket: StreamSocket, isTls: boolean): void {
    if (isTls) {
      this.#setTimeout(HANDSHAKE_TIMEOUT_MS, socket)
      this.#handshakes.push(socket)
      if (this.#handshakesInTurn < HANDSHAKES_PER_TURN) this.#startHandshakes()
      return
    }
    this.#removePending(addressPairOf(socket), socket)
    if (this.#options.acceptsPlaintext) return this.#deps.accept(socket)
    this.#warnings.warn({ peer: plainHost(socket.remoteAddress) }, 'connection rejected: the peer does not use TLS')
    socket.destroy()
  }

  #startHandshakes(): void {
    const isFirst = this.#handshakesInTurn === 0
    while (this.#handshakesInTurn < HANDSHAKES_PER_TURN) {
      const socket = this.#handshakes.shift()
      if (socket === undefined) break
      if (socket.destroyed) continue
      this.#handshakesInTurn++
      this.#refreshContext()
      this.#server.emit('connection', socket)
    }
    if (!isFirst || this.#handshakesInTurn === 0) return
    this.#options.clock.after(1, () => {
      this.#handshakesInTurn = 0
      this.#startHandshakes()
    })
  }

  #secured(socket: TLSSocket): void {
    const addressPair = addressPairOf(socket)
    const rawSocket = this.#pending.byAddressPair.get(addressPair)
    if (rawSocket !== undefined) this.#removePending(addressPair, rawSocket)
    const reason = this.#options.check.fault(socket)
    if (reason === undefined && !this.#isClosed) {
      return this.#deps.accept(
        Object.assign(socket, { hasNodeCertificate: this.#options.check.isNode?.(socket) === true }),
      )
    }
    if (reason !== undefined) {
      this.#warnings.warn({ peer: plainHost(socket.remoteAddress), reason }, 'connection rejected: invalid certificate')
    }
    socket.on('error', () => undefined)
    socket.destroy()
  }

  #removePending(addressPair: string, socket: StreamSocket): void {
    this.#deadlines.get(socket)?.cancel()
    this.#deadlines.delete(socket)
    const { limiter, byAddressPair } = this.#pending
    limiter.delete(socket)
    if (byAddressPair.get(addressPair) === socket) byAddressPair.delete(addressPair)
  }

  /** Existing connections keep their context. */
  #refreshContext(): void {
    const { current } = this.#options.files
    if (current === this.#certificates) return
    this.#certificates = current
    this.#server.setSecureContext(current)
  }
}

function addressPairOf({ remoteAddress, remotePort, localAddress, localPort }: StreamSocket): string {
  return `${remoteAddress} ${remotePort} ${localAddress} ${localPort}`
}
