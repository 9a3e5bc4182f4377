/**
 * An accepted connection as a stream whose input is scheduled and whose memory is budgeted. Node's HTTP servers read
 * the handle of a real socket natively and ignore `pause`, so they must be given this stream too.
 *
 * Input arrives in small chunks, which may be retained, and only within the owner's time slice.
 */
import { Duplex } from 'node:stream'
import type { Inbound } from './inbound.ts'
import type { Intake } from './intake.ts'

export interface MemoryUser {
  /** Bytes held for this connection, other than unread input. Call `account` when they change. */
  readonly heldBytes: () => number
  /** The budget is exhausted and this connection must free memory, if necessary by closing. */
  readonly evict: () => void
}

/** Small, because a chunk is parsed without yielding, and even 4 KiB can open 300 HTTP/2 streams. */
const CHUNK_BYTES = 4_096
const SMALL_CHUNK_BYTES = 512

type Done = (error?: Error | null) => void

export class MeteredSocket extends Duplex {
  readonly inbound: Inbound
  readonly remoteAddress: string
  readonly remotePort: number | undefined
  readonly localAddress: string | undefined
  readonly localPort: number | undefined
  /** As on a `TLSSocket`. */
  readonly encrypted: boolean
  readonly #intake: Intake

  /** By default, unsent output is charged, and eviction closes the connection. */
  constructor(inbound: Inbound, user?: MemoryUser) {
    super({ allowHalfOpen: false })
    const { socket } = inbound
    this.inbound = inbound
    this.remoteAddress = inbound.remoteHost
    this.remotePort = socket.remotePort
    this.localAddress = socket.localAddress
    this.localPort = socket.localPort
    this.encrypted = 'encrypted' in socket
    const intake = inbound.openIntake({
      parser: () => ({
        assemblyBytes: 0,
        pendingFrameBytes: 0,
        missingBytes: 0,
        pushWhile: (chunk, mayContinue) => this.#deliver(chunk, mayContinue),
        stop: ignore,
      }),
      isStream: true,
      otherBytes: user?.heldBytes ?? (() => (this.destroyed ? 0 : this.writableLength)),
      evict: user?.evict ?? (() => this.disconnect()),
    })
    this.#intake = intake
    this.on('error', ignore).once('close', () => this.account())
    this.on('pause', () => intake.block(true))
    this.on('resume', () => intake.block(this.isPaused()))
    socket.on('data', (chunk: Buffer) => intake.push(chunk))
    socket.on('end', () => this.push(null))
    socket.once('close', () => {
      intake.close()
      // Release the connection's state within a time slice, because thousands of connections may close at once.
      intake.run(() => this.destroy())
    })
    socket.resume()
  }

  /** Whether the running `data` listener or task may start on another packet. If not, it continues with `run`. */
  get hasTime(): boolean {
    return this.#intake.hasTime
  }

  get isMemoryTight(): boolean {
    return this.#intake.isMemoryTight
  }

  /** See `BufferBudget.isOverShare`. */
  get isOverMemoryShare(): boolean {
    return this.#intake.isOverMemoryShare
  }

  /** Runs `task` in the owner's time slice: at once if there is time, and otherwise before further input. */
  run(task: () => void): void {
    this.#intake.run(task)
  }

  /** Charges the current `heldBytes`. May evict any connection, including this one. */
  account(): void {
    this.#intake.account()
  }

  /** Closes the connection. Unlike `destroy`, it is safe in any event handler: this stream ends in a later turn. */
  disconnect(): void {
    this.inbound.socket.destroy()
  }

  /** As on a `net.Socket`. HTTP servers call it. */
  destroySoon(): void {
    this.end(() => this.destroy())
  }

  override _read(): void {}

  override _write(chunk: Buffer, _encoding: string, done: Done): void {
    this._writev([{ chunk }], done)
  }

  override _writev(chunks: { readonly chunk: Buffer }[], done: Done): void {
    const { socket } = this.inbound
    // Write errors are ignored: after a failure the socket closes, and this stream with it.
    const written = (): void => {
      done()
      this.account()
    }
    // HTTP/2 writes each frame header separately. Copying such pieces costs less than passing each to the socket.
    if (chunks.length > 1 && this.writableLength < chunks.length * SMALL_CHUNK_BYTES) {
      return void socket.write(Buffer.concat(chunks.map(({ chunk }) => chunk)), written)
    }
    socket.cork()
    for (const [at, { chunk }] of chunks.entries()) socket.write(chunk, at === chunks.length - 1 ? written : undefined)
    socket.uncork()
  }

  override _final(done: Done): void {
    this.inbound.socket.end(() => done())
  }

  override _destroy(error: Error | null, done: Done): void {
    this.disconnect()
    done(error)
  }

  #deliver(chunk: Buffer, mayContinue: () => boolean): number {
    let at = 0
    while (at < chunk.length && !this.destroyed && (at === 0 || mayContinue())) {
      const part = chunk.subarray(at, at + CHUNK_BYTES)
      at += CHUNK_BYTES
      // Emit directly if possible: `push` could defer the listeners, and their time would then not be charged.
      if (this.readableFlowing === true && this.readableLength === 0) this.emit('data', part)
      else this.push(part)
    }
    return this.destroyed ? chunk.length : Math.min(at, chunk.length)
  }
}

function ignore(): void {}
