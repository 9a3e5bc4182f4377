/** A growable writer and a bounds-checked reader for checkpoint records. Big-endian. */
import { readInt64, writeInt32, writeInt64 } from '../../message/int64.ts'

export class ByteWriter {
  #bytes: Buffer
  #length = 0

  /** `expectedBytes` is the initial capacity. */
  constructor(expectedBytes = 4096) {
    this.#bytes = Buffer.allocUnsafeSlow(expectedBytes)
  }

  get length(): number {
    return this.#length
  }

  u8(value: number): void {
    this.#ensureCapacity(1)
    this.#bytes[this.#length++] = value
  }

  u32(value: number): void {
    this.#ensureCapacity(4)
    writeInt32(this.#bytes, this.#length, value)
    this.#length += 4
  }

  /** Overwrites what `u32` wrote at `at`. */
  setU32(at: number, value: number): void {
    writeInt32(this.#bytes, at, value)
  }

  i64(value: number): void {
    this.#ensureCapacity(8)
    writeInt64(this.#bytes, this.#length, value)
    this.#length += 8
  }

  /** Writes a 2-byte length followed by UTF-8. */
  text(value: string): void {
    const length = Buffer.byteLength(value)
    this.#ensureCapacity(2 + length)
    this.#bytes.writeUInt16BE(length, this.#length)
    this.#bytes.write(value, this.#length + 2)
    this.#length += 2 + length
  }

  bytes(value: Uint8Array): void {
    this.#ensureCapacity(value.length)
    this.#bytes.set(value, this.#length)
    this.#length += value.length
  }

  take(): Buffer {
    return this.#bytes.subarray(0, this.#length)
  }

  #ensureCapacity(length: number): void {
    if (this.#length + length <= this.#bytes.length) return
    const bytes = Buffer.allocUnsafeSlow(Math.max(this.#bytes.length * 2, this.#length + length))
    bytes.set(this.#bytes.subarray(0, this.#length))
    this.#bytes = bytes
  }
}

/** Reads sequentially. Throws a `RangeError` on truncated input or an unsafe integer. */
export class ByteReader {
  readonly #bytes: Buffer
  #at = 0

  constructor(bytes: Buffer) {
    this.#bytes = bytes
  }

  get remaining(): number {
    return this.#bytes.length - this.#at
  }

  u8(): number {
    return this.#bytes.readUInt8(this.#advance(1))
  }

  u32(): number {
    return this.#bytes.readUInt32BE(this.#advance(4))
  }

  i32(): number {
    return this.#bytes.readInt32BE(this.#advance(4))
  }

  i64(): number {
    const value = readInt64(this.#bytes, this.#advance(8))
    if (Number.isNaN(value)) throw new RangeError('the value is not a safe integer')
    return value
  }

  text(): string {
    const length = this.#bytes.readUInt16BE(this.#advance(2))
    const start = this.#advance(length)
    return this.#bytes.toString('utf8', start, start + length)
  }

  bytes(length: number): Buffer {
    const start = this.#advance(length)
    return this.#bytes.subarray(start, start + length)
  }

  rest(): Buffer {
    return this.bytes(this.#bytes.length - this.#at)
  }

  #advance(length: number): number {
    const at = this.#at
    if (length > this.#bytes.length - at) throw new RangeError('unexpected end of input')
    this.#at = at + length
    return at
  }
}
