/** A client's byte stream: plain MQTT, or MQTT in WebSocket frames. Small writes of one turn are sent together. */
import type { WebSocket } from 'ws'
import type { Clock } from '../../lib/clock.ts'
import type { StreamSocket } from '../../net/sockets.ts'
import type { Upgrade } from './websocket.ts'

export interface ChannelListener {
  /** `chunk` is valid only during the call. It is empty if only a part of a WebSocket message has arrived. */
  onData(chunk: Buffer): void
  onWritable(): void
  onClosed(): void
}

export interface ChannelDeps {
  readonly clock: Clock
  readonly upgrade: () => Promise<Upgrade>
  /** Calls `channel.flush` soon. */
  readonly schedule: (channel: Channel) => void
}

const HTTP_GET = 0x47
/** Larger buffers are written without a copy. */
const COPY_BYTES_MAX = 8_192
const BACKLOG_BYTES_MAX = 65_536
/** A larger WebSocket message is passed on in parts, one per turn, because it may hold millions of packets. */
const PART_BYTES = 65_536
const EMPTY = Buffer.alloc(0)

export class Channel {
  readonly #socket: StreamSocket
  readonly #deps: ChannelDeps
  readonly #listener: ChannelListener
  #webSocket: WebSocket | undefined
  #output: Buffer[] = []
  #outputBytes = 0
  /** The received part of an incomplete WebSocket message. */
  #messageBytes = 0
  /** WebSocket input that the listener has not seen yet. */
  readonly #parts: Buffer[] = []
  #partBytes = 0
  #isPartScheduled = false
  #isPaused = false
  #isClosed = false

  constructor(socket: StreamSocket, listener: ChannelListener, deps: ChannelDeps) {
    this.#socket = socket
    this.#deps = deps
    this.#listener = listener
    socket
      .on('error', ignore)
      .on('drain', () => listener.onWritable())
      .on('close', () => {
        this.#isClosed = true
        if (this.#parts.length === 0) listener.onClosed()
      })
    socket.once('data', (chunk: Buffer) => {
      if (chunk[0] === HTTP_GET) return this.#upgrade(Buffer.from(chunk))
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
    return this.#messageBytes + this.#partBytes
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
    this.#isPaused = isPaused
    this.#updateFlow()
  }

  /** Sends what was written, and keeps reading: unread input would turn the close into a reset that may discard it. */
  end(): void {
    this.flush()
    this.setPaused(false)
    this.#webSocket?.close(1_000)
    this.#socket.end()
  }

  destroy(): void {
    this.#socket.destroy()
  }

  #updateFlow(): void {
    const source = this.#webSocket ?? this.#socket
    if (this.#isPaused || this.#parts.length > 0) source.pause()
    else source.resume()
    if (this.#isPaused || this.#parts.length === 0 || this.#isPartScheduled) return
    this.#isPartScheduled = true
    this.#deps.clock.endOfTurn(() => {
      const part = this.#parts.shift() ?? EMPTY
      this.#partBytes -= part.length
      this.#listener.onData(part)
      this.#isPartScheduled = false
      if (this.#isClosed && this.#parts.length === 0) this.#listener.onClosed()
      else this.#updateFlow()
    })
  }

  #onMessage(data: Buffer): void {
    this.#messageBytes = 0
    if (this.#parts.length === 0 && data.length <= PART_BYTES) return this.#listener.onData(data)
    // The listener has seen the close.
    if (this.#isClosed && this.#parts.length === 0) return
    for (let at = 0; at < data.length; at += PART_BYTES) this.#parts.push(data.subarray(at, at + PART_BYTES))
    this.#partBytes += data.length
    this.#updateFlow()
  }

  #upgrade(head: Buffer): void {
    const socket = this.#socket
    socket.pause().unshift(head)
    const opened = (webSocket: WebSocket): void => {
      this.#webSocket = webSocket
      socket.prependListener('data', (chunk: Buffer) => (this.#messageBytes += chunk.length))
      socket.on('data', () => this.#listener.onData(EMPTY))
      webSocket.on('error', () => socket.destroy()).on('ping', () => this.isBackedUp && socket.destroy())
      webSocket.on('message', (data, isBinary) => {
        if (isBinary && Buffer.isBuffer(data)) this.#onMessage(data)
        else socket.destroy()
      })
    }
    this.#deps.upgrade().then(
      (upgrade) => socket.destroyed || upgrade(socket, opened),
      () => socket.destroy(),
    )
  }
}

function ignore(): void {}
