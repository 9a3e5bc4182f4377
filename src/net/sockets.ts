/**
 * The injectable network interface and its TCP implementation. The `tls` modules wrap it, and the simulator replaces
 * it.
 */
import { once } from 'node:events'
import { connect, createServer, type OnReadOpts, type Socket } from 'node:net'
import { Duplex } from 'node:stream'
import type { BufferLoan } from '../lib/buffer-pool.ts'
import type { ConnectionLimiter } from './connection-limiter.ts'
import { hostResolver } from './host-resolver.ts'

/** A connected socket. The buffer of a `data` event is valid only during that event; copy it to retain it. */
export type StreamSocket = Duplex &
  Pick<Socket, 'remoteAddress' | 'remotePort' | 'localAddress' | 'localPort'> & {
    setNoDelay(on: boolean): unknown
    /** See `Origin`. */
    readonly hasNodeCertificate?: boolean
    /** The accepted socket that a TLS socket encrypts. */
    readonly tcpSocket?: object
  }

export const isTlsSocket = (socket: StreamSocket): boolean => 'encrypted' in socket

export interface HostPort {
  readonly host: string
  readonly port: number
}

export interface Listener {
  /** The bound port, also if port 0 was requested. */
  readonly port: number
  /** Stops listening and resolves when all accepted sockets have closed. */
  close(): Promise<void>
}

export interface ListenDeps extends HostPort {
  /** See `PortDeps`. */
  readonly protocol?: string
  readonly accept: (socket: StreamSocket) => void
  /**
   * Admission check for listeners that perform a handshake before `accept`. `pending` counts the other connections
   * still in their handshake. It may destroy one of them to make room. Returns false after rejecting the socket.
   */
  readonly admits?: (socket: StreamSocket, pending: ConnectionLimiter<StreamSocket>) => boolean
  /** The client of `socket` has begun a TLS handshake. */
  readonly onHandshake?: (socket: StreamSocket) => void
  /** Calls `start` when there is CPU time for the TLS handshake of `socket`. By default it starts at once. */
  readonly scheduleHandshake?: (socket: StreamSocket, start: () => void) => void
  /** Shortens the time for which such a listener waits for the first byte. */
  readonly firstByteTimeoutMs?: number | undefined
  /** The protocols to offer in a TLS handshake, such as `h2` for gRPC. */
  readonly alpnProtocols?: string[]
  /** Receives the connections that speak HTTP/2, in place of `accept`. Supported by the sockets of `serverSockets`. */
  readonly acceptHttp2?: (socket: StreamSocket) => void
  /** Accepted sockets are not read, so that they can move to another thread. Supported by `nodeSockets`. */
  readonly leavesUnread?: boolean
  /** The listener failed after it was opened. */
  readonly failed: (error: Error) => void
}

export interface Sockets {
  /** Calls `connected` once the socket is usable. The socket emits `error` on failure. */
  connect(endpoint: HostPort, connected: () => void): StreamSocket
  /** Resolves when the port is bound; rejects with the system error. */
  listen(deps: ListenDeps): Promise<Listener>
}

/**
 * Read buffer shared by all outbound sockets, and those passed to `shareReadBuffer`. By default Node allocates 64 KiB
 * for every read.
 */
const sharedReadBuffer = Buffer.allocUnsafeSlow(65_536)

/** Passes the `length` bytes that were just read into the shared buffer to `stream`. Returns false to stop reading. */
function deliverRead(stream: Duplex, length: number): boolean {
  const chunk = sharedReadBuffer.subarray(0, length)
  if (stream.readableFlowing === true && stream.readableLength === 0 && stream.emit('data', chunk)) return true
  // Without a flowing consumer, buffer a copy in the stream.
  return stream.push(Buffer.from(chunk))
}

function sharedBufferReads(socket: () => Duplex): OnReadOpts {
  return { buffer: sharedReadBuffer, callback: (length) => deliverRead(socket(), length) }
}

/**
 * Gives an accepted socket the `onread` option, which Node offers only for outbound ones, by setting what its
 * constructor would. The socket's `data` listeners must copy what they keep. Has no effect on other streams, or if
 * Node's internals differ.
 */
export function shareReadBuffer(socket: StreamSocket): void {
  const symbols = Object.getOwnPropertySymbols(socket)
  const [bufferKey, callbackKey] = ['kBuffer', 'kBufferCb'].map((name) => symbols.find((s) => s.description === name))
  if (bufferKey === undefined || callbackKey === undefined || Reflect.get(socket, bufferKey) !== null) return
  const handle: unknown = Reflect.get(socket, '_handle')
  // Skip TLS sockets. They must keep their own buffers, because their handle goes on delivering decrypted data after a
  // pause.
  if (isTlsSocket(socket) || typeof handle !== 'object' || handle === null) return
  if (!('useUserBuffer' in handle) || typeof handle.useUserBuffer !== 'function') return
  handle.useUserBuffer(sharedReadBuffer)
  Reflect.set(socket, bufferKey, sharedReadBuffer)
  Reflect.set(socket, callbackKey, (length: number) => deliverRead(socket, length))
  // With `onread`, a socket's own methods stop reading at a pause, so that it misses a disconnect, and restart it
  // however much is buffered, which defeats backpressure. Those of a plain stream read ahead up to the high-water mark.
  for (const name of ['pause', 'resume', 'read']) Reflect.set(socket, name, Reflect.get(Duplex.prototype, name))
}

export const nodeSockets: Sockets = {
  connect(endpoint, connected) {
    const socket: Socket = connect({
      ...endpoint,
      lookup: hostResolver.lookup,
      noDelay: true,
      keepAlive: true,
      onread: sharedBufferReads(() => socket),
    })
    return socket.once('connect', connected)
  },
  async listen(deps) {
    const listener = await listenOn(deps, false)
    if (deps.host !== '0.0.0.0') return listener
    // As in Java, the wildcard includes IPv6 if the host has it: clients often resolve `localhost` to ::1.
    const ipv6 = await listenOn({ ...deps, host: '::', port: listener.port }, true).catch(() => undefined)
    return { port: listener.port, close: async () => void (await Promise.all([listener.close(), ipv6?.close()])) }
  },
}

/**
 * A client whose handshake is dropped waits seconds to retry, so a burst should queue instead. Node's default is 511.
 */
export const BACKLOG = 4_096

async function listenOn(deps: ListenDeps, ipv6Only: boolean): Promise<Listener> {
  const { host, port, accept, failed, leavesUnread = false } = deps
  const server = createServer({ noDelay: true, keepAlive: true, pauseOnConnect: leavesUnread }, accept)
  await once(server.listen({ host, port, ipv6Only, backlog: BACKLOG }), 'listening')
  server.on('error', failed)
  const address = server.address()
  return {
    port: typeof address === 'object' && address !== null ? address.port : 0,
    close: () => new Promise((closed) => server.close(() => closed())),
  }
}

/** Writes `pieces` with one system call, and ends their loans once the write has completed. */
export function writeAll(socket: StreamSocket, pieces: readonly Uint8Array[], loans: readonly BufferLoan[]): void {
  const last = pieces.length - 1
  if (last > 0) socket.cork()
  for (let at = 0; at <= last; at++) {
    if (at < last || loans.length === 0) socket.write(pieces[at])
    else socket.write(pieces[at], (error) => endLoansOnSuccess(error, loans))
  }
  if (last > 0) socket.uncork()
}

/** After a failed write the buffers may still be in use, so they are left to the garbage collector. */
function endLoansOnSuccess(error: Error | null | undefined, loans: readonly BufferLoan[]): void {
  if (error === null || error === undefined) for (const loan of loans) loan.end()
}

/** Strips the prefix of IPv4-mapped IPv6 addresses, which dual-stack sockets report. */
export function plainHost(host: string | undefined): string {
  if (host === undefined) return ''
  return host.startsWith('::ffff:') ? host.slice(7) : host
}
