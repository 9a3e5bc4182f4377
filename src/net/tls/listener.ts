/**
 * A port that takes clients by TLS, others too where it may (RocketMQ NettyRemotingServer.TlsModeHandler): the first byte
 * tells. Until it is known how somebody speaks, and is agreed on, nobody behind the port hears of the connection.
 */
import { createServer, type Server, type TLSSocket } from 'node:tls'
import type { Clock, Timer } from '../../lib/clock.ts'
import type { Log } from '../../lib/log.ts'
import { RateLimitedLogger } from '../../lib/rate-limited-logger.ts'
import { ConnectionLimiter } from '../connection-limiter.ts'
import { type Listener, type ListenDeps, plainHost, type Sockets, type StreamSocket } from '../sockets.ts'
import type { CertificateFiles, Certificates } from './certificate-files.ts'
import { reasonOf } from './pem.ts'

/** What a port wants to see of those who connect by TLS. */
export interface CertificateCheck {
  /** Whether they are asked for a certificate. */
  readonly isAsked: boolean
  /** Why who showed this may not come in; undefined: it may. */
  fault(socket: TLSSocket): string | undefined
  /** Whether the certificate is a node's, at a port that serves nodes and clients alike. */
  isNode?(socket: TLSSocket): boolean
}

export interface ListeningByTls {
  readonly sockets: Sockets
  readonly files: CertificateFiles
  /** Whether those are taken, too, who do not speak TLS. */
  readonly isPlainTaken: boolean
  readonly check: CertificateCheck
  readonly clock: Clock
  readonly log: Log
}

/** The first byte of a TLS record with a handshake. */
const HANDSHAKE = 0x16
/** From the first byte on. */
const HANDSHAKE_MS = 10_000
/** Each blocks the event loop for a millisecond or more, and thousands may arrive at once. */
const HANDSHAKES_PER_TURN = 16
/** Some connect to see who is there, and say nothing for as long as a connection may be idle. */
const SILENT_MS = 120_000

/** Those who have not come in yet, by all ports that are opened together. */
interface Arriving {
  /** What `admits` is told. */
  readonly crowd: ConnectionLimiter
  /** By both ends: Node does not say which connection it has secured, and no two have the same ends at a time. */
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
  /** Of those who come by this port. */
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
    // It listens nowhere: connections are handed to it.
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

  /** Ends those who have not come in. */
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
    this.#warnings.warn({ peer: plainHost(socket.remoteAddress) }, 'connection refused: the peer does not speak TLS')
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
      this.#warnings.warn({ peer: plainHost(socket.remoteAddress), reason }, 'connection refused: its certificate')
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

  /** Connections that are there keep what they were made with. */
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
