/** Decodes msgpack from the network. A scan that allocates nothing bounds the work before the decoder runs. */
import { unpack } from 'msgpackr'

/** Deeper than any JSON body that a command may carry. */
const DEPTH_MAX = 128

/** Payload size of each fixed-size marker, from nil (0xc0) to fixext 1 (0xd4). */
const fixedBytes: Readonly<Record<number, number>> = {
  0xc0: 0,
  0xc2: 0,
  0xc3: 0,
  0xca: 4,
  0xcb: 8,
  0xd4: 2,
  0xcc: 1,
  0xcd: 2,
  0xce: 4,
  0xcf: 8,
  0xd0: 1,
  0xd1: 2,
  0xd2: 4,
  0xd3: 8,
}

/** Length-prefixed markers: the prefix width and the number of values per counted unit (0 if it counts bytes). */
const prefixed: Readonly<Record<number, readonly [width: number, valuesPerUnit: number]>> = {
  0xc4: [1, 0],
  0xc5: [2, 0],
  0xc6: [4, 0],
  0xd9: [1, 0],
  0xda: [2, 0],
  0xdb: [4, 0],
  0xdc: [2, 1],
  0xdd: [4, 1],
  0xde: [2, 2],
  0xdf: [4, 2],
}

/**
 * Throws unless `bytes` are exactly one value with at most `maxValues` values in it and no extension other than
 * `undefined`: the others let a sender define record classes, build cycles and instantiate errors or regular
 * expressions.
 */
export function unpackBounded(bytes: Uint8Array, maxValues = bytes.length): unknown {
  /** Values still expected in each enclosing container, and (`left`) in the current one. */
  const enclosing: number[] = []
  let left = 1
  let values = 1
  let at = 0
  while (left > 0) {
    const marker = bytes[at++]
    if (marker === undefined) throw new Error('msgpack is truncated')
    let children = 0
    if (marker >= 0x80 && marker < 0xa0) children = (marker & 0x0f) * (marker < 0x90 ? 2 : 1)
    else if (marker >= 0xa0 && marker < 0xc0) at += marker & 0x1f
    else if (marker >= 0xc0 && marker < 0xe0) {
      const [width = 0, valuesPerUnit = 0] = prefixed[marker] ?? []
      const fixed = width > 0 ? 0 : fixedBytes[marker]
      if (fixed === undefined || (marker === 0xd4 && bytes[at] !== 0)) {
        throw new Error('msgpack extensions are not allowed')
      }
      let length = 0
      for (const end = at + width; at < end; at++) length = length * 256 + (bytes[at] ?? 0)
      children = length * valuesPerUnit
      at += valuesPerUnit === 0 ? fixed + length : 0
    }
    left--
    if (children > 0) {
      values += children
      if (values > maxValues) throw new Error(`msgpack holds more than ${maxValues} values`)
      if (enclosing.push(left) > DEPTH_MAX) throw new Error(`msgpack is nested deeper than ${DEPTH_MAX}`)
      left = children
    }
    while (left === 0 && enclosing.length > 0) left = enclosing.pop() ?? 0
  }
  if (at !== bytes.length) throw new Error(`msgpack value has ${at} bytes, but the input has ${bytes.length}`)
  return unpack(bytes)
}
