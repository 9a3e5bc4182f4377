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
  readonly isAsked: boolean
  /** Returns the reason to reject the peer, or undefined to accept it. */
  fault(socket: TLSSocket): string | undefined
  /** Whether the certificate is a node's, at a port that serves nodes and clients alike. */
  isNode?(socket: TLSSocket): boolean
}

export interface ListeningByTls {
  readonly sockets: Sockets
  readonly files: CertificateFiles
  /** Whether plain-text connections are also accepted. */
  readonly isPlainTaken: boolean
  readonly check: CertificateCheck
  readonly clock: Clock
  readonly log: Log
}

/** The first byte of a TLS record with a handshake. */
const HANDSHAKE = 0x16
/** Handshake timeout, measured from the first byte. */
const HANDSHAKE_MS = 10_000
/** Each blocks the event loop for a millisecond or more, and thousands may arrive at once. */
const HANDSHAKES_PER_TURN = 16
/** Timeout for the first byte. Equals the idle timeout, because some clients connect long before they send. */
const SILENT_MS = 120_000

/** Connections that are not yet accepted, shared by all ports opened from one configuration. */
interface Arriving {
  /** Passed to `admits`. */
  readonly crowd: ConnectionLimiter
  /** Keyed by address 4-tuple, because Node does not expose the raw socket under a TLS socket. */
  readonly byEnds: Map<string, StreamSocket>
}

export function listeningByTls(how: ListeningByTls): Sockets['listen'] {
  const arriving: Arriving = { crowd: new ConnectionLimiter(), byEnds: new Map() }
  return async (deps) => {
    const door = new Door(how, deps, arriving)
    const listener = await how.sockets.listen({ ...deps, accept: (socket) => door.arrived(socket) })
    return {
      port: listener.port,
      close() {
        const closed = listener.close()
        door.close()
        return closed
      },
    } satisfies Listener
  }
}

class Door {
  readonly #how: ListeningByTls
  readonly #deps: ListenDeps
  readonly #arriving: Arriving
  /** Timeouts of this port's pending connections. */
  readonly #deadlines = new Map<StreamSocket, Timer>()
  readonly #server: Server
  readonly #warnings: RateLimitedLogger
  /** Connections whose handshake has not been started yet. */
  readonly #handshakes: StreamSocket[] = []
  #handshakesInTurn = 0
  #certificates: Certificates
  #isClosed = false

  constructor(how: ListeningByTls, deps: ListenDeps, arriving: Arriving) {
    this.#how = how
    this.#deps = deps
    this.#arriving = arriving
    this.#warnings = new RateLimitedLogger(how)
    this.#certificates = how.files.current
    const asking = { requestCert: how.check.isAsked, rejectUnauthorized: false }
    // This server never listens; connections are injected with `emit`.
    this.#server = createServer({ ...this.#certificates, ...asking })
    this.#server.on('secureConnection', (socket) => this.#secured(socket))
    this.#server.on('tlsClientError', (error, socket) => {
      this.#warnings.warn({ peer: plainHost(socket.remoteAddress), reason: reasonOf(error) }, 'a TLS handshake failed')
      socket.destroy()
    })
  }

  arrived(socket: StreamSocket): void {
    socket.on('error', () => undefined)
    if (this.#isClosed) return void socket.destroy()
    const { crowd, byEnds } = this.#arriving
    if (this.#deps.admits?.(socket, crowd) === false) return
    const ends = endsOf(socket)
    byEnds.set(ends, socket)
    crowd.add(socket, plainHost(socket.remoteAddress))
    this.#endAfter(SILENT_MS, socket)
    socket.once('close', () => this.#passed(ends, socket))
    const look = (): void => {
      const first: unknown = socket.read()
      if (!Buffer.isBuffer(first)) return
      socket.off('readable', look)
      socket.unshift(first)
      this.#begin(socket, first[0] === HANDSHAKE)
    }
    socket.on('readable', look)
  }

  /** Destroys all pending connections. */
  close(): void {
    this.#isClosed = true
    for (const socket of this.#deadlines.keys()) socket.destroy()
  }

  #endAfter(ms: number, socket: StreamSocket): void {
    this.#deadlines.get(socket)?.cancel()
    const timer = this.#how.clock.after(ms, () => socket.destroy())
    this.#deadlines.set(socket, timer)
  }

  #begin(socket: StreamSocket, isTls: boolean): void {
    if (isTls) {
      this.#endAfter(HANDSHAKE_MS, socket)
      this.#handshakes.push(socket)
      if (this.#handshakesInTurn < HANDSHAKES_PER_TURN) this.#startHandshakes()
      return
    }
    this.#passed(endsOf(socket), socket)
    if (this.#how.isPlainTaken) return this.#deps.accept(socket)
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
      this.#renew()
      this.#server.emit('connection', socket)
    }
    if (!isFirst || this.#handshakesInTurn === 0) return
    this.#how.clock.after(1, () => {
      this.#handshakesInTurn = 0
      this.#startHandshakes()
    })
  }

  #secured(socket: TLSSocket): void {
    const ends = endsOf(socket)
    const below = this.#arriving.byEnds.get(ends)
    if (below !== undefined) this.#passed(ends, below)
    const reason = this.#how.check.fault(socket)
    if (reason === undefined && !this.#isClosed) {
      return this.#deps.accept(Object.assign(socket, { hasNodeCertificate: this.#how.check.isNode?.(socket) === true }))
    }
    if (reason !== undefined) {
      this.#warnings.warn({ peer: plainHost(socket.remoteAddress), reason }, 'connection rejected: invalid certificate')
    }
    socket.on('error', () => undefined)
    socket.destroy()
  }

  #passed(ends: string, socket: StreamSocket): void {
    this.#deadlines.get(socket)?.cancel()
    this.#deadlines.delete(socket)
    const { crowd, byEnds } = this.#arriving
    crowd.delete(socket)
    if (byEnds.get(ends) === socket) byEnds.delete(ends)
  }

  /** Existing connections keep their context. */
  #renew(): void {
    const { current } = this.#how.files
    if (current === this.#certificates) return
    this.#certificates = current
    this.#server.setSecureContext(current)
  }
}

function endsOf({ remoteAddress, remotePort, localAddress, localPort }: StreamSocket): string {
  return `${remoteAddress} ${remotePort} ${localAddress} ${localPort}`
}
