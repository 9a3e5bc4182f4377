/** One socket between two nodes: frames in, frames out. */
import { nextTick } from 'node:process'
import { BufferPool, type Loan } from '../../lib/buffer-pool.ts'
import type { Clock } from '../../lib/clock.ts'
import { toError } from '../../lib/errors.ts'
import { plainHost, type Sockets, type StreamSocket, writeAll } from '../../net/sockets.ts'
import { encodePeerFrame, type PeerFrame, PeerFrameKind, PeerFrameSplitter } from './peer-wire.ts'
import { HandshakeTimeout } from './handshake-timeout.ts'

export interface PeerSocketEvents {
  /** Of one that is `laidOut`, nothing is kept beyond the call: its memory takes the next. */
  frame(frame: PeerFrame): void
  /** Once, whatever the reason. `error` is undefined for an orderly end. */
  closed(error: Error | undefined): void
}

export interface PeerSocket {
  /** Sends now or never: false, and nothing sent, when closed or when more than the limit waits to leave. `loan` is that of the payload. */
  send(kind: PeerFrameKind, meta: unknown, payload: readonly Uint8Array[], loan?: Loan): boolean
  listen(events: PeerSocketEvents): void
  /** The handshake succeeded: lifts its deadline and its limit on the size of frames. */
  admit(): void
  /** Address of the other end, for the log. */
  readonly remoteHost: string
  close(): void
}

export interface PeerListener {
  readonly port: number
  close(): Promise<void>
}

export interface PeerNetwork {
  dial(host: string, port: number, timeoutMs: number): Promise<PeerSocket>
  listen(host: string, port: number, accept: (socket: PeerSocket) => void): Promise<PeerListener>
}

/** Limits of one socket, in bytes. */
export interface PeerSocketLimits {
  readonly maxFrameBytes: number
  /** What may wait to leave; more is dropped, and Raft repeats what matters. */
  readonly maxOutgoingBytes: number
}

export interface PeerNetworkDeps {
  readonly sockets: Sockets
  readonly clock: Clock
  readonly limits: PeerSocketLimits
}

/** Memory of appends that is kept for the next ones, which come one at a time and in all sizes. */
const SPARE_BYTES = 4 * 1024 * 1024

export function streamPeerNetwork({ sockets, clock, limits }: PeerNetworkDeps): PeerNetwork {
  const blocks = new BufferPool(SPARE_BYTES)
  return {
    dial(host, port, timeoutMs) {
      return new Promise((resolve, reject) => {
        const socket = sockets.connect({ host, port }, () => {
          timeout.cancel()
          socket.off('error', reject)
          resolve(wrap(socket, limits, blocks))
        })
        const timeout = clock.after(timeoutMs, () => socket.destroy(new Error(`no connection to ${host}:${port}`)))
        socket.once('error', reject)
        socket.once('close', () => timeout.cancel())
      })
    },
    async listen(host, port, accept) {
      const open = new Set<StreamSocket>()
      const strangers = new HandshakeTimeout(clock)
      const listener = await sockets.listen({
        host,
        port,
        admits(socket) {
          strangers.came(socket)
          return true
        },
        accept(socket) {
          open.add(socket)
          socket.once('close', () => open.delete(socket))
          accept(wrap(socket, limits, blocks, strangers.came(socket)))
        },
        failed() {},
      })
      return {
        port: listener.port,
        close() {
          const closed = listener.close()
          for (const socket of open) socket.destroy()
          return closed
        },
      }
    },
  }
}

/** Up to so many bytes, what a turn sends is copied into one piece: dearer are the ways of several pieces to the system. */
const JOINED_BYTES = 4_096

/** Frames of the handshake are a few hundred bytes. */
const HANDSHAKE_FRAME_BYTES = 4_096

function wrap(socket: StreamSocket, limits: PeerSocketLimits, blocks: BufferPool, admitted?: () => void): PeerSocket {
  const splitter = new PeerFrameSplitter(HANDSHAKE_FRAME_BYTES, blocks)
  /** What this turn sends: all of it leaves in one call of the system. */
  let leaving: Uint8Array[] = []
  let leavingBytes = 0
  let loans: Loan[] = []
  let failure: Error | undefined
  socket.on('error', (error) => {
    failure = error
  })
  function leave(): void {
    const parts = leaving.length > 1 && leavingBytes <= JOINED_BYTES ? [Buffer.concat(leaving, leavingBytes)] : leaving
    const lent = loans
    leaving = []
    leavingBytes = 0
    loans = []
    if (!socket.destroyed) writeAll(socket, parts, lent)
  }
  return {
    remoteHost: plainHost(socket.remoteAddress),
    admit() {
      splitter.maxFrameBytes = limits.maxFrameBytes
      admitted?.()
    },
    send(kind, meta, payload, loan) {
      if (socket.destroyed || leavingBytes + socket.writableLength > limits.maxOutgoingBytes) return false
      if (leaving.length === 0) nextTick(leave)
      for (const part of encodePeerFrame(kind, meta, payload)) {
        leaving.push(part)
        leavingBytes += part.byteLength
      }
      if (loan !== undefined) loans.push(loan)
      return true
    },
    listen(events) {
      socket.on('data', (chunk) => {
        try {
          for (const frame of splitter.push(chunk)) {
            if (!socket.destroyed) events.frame(frame)
            if (frame.kind === PeerFrameKind.laidOut) frame.block?.letGo()
          }
        } catch (error) {
          socket.destroy(toError(error))
        }
      })
      socket.once('close', () => events.closed(failure))
    },
    close() {
      socket.destroy()
    },
  }
}
