/** In-memory peer sockets. Frames are delivered synchronously, and tests can inject connection faults. */
import type {
  PeerListener,
  PeerNetwork,
  PeerSocket,
  PeerSocketEvents,
} from '../../../../src/broker/foundation/peers/peer-socket.ts'
import {
  encodePeerFrame,
  type PeerFrame,
  PeerFrameSplitter,
} from '../../../../src/broker/foundation/peers/peer-wire.ts'
import { toError } from '../../../../src/lib/errors.ts'

class MemorySocket implements PeerSocket {
  readonly remoteHost = 'memory'
  isClosed = false
  other: MemorySocket | undefined
  #events: PeerSocketEvents | undefined
  #buffered: Buffer[] = []
  #open = true
  readonly #splitter = new PeerFrameSplitter(1 << 20)

  send: PeerSocket['send'] = (kind, meta, payload) => {
    if (!this.#open) return false
    this.other?.receive(Buffer.concat(encodePeerFrame(kind, meta, payload)))
    return true
  }

  listen(events: PeerSocketEvents): void {
    this.#events = events
    const buffered = this.#buffered
    this.#buffered = []
    for (const bytes of buffered) this.receive(bytes)
  }

  admit(): void {}

  close(): void {
    this.#end(undefined)
  }

  /** Simulates a power loss: the other end is not notified. */
  losePower(): void {
    this.#open = false
    if (this.other !== undefined) this.other.other = undefined
  }

  receive(bytes: Buffer): void {
    if (!this.#open) return
    if (this.#events === undefined) this.#buffered.push(bytes)
    else for (const frame of this.#framesOf(bytes)) this.#events.frame(frame)
  }

  #framesOf(bytes: Buffer): readonly PeerFrame[] {
    try {
      return this.#splitter.push(bytes)
    } catch (error) {
      this.#end(toError(error))
      return []
    }
  }

  #end(error: Error | undefined): void {
    if (!this.#open) return
    this.#open = false
    this.isClosed = true
    this.#events?.closed(error)
    this.other?.close()
  }
}

export class MemoryPeerNetwork implements PeerNetwork {
  readonly #accepts = new Map<number, (socket: PeerSocket) => void>()
  readonly #accepted = new Map<number, MemorySocket[]>()

  dial(_host: string, port: number): Promise<PeerSocket> {
    const accept = this.#accepts.get(port)
    if (accept === undefined) return Promise.reject(new Error(`connection refused on port ${port}`))
    const near = new MemorySocket()
    const far = new MemorySocket()
    near.other = far
    far.other = near
    this.#accepted.set(port, [...(this.#accepted.get(port) ?? []), far])
    accept(far)
    return Promise.resolve(near)
  }

  /** Connects to `port` and sends raw `bytes`, which need not be valid frames. */
  sendRaw(port: number, bytes: Buffer): void {
    const far = new MemorySocket()
    this.#accepts.get(port)?.(far)
    far.receive(bytes)
  }

  /** Simulates a power loss of the listener on `port`. Its connections are not notified. */
  losePower(port: number): void {
    this.#accepts.delete(port)
    this.blackhole(port)
  }

  /** Existing connections to `port` silently drop all data but stay open. New connections work. */
  blackhole(port: number): void {
    for (const socket of this.#accepted.get(port) ?? []) socket.losePower()
    this.#accepted.delete(port)
  }

  listen(_host: string, port: number, accept: (socket: PeerSocket) => void): Promise<PeerListener> {
    if (this.#accepts.has(port)) return Promise.reject(new Error(`port ${port} is in use`))
    this.#accepts.set(port, accept)
    return Promise.resolve({
      port,
      close: () => {
        this.#accepts.delete(port)
        return Promise.resolve()
      },
    })
  }
}
