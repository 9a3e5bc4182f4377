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
const PENDING_MAX = 64

interface PendingConnection {
  readonly socket: StreamSocket
  readonly host: string
  readonly deadline: Timer
}

export class HandshakeTimeout {
  readonly #clock: Pick<Clock, 'after'>
  /** By endpoint pair, which a TLS socket shares with its underlying TCP socket. */
  readonly #byEndpoints = new Map<string, PendingConnection>()

  constructor(clock: Pick<Clock, 'after'>) {
    this.#clock = clock
  }

  /** Starts tracking `socket`. Returns the function to call when its handshake completes. */
  track(socket: StreamSocket): () => void {
    const { remoteAddress: host = '', remotePort, localAddress } = socket
    const endpoints = `${host} ${remotePort} ${localAddress}`
    const known = this.#byEndpoints.get(endpoints)
    if (known !== undefined && !known.socket.destroyed) return () => this.#forget(endpoints, known)
    const pending = { socket, host, deadline: this.#clock.after(HANDSHAKE_MS, () => socket.destroy()) }
    this.#byEndpoints.set(endpoints, pending)
    socket.once('close', () => this.#forget(endpoints, pending))
    if (this.#byEndpoints.size > PENDING_MAX) this.#evict()
    return () => this.#forget(endpoints, pending)
  }

  #evict(): void {
    const counts = new Map<string, number>()
    for (const { host } of this.#byEndpoints.values()) counts.set(host, (counts.get(host) ?? 0) + 1)
    const maxCount = Math.max(...counts.values())
    for (const [endpoints, pending] of this.#byEndpoints) {
      if (counts.get(pending.host) !== maxCount) continue
      this.#forget(endpoints, pending)
      pending.socket.destroy()
      return
    }
  }

  #forget(endpoints: string, pending: PendingConnection): void {
    pending.deadline.cancel()
    if (this.#byEndpoints.get(endpoints) === pending) this.#byEndpoints.delete(endpoints)
  }
}
