/**
 * Limits the number and lifetime of peer connections that have not completed their handshake (including TLS), because
 * each uses a file descriptor that the log may need.
 */
import type { Clock, Timer } from '../../lib/clock.ts'
import type { StreamSocket } from '../../net/sockets.ts'

const HANDSHAKE_MS = 10_000
/**
 * Beyond this, the busiest host's oldest connection is evicted, so a flood from one host cannot lock out the others.
 */
const STRANGERS_MAX = 64

interface Stranger {
  readonly socket: StreamSocket
  readonly host: string
  readonly deadline: Timer
}

export class HandshakeTimeout {
  readonly #clock: Pick<Clock, 'after'>
  /** By endpoint pair, which a TLS socket shares with its underlying TCP socket. */
  readonly #byEnds = new Map<string, Stranger>()

  constructor(clock: Pick<Clock, 'after'>) {
    this.#clock = clock
  }

  /** Starts tracking `socket`. Returns the function to call when its handshake completes. */
  came(socket: StreamSocket): () => void {
    const { remoteAddress: host = '', remotePort, localAddress } = socket
    const ends = `${host} ${remotePort} ${localAddress}`
    const known = this.#byEnds.get(ends)
    if (known !== undefined && !known.socket.destroyed) return () => this.#forget(ends, known)
    const stranger = { socket, host, deadline: this.#clock.after(HANDSHAKE_MS, () => socket.destroy()) }
    this.#byEnds.set(ends, stranger)
    socket.once('close', () => this.#forget(ends, stranger))
    if (this.#byEnds.size > STRANGERS_MAX) this.#evict()
    return () => this.#forget(ends, stranger)
  }

  #evict(): void {
    const counts = new Map<string, number>()
    for (const { host } of this.#byEnds.values()) counts.set(host, (counts.get(host) ?? 0) + 1)
    const most = Math.max(...counts.values())
    for (const [ends, stranger] of this.#byEnds) {
      if (counts.get(stranger.host) !== most) continue
      this.#forget(ends, stranger)
      stranger.socket.destroy()
      return
    }
  }

  #forget(ends: string, stranger: Stranger): void {
    stranger.deadline.cancel()
    if (this.#byEnds.get(ends) === stranger) this.#byEnds.delete(ends)
  }
}
