import { fc, it } from '@fast-check/vitest'
import { describe, expect, test } from 'vitest'
import { errorMessage } from '../../src/lib/errors.ts'
import { Fields, type HeaderRecord } from '../../src/remoting/fields.ts'
import { boolean, defineHeader, type HeaderSchema, int, string, text } from '../../src/remoting/header.ts'
import { JsonHeaderReader } from '../../src/remoting/json-header-reader.ts'
import { jsonHeaderBound, JsonHeaderWriter } from '../../src/remoting/json-header-writer.ts'

const table = { b: string.required(), e: int.required(), i: text.optional(), k: boolean.optional() }
const PAIRS = String.raw`"b":"Orders","e":"12","x":"","i":"KEYS\u0001é\\\"7","k":"true"`
const ofJava = (pairs: string, opaque = '1234'): string =>
  `{"code":310,"extFields":{${pairs}},"flag":0,"language":"JAVA","opaque":${opaque},"version":493}`
const usual = ofJava(PAIRS)
const emptyPairs = (length: number): string => Array.from({ length }, (_, i) => `"${i}":""`).join(',')
const kinds = {
  'as Java writes it': usual,
  'with its fields last': `{"code":10,"language":"GO","opaque":2147483640,"remark":"so","extFields":{${PAIRS}}}`,
  'with a negative opaque': ofJava(PAIRS, '-12'),
  'with two opaques': ofJava(PAIRS, '12,"opaque":34'),
  'without an opaque': `{"extFields":{${PAIRS}},"code":10}`,
  'with a field twice': ofJava(`${PAIRS},"e":"34"`),
  'with as many fields as a model may have': ofJava(`${emptyPairs(25)},${PAIRS}`),
  'with more fields than an integer has bits': ofJava(`${emptyPairs(33)},${PAIRS}`),
}

/** What reads one header after the other, and tells all that there is to know of each. */
function reading(): (bytes: Buffer) => string {
  const reader = new JsonHeaderReader()
  const schema = defineHeader(table)
  return (bytes) => told(reader, bytes, (fields) => decoded(schema, fields))
}

const otherSchema = defineHeader(table)
const readAlone = (bytes: Buffer): string =>
  told(new JsonHeaderReader(), bytes, (fields) => decoded(otherSchema, fields))

function told(reader: JsonHeaderReader, bytes: Buffer, decode: (fields: Fields) => unknown): string {
  const head = reader.read(bytes, 0, bytes.length)
  if (head === undefined) return 'unusual'
  const { code, language, version, opaque, flag, remark } = head
  const fields = Fields.ofJson(bytes, head)
  return JSON.stringify([code, language, version, opaque, flag, remark, decode(fields), fields.toRecord()])
}

function decoded(schema: HeaderSchema<unknown>, fields: Fields): unknown {
  try {
    return schema.decode(fields)
  } catch (error) {
    return errorMessage(error)
  }
}

function fieldsOf(reader: JsonHeaderReader, header: string): Fields {
  const bytes = Buffer.from(header)
  return Fields.ofJson(bytes, reader.read(bytes, 0, bytes.length) ?? expect.unreachable())
}

describe('a JSON header that comes after one like it', () => {
  test.each(Object.entries(kinds))('%s is read as by itself, whichever byte is another', (_, header) => {
    const first = Buffer.from(header)
    const alone = readAlone(first)
    const read = reading()
    for (let at = 0; at < first.length; at++) {
      for (const byte of Buffer.from('"\\09-n,}\n\u00FF', 'latin1')) {
        const second = Buffer.from(first).fill(byte, at, at + 1)
        expect([read(first), read(second)]).toEqual([alone, readAlone(second)])
      }
    }
  })

  test('leaves its remark, which may be of any size, out of what a codec keeps', () => {
    expect(fieldsOf(new JsonHeaderReader(), kinds['with its fields last']).json).not.toHaveProperty('remark')
  })

  test('is scanned only where it differs', () => {
    const reader = new JsonHeaderReader()
    const first = fieldsOf(reader, usual)
    const second = fieldsOf(reader, ofJava(PAIRS.replace('12', '13').replace('7', '8'), '5678'))
    expect(second.json?.pairs).toBe(first.json?.pairs)
    expect(second.json?.changed).toBe(0b1010)
  })

  it.prop([fc.array(fc.nat(5), { minLength: 10 })])(
    'has its own values, whatever is decoded or refused before',
    (order) => {
      const reader = new JsonHeaderReader()
      const other = usual.replace('Orders', 'Offers')
      const headers = [usual, other, other.replace('"12"', '"no"'), usual.replace('"12"', '"13"'), ofJava('"b":"B"')]
      const all = [...headers.map((header) => fieldsOf(reader, header)), Fields.ofRecord({ b: 'R', e: '1' })]
      const schema = defineHeader(table)
      for (const fields of order.flatMap((at) => all[at] ?? [])) {
        expect(decoded(schema, fields)).toEqual(decoded(otherSchema, Fields.ofRecord(fields.toRecord())))
      }
    },
  )
})

const mostly = <T>(value: T, ...others: T[]): fc.Arbitrary<T> =>
  fc.oneof({ weight: 12, arbitrary: fc.constant(value) }, { weight: 1, arbitrary: fc.constantFrom(...others) })
const value = mostly<HeaderRecord[string]>(
  'abcd',
  'wxyz',
  1234,
  true,
  'a"b',
  'éé',
  '',
  'x'.repeat(500),
  'y'.repeat(1100),
  undefined,
)
const command = fc.record({
  numbers: fc.record({
    code: mostly(0, 1),
    flag: mostly(1, 0),
    language: mostly(0, 1),
    version: mostly(493, 479),
    opaque: mostly(10, 11, -1, 9, 100),
  }),
  header: fc.tuple(mostly('a', 'c'), value, value).map(([name, first, b]): HeaderRecord => ({ [name]: first, b })),
  remark: mostly<string | undefined>(undefined, 'why'),
})

describe('a JSON header that goes after one like it', () => {
  test('has its own code, though it is told by the same object', () => {
    const writer = new JsonHeaderWriter()
    const block = Buffer.alloc(jsonHeaderBound({}, undefined))
    const numbers = { code: 0, flag: 1, language: 0, version: 493, opaque: 1 }
    writer.write(block, 0, numbers, {})
    numbers.code = 2
    expect(block.toString('utf8', 0, writer.write(block, 0, numbers, {}))).toContain('"code":2')
  })

  it.prop([fc.array(command, { minLength: 50 })])('is written as by itself, behind what is there', (commands) => {
    const writer = new JsonHeaderWriter()
    for (const [start, { numbers, header, remark }] of commands.entries()) {
      const writtenBy = (one: JsonHeaderWriter): string => {
        const block = Buffer.alloc(start + jsonHeaderBound(header, remark), '.')
        return block.toString('utf8', 0, one.write(block, start, numbers, header, remark))
      }
      expect(writtenBy(writer)).toBe(writtenBy(new JsonHeaderWriter()))
    }
  })
})
