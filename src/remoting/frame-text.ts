/**
 * Writes numbers and strings into frames. Short values are written bytewise, which is cheaper than a native call. The
 * string and number writers return the end position.
 */

/** `-1.7976931348623157e+308` */
export const NUMBER_BYTES_MAX = 25
/** Longer strings are written with `Buffer.write`. */
const SHORT_TEXT = 24
const QUOTE = 0x22
const BACKSLASH = 0x5c
const SPACE = 0x20
const LAST_ASCII = 0x7e

/**
 * `text.charCodeAt(at)` becomes megamorphic across V8's string representations (cons, sliced, two-byte, …), which
 * doubles the time to write a header.
 */
function unitAt(text: string, at: number): number {
  return String.prototype.charCodeAt.call(text, at)
}

export function writeBytes(block: Buffer, at: number, bytes: Uint8Array): number {
  block.set(bytes, at)
  return at + bytes.length
}

/** `text` as UTF-8. */
export function writeText(block: Buffer, at: number, text: string): number {
  const length = text.length
  if (length > SHORT_TEXT) return at + block.write(text, at)
  for (let i = 0; i < length; i++) {
    const unit = unitAt(text, i)
    if (unit > 0x7f) return at + block.write(text, at)
    block[at + i] = unit
  }
  return at + length
}

export function writeValue(block: Buffer, at: number, value: string | number | boolean): number {
  if (typeof value === 'string') return writeText(block, at, value)
  if (typeof value === 'number' && Number.isSafeInteger(value) && value >= 0) return writeDigits(block, at, value)
  return writeText(block, at, String(value))
}

function writeDigits(block: Buffer, at: number, value: number): number {
  let digits = 1
  for (let bound = 10; bound <= value; bound *= 10) digits += 1
  let rest = value
  let i = at + digits - 1
  // Division above 32 bits uses floating point, so split off nine digits at a time.
  while (rest > 0x7fffffff) {
    const high = Math.floor(rest / 1e9)
    let low = rest - high * 1e9
    for (let k = 0; k < 9; k++) {
      const quotient = (low / 10) | 0
      block[i--] = 48 + low - quotient * 10
      low = quotient
    }
    rest = high
  }
  do {
    const quotient = (rest / 10) | 0
    block[i--] = 48 + rest - quotient * 10
    rest = quotient
  } while (i >= at)
  return at + digits
}

export function writeInt32(block: Buffer, at: number, value: number): void {
  block[at] = value >>> 24
  block[at + 1] = value >>> 16
  block[at + 2] = value >>> 8
  block[at + 3] = value
}

/** Writes `value` as a JSON string. A string needs at most `6 × length + 2` bytes. */
export function writeQuoted(block: Buffer, at: number, value: string | number | boolean): number {
  block[at] = QUOTE
  const end = typeof value === 'string' ? writePlain(block, at + 1, value) : writeValue(block, at + 1, value)
  if (end < 0) return at + block.write(JSON.stringify(value), at)
  block[end] = QUOTE
  return end + 1
}

/** Returns -1 if `text` is not ASCII or needs escaping. */
function writePlain(block: Buffer, at: number, text: string): number {
  const length = text.length
  for (let i = 0; i < length; i++) {
    const unit = unitAt(text, i)
    if (unit < SPACE || unit > LAST_ASCII || unit === QUOTE || unit === BACKSLASH) return -1
    block[at + i] = unit
  }
  return at + length
}
