/**
 * A stream of bytes from one thread to another, in shared memory. Neither side ever blocks. A side that has nothing to
 * do sets a flag, and the other side learns from `publish` or `consume` that it must wake it.
 */
import { Buffer } from 'node:buffer'
import { assert } from '../../lib/assert.ts'

/** Indexes of the control words. The two positions are in different cache lines, because each side writes one. */
const WRITTEN = 0
const READER_IS_AWAKE = 1
const CONSUMED = 16
const WRITER_IS_WAITING = 17
const CONTROL_BYTES = 128

/** `capacity` is a power of two, so that the positions stay valid when they wrap at 2^32. */
export function ringMemory(capacity: number): SharedArrayBuffer {
  assert(Number.isInteger(Math.log2(capacity)), 'the capacity of a ring must be a power of two')
  return new SharedArrayBuffer(CONTROL_BYTES + capacity)
}

export class RingWriter {
  readonly #control: Int32Array
  readonly #bytes: Buffer
  #written = 0
  #published = 0
  /** As last read from the control words. */
  #consumed = 0

  constructor(memory: SharedArrayBuffer) {
    this.#control = new Int32Array(memory, 0, CONTROL_BYTES / 4)
    this.#bytes = Buffer.from(memory, CONTROL_BYTES)
  }

  get unpublishedBytes(): number {
    return (this.#written - this.#published) | 0
  }

  /** Copies what fits of the first `end` bytes, and returns that length. For the rest, the reader wakes this side. */
  write(source: Buffer, end = source.length): number {
    const capacity = this.#bytes.length
    const length = Math.min(end, this.#roomFor(end))
    const at = this.#written & (capacity - 1)
    const beforeWrap = Math.min(length, capacity - at)
    source.copy(this.#bytes, at, 0, beforeWrap)
    if (beforeWrap < length) source.copy(this.#bytes, 0, beforeWrap, length)
    this.#written = (this.#written + length) | 0
    return length
  }

  /** Lets the reader see what has been written. Returns true if it must be woken. */
  publish(): boolean {
    if (this.#published === this.#written) return false
    this.#published = this.#written
    Atomics.store(this.#control, WRITTEN, this.#written)
    return Atomics.exchange(this.#control, READER_IS_AWAKE, 1) === 0
  }

  get #room(): number {
    return this.#bytes.length - ((this.#written - this.#consumed) | 0)
  }

  #roomFor(length: number): number {
    if (this.#room < length) this.#consumed = Atomics.load(this.#control, CONSUMED)
    if (this.#room >= length) return this.#room
    // The position is read again after the flag is set, because the reader may have finished in between.
    Atomics.store(this.#control, WRITER_IS_WAITING, 1)
    this.#consumed = Atomics.load(this.#control, CONSUMED)
    return this.#room
  }
}

export class RingReader {
  readonly #control: Int32Array
  readonly #bytes: Buffer
  #consumed = 0

  constructor(memory: SharedArrayBuffer) {
    this.#control = new Int32Array(memory, 0, CONTROL_BYTES / 4)
    this.#bytes = Buffer.from(memory, CONTROL_BYTES)
  }

  /** The next published bytes, up to the end of the memory. They are valid until they are consumed. */
  peek(): Buffer {
    const at = this.#consumed & (this.#bytes.length - 1)
    return this.#bytes.subarray(at, at + this.#unread())
  }

  /** Returns true if the writer must be woken. */
  consume(length: number): boolean {
    this.#consumed = (this.#consumed + length) | 0
    Atomics.store(this.#control, CONSUMED, this.#consumed)
    return Atomics.exchange(this.#control, WRITER_IS_WAITING, 0) === 1
  }

  /** Asks the writer to wake this side. Returns false if there is input, which must be read first. */
  sleep(): boolean {
    if (this.#unread() > 0) return false
    Atomics.store(this.#control, READER_IS_AWAKE, 0)
    // The writer may have published before it could see the flag.
    return this.#unread() === 0
  }

  #unread(): number {
    return (Atomics.load(this.#control, WRITTEN) - this.#consumed) | 0
  }
}
