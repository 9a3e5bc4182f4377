/** A client's byte stream: plain MQTT, or MQTT in WebSocket frames. Small writes of one turn are sent together. */
import type { WebSocket } from 'ws'
import type { MeteredSocket } from '../../net/metered-socket.ts'
import type { Upgrade } from './websocket.ts'

export interface ChannelListener {
  /** `chunk` may be a whole WebSocket message with millions of packets. */
  onData(chunk: Buffer): void
  onWritable(): void
  onClosed(): void
}

export interface ChannelDeps {
  readonly upgrade: () => Promise<Upgrade>
  /** Calls `channel.flush` soon. */
  readonly schedule: (channel: Channel) => void
}

const HTTP_GET = 0x47
/** Larger buffers are written without a copy. */
const COPY_BYTES_MAX = 8_192
const BACKLOG_BYTES_MAX = 65_536

export class Channel {
  readonly #socket: MeteredSocket
  readonly #deps: ChannelDeps
  readonly #listener: ChannelListener
  #webSocket: WebSocket | undefined
  #output: Buffer[] = []
  #outputBytes = 0
  /** The received part of an incomplete WebSocket message. */
  #messageBytes = 0

  constructor(socket: MeteredSocket, listener: ChannelListener, deps: ChannelDeps) {
    this.#socket = socket
    this.#deps = deps
    this.#listener = listener
    socket.on('drain', () => listener.onWritable()).on('close', () => listener.onClosed())
    socket.once('data', (chunk: Buffer) => {
      if (chunk[0] === HTTP_GET) return this.#upgrade(chunk)
      socket.on('data', (next: Buffer) => listener.onData(next))
      listener.onData(chunk)
    })
    socket.resume()
  }

  get isWebSocket(): boolean {
    return this.#webSocket !== undefined
  }

  /** Bytes that were received and not passed on yet. */
  get inputBytes(): number {
    return this.#messageBytes
  }

  /** Bytes that the operating system has not accepted yet. */
  get backlogBytes(): number {
    return this.#outputBytes + this.#socket.writableLength
  }

  /** `onWritable` is called when this may have changed. */
  get isBackedUp(): boolean {
    return this.#outputBytes >= BACKLOG_BYTES_MAX || this.#socket.writableNeedDrain
  }

  write(bytes: Buffer): void {
    if (bytes.length === 0 || !this.#socket.writable) return
    if (this.#output.push(bytes) === 1) this.#deps.schedule(this)
    this.#outputBytes += bytes.length
  }

  flush(): void {
    const wasFull = this.#outputBytes >= BACKLOG_BYTES_MAX
    const output = this.#output
    this.#output = []
    this.#outputBytes = 0
    if (!this.#socket.writable) return
    const target = (bytes: Buffer): unknown =>
      this.#webSocket === undefined ? this.#socket.write(bytes) : this.#webSocket.send(bytes)
    this.#socket.cork()
    let from = 0
    for (const [at, bytes] of output.entries()) {
      if (bytes.length <= COPY_BYTES_MAX) continue
      if (from < at) target(Buffer.concat(output.slice(from, at)))
      target(bytes)
      from = at + 1
    }
    if (from < output.length) target(Buffer.concat(output.slice(from)))
    this.#socket.uncork()
    if (wasFull) this.#listener.onWritable()
  }

  setPaused(isPaused: boolean): void {
    const source = this.#webSocket ?? this.#socket
    if (isPaused) source.pause()
    else source.resume()
  }

  /**
   * Sends what was written and closes the output, but keeps reading. With unread input, the operating system would
   * reset the connection, which may discard that output.
   */
  end(): void {
    this.flush()
    this.setPaused(false)
    this.#webSocket?.close(1_000)
    this.#socket.end()
  }

  destroy(): void {
    this.#socket.destroy()
  }

  #upgrade(head: Buffer): void {
    const socket = this.#socket
    socket.pause().unshift(head)
    const opened = (webSocket: WebSocket): void => {
      this.#webSocket = webSocket
      socket.prependListener('data', (chunk: Buffer) => {
        this.#messageBytes += chunk.length
      })
      webSocket.on('error', () => socket.destroy()).on('ping', () => this.isBackedUp && socket.destroy())
      webSocket.on('message', (data, isBinary) => {
        this.#messageBytes = 0
        if (isBinary && Buffer.isBuffer(data)) this.#listener.onData(data)
        else socket.destroy()
      })
    }
    this.#deps.upgrade().then(
      (upgrade) => socket.destroyed || upgrade(socket, opened),
      () => socket.destroy(),
    )
  }
}
