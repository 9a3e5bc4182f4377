/** The checksum that a record carries of its body (RocketMQ UtilAll.crc32): zlib's CRC-32, top bit cleared. */
import { crc32 } from 'node:zlib'
import { CRC_POLYNOMIAL } from './crc-filler.ts'

/** Up to here making a view of a body and calling zlib take longer than `shortCrc`. The call alone does not. */
const SHORT_BODY_BYTES = 192

/** At `256 * n + byte`: what `byte` with `n` zeros behind it leaves in an empty register (Kounavis and Berry, "slicing-by-8"). */
const tables = new Int32Array(8 * 256)
for (let at = 0; at < tables.length; at++) {
  let register = at < 256 ? at : (tables[at - 256] ?? 0)
  for (let bit = 0; bit < 8; bit++) register = (register >>> 1) ^ ((register & 1) === 0 ? 0 : CRC_POLYNOMIAL)
  tables[at] = register
}

export function bodyCrc(body: Uint8Array): number {
  return crc32(body) & 0x7fffffff
}

/** As `bodyCrc`, of `bytes[start, end)`: for who has no view of the body, and needs none. */
export function bodyCrcWithin(bytes: Uint8Array, start: number, end: number): number {
  return end - start > SHORT_BODY_BYTES ? bodyCrc(bytes.subarray(start, end)) : shortCrc(bytes, start, end) & 0x7fffffff
}

function shortCrc(bytes: Uint8Array, start: number, end: number): number {
  let register = -1
  let at = start
  for (; at + 8 <= end; at += 8) {
    register =
      (tables[7 * 256 + (((bytes[at] ?? 0) ^ register) & 0xff)] ?? 0) ^
      (tables[6 * 256 + (((bytes[at + 1] ?? 0) ^ (register >>> 8)) & 0xff)] ?? 0) ^
      (tables[5 * 256 + (((bytes[at + 2] ?? 0) ^ (register >>> 16)) & 0xff)] ?? 0) ^
      (tables[4 * 256 + ((bytes[at + 3] ?? 0) ^ (register >>> 24))] ?? 0) ^
      (tables[3 * 256 + (bytes[at + 4] ?? 0)] ?? 0) ^
      (tables[2 * 256 + (bytes[at + 5] ?? 0)] ?? 0) ^
      (tables[256 + (bytes[at + 6] ?? 0)] ?? 0) ^
      (tables[bytes[at + 7] ?? 0] ?? 0)
  }
  for (; at < end; at++) register = (tables[((bytes[at] ?? 0) ^ register) & 0xff] ?? 0) ^ (register >>> 8)
  return ~register
}
