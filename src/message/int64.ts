/** Big-endian integer codecs. 64-bit values are handled as two 32-bit halves to keep BigInt off hot paths. */

const TWO_32 = 4294967296
const TWO_48 = 281474976710656

/** Writes a signed 64-bit integer. `value` is a safe integer. */
export function writeInt64(target: Uint8Array, at: number, value: number): void {
  writeInt32(target, at, Math.floor(value / TWO_32))
  writeInt32(target, at + 4, value)
}

/** Writes the low 32 bits of `value`, signed or unsigned. */
export function writeInt32(target: Uint8Array, at: number, value: number): void {
  target[at] = value >>> 24
  target[at + 1] = value >>> 16
  target[at + 2] = value >>> 8
  target[at + 3] = value
}

/*
 * The readers below skip bounds checks and read zeros past the end. Buffer's methods cost twice as much, and every node
 * parses every record.
 */

export function readInt32(source: Uint8Array, at: number): number {
  return (
    ((source[at] ?? 0) << 24) | ((source[at + 1] ?? 0) << 16) | ((source[at + 2] ?? 0) << 8) | (source[at + 3] ?? 0)
  )
}

export function readUInt32(source: Uint8Array, at: number): number {
  return readInt32(source, at) >>> 0
}

export function readUInt16(source: Uint8Array, at: number): number {
  return ((source[at] ?? 0) << 8) | (source[at + 1] ?? 0)
}

/** Reads a signed 64-bit integer. Returns NaN if it is not a safe integer, which indicates corruption. */
export function readInt64(source: Uint8Array, at: number): number {
  const high = readInt32(source, at)
  const low = readUInt32(source, at + 4)
  // Safe integers range from -(2^53 - 1) to 2^53 - 1.
  if (high >= 0x200000 || high < -0x200000 || (high === -0x200000 && low === 0)) return Number.NaN
  return high * TWO_32 + low
}

/** Whether `readInt64` would return a number. For non-negative values the first two bytes decide. */
export function isSafeInt64(source: Uint8Array, at: number): boolean {
  return readUInt16(source, at) < 0x20 || !Number.isNaN(readInt64(source, at))
}

/**
 * The smallest offset at or after `from` whose low 48 bits are `low`. Index files store only 48 bits per offset:
 * offsets grow without bound, but a log never retains 256 TiB.
 */
export function offsetFrom(low: number, from: number): number {
  // Division by a power of two is exact and cheaper than a remainder on this per-message path.
  const offset = Math.floor(from / TWO_48) * TWO_48 + low
  return offset < from ? offset + TWO_48 : offset
}

/** The largest offset at or before `until` whose low 48 bits are `low`. */
export function offsetUntil(low: number, until: number): number {
  const offset = Math.floor(until / TWO_48) * TWO_48 + low
  return offset > until ? offset - TWO_48 : offset
}
