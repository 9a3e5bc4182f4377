/**
 * The machine's network as a port: streams of bytes to be dialled and to be accepted. Only this file imports
 * `node:net`; `tls` stands before it where TLS is spoken, and the simulator hands in a network of its own.
 */
import { connect, createServer, type OnReadOpts, type Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import type { Loan } from '../lib/buffer-pool.ts'
import type { ConnectionLimiter } from './connection-limiter.ts'

/** A connected stream, as Node's sockets are. But the bytes of a `data` event are there for that call alone: who keeps some, copies. */
export type StreamSocket = Duplex &
  Pick<Socket, 'remoteAddress' | 'remotePort' | 'localAddress' | 'localPort'> & {
    setNoDelay(on: boolean): unknown
    /** See `Origin`. */
    readonly hasNodeCertificate?: boolean
  }

export interface Place {
  readonly host: string
  readonly port: number
}

export interface Listener {
  /** The port listened on, also where 0 was asked for. */
  readonly port: number
  /** Stops listening; resolves when every socket that it accepted is gone. */
  close(): Promise<void>
}

export interface ListenDeps extends Place {
  readonly accept: (socket: StreamSocket) => void
  /**
   * Asked where something comes before `accept`, as a handshake does: whether `socket` may come so far, beside `arriving`
   * others that have not come in yet. False: it was turned away.
   */
  readonly admits?: (socket: StreamSocket, arriving: ConnectionLimiter) => boolean
  /** The listener failed after it was opened. */
  readonly failed: (error: Error) => void
}

export interface Sockets {
  /** Calls `connected` once the socket can be used; it emits `error` when it cannot be. */
  connect(place: Place, connected: () => void): StreamSocket
  /** Resolves when the port is open; rejects with what the system says. */
  listen(deps: ListenDeps): Promise<Listener>
}

/**
 * Where the system puts what any socket reads: otherwise Node makes a buffer of 64 KiB for every read, however short, and cuts
 * it to size.
 */
const arrived = Buffer.allocUnsafeSlow(65_536)

function readsOf(socket: () => Socket): OnReadOpts {
  return {
    buffer: arrived,
    callback(length) {
      const stream = socket()
      const chunk = arrived.subarray(0, length)
      if (stream.readableFlowing === true && stream.readableLength === 0 && stream.emit('data', chunk)) return true
      // Until somebody listens it waits in the stream.
      return stream.push(Buffer.from(chunk))
    },
  }
}

export const nodeSockets: Sockets = {
  connect(place, connected) {
    const socket: Socket = connect({ ...place, noDelay: true, keepAlive: true, onread: readsOf(() => socket) })
    return socket.once('connect', connected)
  },
  listen({ host, port, accept, failed }) {
    const server = createServer({ noDelay: true, keepAlive: true }, accept)
    return new Promise((resolve, reject) => {
      server.once('error', reject)
      server.listen({ host, port }, () => {
        server.off('error', reject)
        server.on('error', failed)
        const address = server.address()
        resolve({
          port: typeof address === 'object' && address !== null ? address.port : 0,
          close: () => new Promise((closed) => server.close(() => closed())),
        })
      })
    })
  },
}

/** Writes `pieces` by one call of the system. `loans` are theirs, and end once the system has taken all. */
export function writeAll(socket: StreamSocket, pieces: readonly Uint8Array[], loans: readonly Loan[]): void {
  const last = pieces.length - 1
  if (last > 0) socket.cork()
  for (let at = 0; at <= last; at++) {
    if (at < last || loans.length === 0) socket.write(pieces[at])
    else socket.write(pieces[at], (error) => endUnless(error, loans))
  }
  if (last > 0) socket.uncork()
}

/** Of a write that failed it is not known who still looks at its bytes. */
function endUnless(error: Error | null | undefined, loans: readonly Loan[]): void {
  if (error === null || error === undefined) for (const loan of loans) loan.end()
}

/** IPv4 addresses without the IPv6 dress that dual-stack sockets give them. */
export function plainHost(host: string | undefined): string {
  if (host === undefined) return ''
  return host.startsWith('::ffff:') ? host.slice(7) : host
}
