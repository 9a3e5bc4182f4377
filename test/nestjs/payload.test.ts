import { expect, test } from 'vitest'
import { topicNameError } from '../../src/message/topic-name.ts'
import { decodePayload, decodeReply, encodePayload, encodeReply, type Encoded } from '../../src/nestjs/payload.ts'
import { topicOf } from '../../src/nestjs/topics.ts'

const received = ({ body, properties }: Encoded) => ({
  body: Buffer.from(body),
  properties: new Map(Object.entries(properties)),
})

test('maps patterns to topic names that never change', () => {
  const patterns = ['Orders', 7, 'order.created', { cmd: 'sum' }]
  expect(patterns.map(topicOf)).toMatchInlineSnapshot(`
    [
      "Orders",
      "7",
      "order_created-a9a59a2f7a38",
      "cmd_sum-fa70bbc72266",
    ]
  `)
  expect(topicOf({ a: 1, b: { c: 2, d: 3 } })).toBe(topicOf({ b: { d: 3, c: 2 }, a: 1 }))
})

test('maps distinct patterns to distinct valid topics', () => {
  const long = 'x'.repeat(500)
  const patterns = [
    'a.b',
    'a/b',
    'a_b',
    'a b',
    '',
    ' ',
    '订单',
    '发票',
    `${long}1`,
    `${long}2`,
    1.5,
    { a: 1 },
    { a: '1' },
  ]
  const topics = patterns.map(topicOf)
  expect(new Set(topics).size).toBe(patterns.length)
  expect(topics.flatMap((topic) => topicNameError(topic) ?? [])).toEqual([])
})

test.each([/orders/, undefined, null, true])('rejects the pattern %s', (pattern) => {
  expect(() => topicOf(pattern)).toThrow('pattern must be a string, a number or a plain object')
})

test.each([
  [{ a: [1] }],
  [[]],
  [0],
  [false],
  [null],
  [undefined],
  [''],
  ['42'],
  ['{"a":1}'],
  [Buffer.of(0xff)],
  [Buffer.alloc(0)],
])('preserves the payload %j in a non-empty body', (value) => {
  const encoded = encodePayload(value, undefined)
  expect(encoded.body.length).toBeGreaterThan(0)
  expect(decodePayload(received(encoded), undefined)).toStrictEqual(value)
})

test.each([
  ['{"a":1}', { a: 1 }],
  ['[not json', '[not json'],
  ['42', '42'],
  [Buffer.of(0xff), Buffer.of(0xff)],
])('decodes %j without a content type', (body, expected) => {
  expect(decodePayload(received({ body, properties: {} }), undefined)).toEqual(expected)
})

test.each([undefined, null, 0, ''])('reports the falsy error %j as an error', (err) => {
  const packet = decodeReply(received(encodeReply({ err }, 0, undefined)), undefined)
  expect(packet.err).toEqual({ status: 'error', message: 'Internal server error' })
})
