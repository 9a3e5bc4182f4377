/**
 * Splits a byte stream into length-prefixed frames. Performs no I/O.
 *
 *   [4 length L][L bytes: 4 header word, header, body]     RocketMQ NettyDecoder, LengthFieldBasedFrameDecoder
 *
 * Chunks are not retained, because the next read may overwrite them. Each frame is assembled in a separate buffer that
 * grows with the bytes actually received, so a forged length does not allocate memory.
 */
// The global `Buffer` is a getter that would run on every use.
import { Buffer } from 'node:buffer'
import { crc32 } from 'node:zlib'
import type { Block, BufferPool } from '../lib/buffer-pool.ts'
import { damagedFrame, remotingErrors } from './errors.ts'
import { startsCheckedFrame } from './frame-checksum.ts'

const LENGTH_BYTES = 4
const HEADER_WORD_BYTES = 4

/**
 * Receives a frame without its length prefix, and takes ownership of `block` if the frame is pooled. Returning false
 * stops the splitter and discards the rest of the stream.
 */
export type OnFrame = (frame: Buffer, block: Block | undefined) => boolean

export interface FrameSplitterDeps {
  /** Maximum frame size, including the length prefix. */
  readonly maxBytes: number
  readonly onFrame: OnFrame
  /** Pool for large frames. Set it only if the receiver releases them. */
  readonly blocks?: BufferPool | undefined
  /** The start of a checked frame that its checksum covers, if the rest may have its own. It gets unverified bytes. */
  readonly checkedPart?: (frame: Buffer) => Buffer
}

/** Initial buffer size for a frame that spans chunks. The buffer doubles as needed, up to the frame's length. */
const ASSEMBLY_BYTES_MIN = 1024
/** Node serves smaller buffers cheaply from its internal pool. */
export const BLOCK_BYTES_MIN = 4096

const EMPTY = Buffer.alloc(0)
const always = (): boolean => true

export class FrameSplitter {
  /** Whether the other side may start to send checked frames (`frame-checksum.ts`). */
  acceptsChecks = false
  readonly #deps: FrameSplitterDeps
  /** The current frame's length, accumulated from the `#lengthBytes` prefix bytes received so far. */
  #length = 0
  #lengthBytes = 0
  /** Holds the first `#heldBytes` of the current frame. Invariant: the frame is incomplete. */
  #assembly: Buffer = EMPTY
  #block: Block | undefined
  #heldBytes = 0
  #stopped = false
  #isChecked = false
  /** The two words before the length of a checked frame, and how many of them have been read. */
  #complement = 0
  #crc = 0
  #checkWords = 0

  constructor(deps: FrameSplitterDeps) {
    this.#deps = deps
  }

  /** Whether a checked frame has arrived. All further frames must then be checked. */
  get isChecked(): boolean {
    return this.#isChecked
  }

  /** Memory held for the incomplete frame: at most twice the bytes received or 1 KiB, rounded up to a pool block. */
  get assemblyBytes(): number {
    return this.#assembly.length
  }

  get isBetweenFrames(): boolean {
    return this.#lengthBytes === 0
  }

  /** Declared length of the incomplete frame; 0 between frames. */
  get pendingFrameBytes(): number {
    return this.#lengthBytes === LENGTH_BYTES ? this.#length : 0
  }

  /** Bytes needed to complete the current frame. */
  get missingBytes(): number {
    return this.pendingFrameBytes - this.#heldBytes
  }

  /** Throws REMOTING_FRAME_TOO_LARGE, _MALFORMED or _DAMAGED, after which the stream is unusable. */
  push(chunk: Buffer): void {
    this.pushWhile(chunk, always)
  }

  /** Like `push`, but checks `mayContinue` between frames. Returns the number of bytes consumed. */
  pushWhile(chunk: Buffer, mayContinue: () => boolean): number {
    let at = 0
    while (!this.#stopped && at < chunk.length) {
      if (at > 0 && this.#lengthBytes === 0 && !mayContinue()) break
      at = this.#lengthBytes < LENGTH_BYTES ? this.#readLength(chunk, at) : this.#readPayload(chunk, at)
    }
    return at
  }

  /** Drops the incomplete frame and all further input. */
  stop(): void {
    this.#stopped = true
    this.#block?.release()
    this.#reset()
  }

  /** Returns the next position in `chunk`. */
  #readLength(chunk: Buffer, at: number): number {
    const bytes = this.#lengthBytes === 0 && chunk.length - at >= LENGTH_BYTES ? LENGTH_BYTES : 1
    this.#length = bytes === 1 ? this.#length * 256 + chunk.readUInt8(at) : chunk.readUInt32BE(at)
    this.#lengthBytes += bytes
    if (this.#lengthBytes < LENGTH_BYTES) return at + bytes
    if (this.acceptsChecks && (this.#isChecked || startsCheckedFrame(this.#length))) this.#readCheckWord()
    else this.#checkLength()
    return at + bytes
  }

  /** Takes the word in `#length` as the next of the three that start a checked frame. */
  #readCheckWord(): void {
    const word = this.#length
    const position = this.#checkWords
    this.#isChecked = true
    this.#checkWords = (position + 1) % 3
    if (position === 2) {
      if (~word !== this.#complement) this.#damaged('the length of a frame does not match its complement')
      return this.#checkLength()
    }
    if (position === 0) this.#complement = word | 0
    else this.#crc = word
    this.#length = 0
    this.#lengthBytes = 0
  }

  #damaged(reason: string): never {
    this.stop()
    throw damagedFrame(reason)
  }

  #readPayload(chunk: Buffer, at: number): number {
    const length = this.#length
    const end = Math.min(chunk.length, at + length - this.#heldBytes)
    const bytes = this.#heldBytes + end - at
    if (bytes > this.#assembly.length) this.#grow(Math.min(Math.max(bytes * 2, ASSEMBLY_BYTES_MIN), length))
    chunk.copy(this.#assembly, this.#heldBytes, at, end)
    this.#heldBytes = bytes
    if (bytes < length) return end
    const block = this.#block
    const frame = block === undefined ? this.#assembly : this.#assembly.subarray(0, length)
    if (this.#isChecked && crc32(this.#deps.checkedPart?.(frame) ?? frame) !== this.#crc) {
      this.#damaged(`a frame of ${length} bytes does not match its checksum`)
    }
    this.#reset()
    if (!this.#deps.onFrame(frame, block)) this.#stopped = true
    return end
  }

  #grow(bytes: number): void {
    const block = bytes < BLOCK_BYTES_MIN ? undefined : this.#deps.blocks?.acquire(bytes)
    const grown = block?.bytes ?? Buffer.allocUnsafe(bytes)
    if (this.#heldBytes > 0) this.#assembly.copy(grown, 0, 0, this.#heldBytes)
    this.#block?.release()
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
          `a frame of ${frameBytes} bytes exceeds the limit of ${maxBytes}`,
        )
      : remotingErrors.create('REMOTING_FRAME_MALFORMED', `a frame of ${length} bytes is too short for a header`)
  }

  #reset(): void {
    this.#length = 0
    this.#lengthBytes = 0
    this.#assembly = EMPTY
    this.#block = undefined
    this.#heldBytes = 0
  }
}
