import { fc, it } from '@fast-check/vitest'
import { describe, expect, test } from 'vitest'
import { decodeBatch, encodeBatch } from '../../src/message/batch.ts'
import {
  decodePartResults,
  decodeSendParts,
  encodePartResults,
  encodeSendParts,
  type OutgoingPart,
  sendPartLength,
} from '../../src/message/send-parts.ts'
import { thrown } from '../support/error-code.ts'

const bytes = fc.uint8Array({ minLength: 1, maxLength: 20 }).map((array) => Buffer.from(array))
const queue = fc.record({ queueId: fc.nat() })
const common = { topic: fc.string({ maxLength: 20 }), bornMs: fc.maxSafeNat() }
const single = fc.record({
  ...common,
  isBatch: fc.constant(false),
  flag: fc.integer({ min: -(2 ** 31), max: 2 ** 31 - 1 }),
  body: bytes,
  properties: fc.string({ maxLength: 20 }),
})
const member = { flag: 7, body: Buffer.from('b'), properties: 'A\u0001é\u0002' }
const batch = fc.record({
  ...common,
  isBatch: fc.constant(true),
  flag: fc.constant(0),
  body: fc.constant(encodeBatch([member, member])),
  properties: fc.constant(''),
})

function encoded(parts: readonly OutgoingPart[]): Buffer {
  return encodeSendParts(
    parts,
    parts.reduce((sum, part) => sum + sendPartLength(part), 0),
  )
}

function part(topic: string, body: string): OutgoingPart {
  const request = { topic, bornMs: 5, isBatch: false, flag: 0, body: Buffer.from(body), properties: '' }
  return { queue: { queueId: 1 }, request }
}

const isWellFormed = ({ request }: OutgoingPart): boolean =>
  [request.topic, request.properties].every((text) => Buffer.from(text).toString() === text)

describe('multi-queue send parts', () => {
  it.prop([fc.array(fc.record({ queue, request: fc.oneof(single, batch) }).filter(isWellFormed), { maxLength: 8 })])(
    'round-trips',
    (parts) => {
      const body = encoded(parts)
      const read = decodeSendParts(body)
      expect(read.map(({ topic, queueId, bornMs }) => ({ topic, queueId, bornMs }))).toEqual(
        parts.map(({ queue: { queueId }, request: { topic, bornMs } }) => ({ topic, queueId, bornMs })),
      )
      for (const [at, { request }] of parts.entries()) {
        const messages = decodeBatch(body, read[at])
        const expected = request.isBatch ? decodeBatch(request.body) : decodeBatch(encodeBatch([request]))
        expect(messages).toEqual(expected)
      }
    },
  )

  const two = encoded([part('T', 'one'), part('U', 'two')])
  const changed = (at: number, ...values: number[]): Buffer => {
    const copy = Buffer.from(two)
    copy.set(values, at)
    return copy
  }

  test.each([
    ['a truncated body', two.subarray(0, -1)],
    ['a size below the minimum', changed(0, 0, 0, 0, 17)],
    ['a negative size', changed(0, 0xff)],
    ['a topic longer than its part', changed(16, 0xff, 0xff)],
    ['an unsafe born timestamp', changed(8, 0x7f, 0xff)],
    ['arbitrary text', Buffer.from('some text')],
  ])('rejects %s with MESSAGE_BAD_BATCH', (_what, body) => {
    expect(thrown(() => decodeSendParts(body))).toBe('MESSAGE_BAD_BATCH')
  })

  test('rejects too many parts with MESSAGE_BAD_BATCH', () => {
    expect(decodeSendParts(two, 2)).toHaveLength(2)
    expect(thrown(() => decodeSendParts(two, 1))).toBe('MESSAGE_BAD_BATCH')
  })
})

describe('multi-queue send results', () => {
  const stored = fc.record({
    code: fc.constantFrom(0, 10, 11, 12),
    queueId: fc.nat(),
    queueOffset: fc.maxSafeNat(),
    offsets: fc.array(fc.maxSafeNat(), { minLength: 1, maxLength: 5 }),
  })
  const rejected = fc.record({
    code: fc.constantFrom(1, 2, 13, 14, 16, 17, 1500),
    remark: fc.string({ maxLength: 20 }).filter((text) => Buffer.from(text).toString() === text),
  })

  it.prop([fc.array(fc.oneof(stored, rejected), { maxLength: 8 })])('round-trips', (results) => {
    expect(decodePartResults(encodePartResults(results), results.length)).toEqual(results)
  })

  const body = encodePartResults([{ code: 16, remark: 'no' }])

  test.each([
    ['too few results', body, 2],
    ['too many results', Buffer.concat([body, body]), 1],
    ['a truncated body', body.subarray(0, -1), 1],
    ['a negative length', Buffer.from([0, 0, 0, 16, 0xff, 0xff, 0xff, 0xff]), 1],
  ])('rejects %s with MESSAGE_BAD_BATCH', (_what, bad, count) => {
    expect(thrown(() => decodePartResults(bad, count))).toBe('MESSAGE_BAD_BATCH')
  })
})
