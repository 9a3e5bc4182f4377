import { fc, test as propertyTest } from '@fast-check/vitest'
import { describe, expect, test } from 'vitest'
import { encodeFixed, decodeFixed } from '../../../../src/broker/foundation/peers/raft-layout.ts'
import type { Append, AppendReply } from '../../../../src/raft/protocol/message.ts'

const number = fc.maxSafeNat()
const endpoints = { from: fc.constant('n0'), to: fc.constant('n1') }
const run = fc.record({ term: number, first: number, last: number })

const append: fc.Arbitrary<Append> = fc.record({
  type: fc.constant('append'),
  ...endpoints,
  term: number,
  session: number,
  prevIndex: number,
  prevTerm: number,
  runs: fc.array(run, { maxLength: 4 }),
  memberships: fc.constant([]),
  commit: number,
  durable: fc.boolean(),
})

const reply: fc.Arbitrary<AppendReply> = fc.record({
  type: fc.constant('appendReply'),
  ...endpoints,
  term: number,
  session: number,
  match: number,
  end: number,
  durable: number,
  syncIncarnation: number,
})

describe('the fixed layout of Raft messages', () => {
  propertyTest.prop([fc.oneof(append, reply)])('round-trips appends and their replies', (message) => {
    const bytes = encodeFixed(message)
    expect(bytes && decodeFixed(bytes, 'n0', 'n1')).toEqual(message)
  })

  test('is not used for other messages or for an append with a membership', async () => {
    const membership = { voters: ['n0'], outgoing: [], learners: [] }
    const [sample] = await fc.sample(append, { numRuns: 1 })
    if (sample === undefined) throw new Error('the sample is empty')
    expect(encodeFixed({ ...sample, memberships: [{ index: 1, membership }] })).toBeUndefined()
    expect(encodeFixed({ type: 'stale', from: 'n0', to: 'n1', term: 1 })).toBeUndefined()
  })

  test('rejects malformed bytes', () => {
    const bytes = [Buffer.alloc(0), Buffer.from([1]), Buffer.from([2, 0]), Buffer.alloc(50, 1), Buffer.alloc(49, 3)]
    for (const malformed of bytes) {
      expect(() => decodeFixed(malformed, 'n0', 'n1')).toThrow(expect.objectContaining({ code: 'PEER_BAD_FRAME' }))
    }
  })
})
