/**
 * Cuts a byte stream into frames. Pure: bytes in, frames out.
 *
 *   [4 length L][L bytes: 4 header word, header, body]     RocketMQ NettyDecoder, LengthFieldBasedFrameDecoder
 *
 * Nothing of a chunk is kept: the next read may take its place. Each frame is put together in memory of its own, which grows with
 * what really came, so that a length that lies costs no memory.
 */
// The global of this name is a getter, which is called for each use.
import { Buffer } from 'node:buffer'
import type { Block, BufferPool } from '../lib/buffer-pool.ts'
import { remotingErrors } from './errors.ts'

const LENGTH_BYTES = 4
const HEADER_WORD_BYTES = 4

/**
 * Takes one frame, without its length word; it holds `block`, where the frame lies in one. False stops the splitter: what follows
 * in the stream is dropped.
 */
export type OnFrame = (frame: Buffer, block: Block | undefined) => boolean

export interface FrameSplitterDeps {
  /** Of a frame with its length word. */
  readonly maxBytes: number
  readonly onFrame: OnFrame
  /** Where large frames are put together, for a taker that lets go of them. */
  readonly blocks?: BufferPool | undefined
}

/** Room for the beginning of a frame that spans chunks; it doubles with what comes, up to the frame's length. */
const ASSEMBLY_BYTES_MIN = 1024
/** Node cuts smaller buffers from one of its own, which costs next to nothing. */
const BLOCK_BYTES_MIN = 4096

const nothing = Buffer.alloc(0)
const always = (): boolean => true

export class FrameSplitter {
  readonly #deps: FrameSplitterDeps
  /** Of the frame under way: its length, as far as the `#lengthBytes` that came say it. */
  #length = 0
  #lengthBytes = 0
  /** What came behind the length: `#heldBytes` of it. Invariant: fewer than that frame has. */
  #assembly: Buffer = nothing
  #block: Block | undefined
  #heldBytes = 0
  #stopped = false

  constructor(deps: FrameSplitterDeps) {
    this.#deps = deps
  }

  /** Memory held for a frame that is not whole: at most twice what was sent of it and a kilobyte, or the block for so much. */
  get assemblyBytes(): number {
    return this.#assembly.length
  }

  /** Declared length of the incomplete frame; 0 between frames. */
  get pendingFrameBytes(): number {
    return this.#lengthBytes === LENGTH_BYTES ? this.#length : 0
  }

  /** What the incomplete frame still lacks. */
  get missingBytes(): number {
    return this.pendingFrameBytes - this.#heldBytes
  }

  /** Throws REMOTING_FRAME_TOO_LARGE or REMOTING_FRAME_MALFORMED; the stream cannot be read on after that. */
  push(chunk: Buffer): void {
    this.pushWhile(chunk, always)
  }

  /** As `push`, but asks `mayContinue` between two frames. Returns the number of bytes taken. */
  pushWhile(chunk: Buffer, mayContinue: () => boolean): number {
    let at = 0
    while (!this.#stopped && at < chunk.length) {
      if (at > 0 && this.#lengthBytes === 0 && !mayContinue()) break
      at = this.#lengthBytes < LENGTH_BYTES ? this.#takeLength(chunk, at) : this.#takeRest(chunk, at)
    }
    return at
  }

  /** Drops the incomplete frame and all further input. */
  stop(): void {
    this.#stopped = true
    this.#block?.letGo()
    this.#forget()
  }

  /** Returns where in `chunk` it goes on, as the next one does. */
  #takeLength(chunk: Buffer, at: number): number {
    const bytes = this.#lengthBytes === 0 && chunk.length - at >= LENGTH_BYTES ? LENGTH_BYTES : 1
    this.#length = bytes === 1 ? this.#length * 256 + chunk.readUInt8(at) : chunk.readUInt32BE(at)
    this.#lengthBytes += bytes
    if (this.#lengthBytes === LENGTH_BYTES) this.#checkLength()
    return at + bytes
  }

  #takeRest(chunk: Buffer, at: number): number {
    const length = this.#length
    const end = Math.min(chunk.length, at + length - this.#heldBytes)
    const bytes = this.#heldBytes + end - at
    if (bytes > this.#assembly.length) this.#grow(Math.min(Math.max(bytes * 2, ASSEMBLY_BYTES_MIN), length))
    chunk.copy(this.#assembly, this.#heldBytes, at, end)
    this.#heldBytes = bytes
    if (bytes < length) return end
    const block = this.#block
    const frame = block === undefined ? this.#assembly : this.#assembly.subarray(0, length)
    this.#forget()
    if (!this.#deps.onFrame(frame, block)) this.#stopped = true
    return end
  }

  #grow(bytes: number): void {
    const block = bytes < BLOCK_BYTES_MIN ? undefined : this.#deps.blocks?.take(bytes)
    const grown = block?.bytes ?? Buffer.allocUnsafe(bytes)
    if (this.#heldBytes > 0) this.#assembly.copy(grown, 0, 0, this.#heldBytes)
    this.#block?.letGo()
    this.#block = block
    this.#assembly = grown
  }

  #checkLength(): void {
    const { maxBytes } = this.#deps
    const length = this.#length
    const frameBytes = length + LENGTH_BYTES
    if (length >= HEADER_WORD_BYTES && frameBytes <= maxBytes) return
    this.#stopped = true
    throw frameBytes > maxBytes
      ? remotingErrors.create(
          'REMOTING_FRAME_TOO_LARGE',
          `a frame of ${frameBytes} bytes is over the limit of ${maxBytes}`,
        )
      : remotingErrors.create('REMOTING_FRAME_MALFORMED', `a frame of ${length} bytes has no room for a header`)
  }

  #forget(): void {
    this.#length = 0
    this.#lengthBytes = 0
    this.#assembly = nothing
    this.#block = undefined
    this.#heldBytes = 0
  }
}
