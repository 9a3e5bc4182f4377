import { expect, test } from 'vitest'
import { Fields } from '../../src/remoting/fields.ts'
import { scanJsonHead } from '../../src/remoting/json-header.ts'

const PAIRS = String.raw`"b":"Orders","e":"12","x":"","i":"KEYS\u0001é\\\"7","k":"true"`
const javaHeader = (pairs: string, opaque = '1234'): string =>
  `{"code":310,"extFields":{${pairs}},"flag":0,"language":"JAVA","opaque":${opaque},"version":493}`

test.each([
  ['the Java layout', javaHeader(PAIRS)],
  ['extFields last', `{"code":10,"language":"GO","opaque":2147483640,"remark":"text","extFields":{${PAIRS}}}`],
  ['a negative opaque', javaHeader(PAIRS, '-12')],
  ['a duplicate opaque', javaHeader(PAIRS, '12,"opaque":34')],
  ['a duplicate field', javaHeader(`${PAIRS},"e":"34"`)],
])('the scanner agrees with JSON.parse or declines after any byte is changed in a header with %s', (_, header) => {
  const original = Buffer.from(header)
  expect(scanJsonHead(original, 0, original.length)).toBeDefined()
  for (let at = 0; at < original.length; at++) {
    for (const byte of Buffer.from('"\\09-n,}\n\u00FF', 'latin1')) {
      const bytes = Buffer.from(original).fill(byte, at, at + 1)
      const head = scanJsonHead(bytes, 0, bytes.length)
      if (head === undefined) continue
      const { code = 0, opaque = 0, remark, extFields = {} } = JSON.parse(bytes.toString())
      const fields = Fields.ofJson(bytes, head.pairs).toRecord()
      expect([head.code, head.opaque, head.remark, fields]).toEqual([code, opaque, remark, extFields])
    }
  }
})
