import * as fc from 'fast-check'
import { pack, unpack } from 'msgpackr'
import { expect, test } from 'vitest'
import { unpackBounded } from '../../src/lib/bounded-msgpack.ts'

test('decodes plain data like msgpackr', async () => {
  const plain = fc.anything()
  await fc.assert(
    fc.property(plain, (value) => {
      expect(unpackBounded(pack(value))).toEqual(unpack(pack(value)))
    }),
  )
  const large = {
    text: 'é'.repeat(70_000),
    bytes: Buffer.alloc(300),
    list: Array.from({ length: 70_000 }, (_, at) => -at - 1),
  }
  expect(unpackBounded(pack(large))).toEqual(large)
})

test.each([
  ['deep nesting', Buffer.alloc(8_000_000, 0x91), 'nested deeper'],
  ['an oversized array length', Buffer.from('ddffffffff', 'hex'), 'more than'],
  ['an oversized map length', Buffer.from('dfffffffff', 'hex'), 'more than'],
  ['an oversized string length', Buffer.from('dbffffffff', 'hex'), 'but the input has'],
  ['a record definition', Buffer.from('d4724090', 'hex'), 'extensions'],
  ['a typed array', Buffer.from('c7017401', 'hex'), 'extensions'],
  ['trailing bytes', Buffer.from('0101', 'hex'), 'but the input has'],
  ['nothing', Buffer.alloc(0), 'truncated'],
])('rejects %s before decoding', (_, bytes, reason) => {
  expect(() => unpackBounded(bytes)).toThrow(reason)
})
