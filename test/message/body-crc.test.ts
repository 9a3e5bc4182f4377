import { crc32 } from 'node:zlib'
import { fc, test } from '@fast-check/vitest'
import { expect } from 'vitest'
import { bodyCrc, bodyCrcWithin } from '../../src/message/body-crc.ts'

const LONGEST = 300

test.prop([fc.uint8Array({ minLength: LONGEST + 16, maxLength: LONGEST + 16 }), fc.nat(8)], { numRuns: 20 })(
  'the checksum of a body is that of zlib without its top bit, whatever its length and wherever it lies',
  (bytes, start) => {
    const bodies = Array.from({ length: LONGEST + 1 }, (_, length) => bytes.subarray(start, start + length))
    const wanted = bodies.map((body) => crc32(body) & 0x7fffffff)
    expect(bodies.map((body) => bodyCrc(body))).toEqual(wanted)
    expect(bodies.map(({ length }) => bodyCrcWithin(bytes, start, start + length))).toEqual(wanted)
  },
)
