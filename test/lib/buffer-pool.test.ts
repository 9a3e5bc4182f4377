import { fc, it } from '@fast-check/vitest'
import { describe, expect, test } from 'vitest'
import { type Block, BufferPool, Loan } from '../../src/lib/buffer-pool.ts'

const KIB = 1024

describe('Block', () => {
  test('is reused only after the last reference is released', () => {
    const blocks = new BufferPool(64 * KIB)
    const block = blocks.take(8 * KIB)
    block.hold()
    block.letGo()
    expect(blocks.take(8 * KIB).bytes).not.toBe(block.bytes)
    block.letGo()
    expect(blocks.take(8 * KIB).bytes).toBe(block.bytes)
  })

  test('is not reused after dropSpare', () => {
    const blocks = new BufferPool(64 * KIB)
    const block = blocks.take(8 * KIB)
    block.letGo()
    blocks.dropSpare()
    expect(blocks.take(8 * KIB).bytes).not.toBe(block.bytes)
  })

  test('cannot be retained or released after its last release', () => {
    const block = new BufferPool(64 * KIB).take(KIB)
    block.letGo()
    expect(() => block.hold()).toThrow(expect.objectContaining({ code: 'RMQ_ASSERTION' }))
    expect(() => block.letGo()).toThrow(expect.objectContaining({ code: 'RMQ_ASSERTION' }))
  })

  it.prop([fc.array(fc.tuple(fc.integer({ min: 1, max: 100 * KIB }), fc.boolean()))])(
    'is large enough, not oversized, and never shared',
    (steps) => {
      const blocks = new BufferPool(256 * KIB)
      const held: Block[] = []
      for (const [length, isKept] of steps) {
        const block = blocks.take(length)
        expect(block.bytes.length).toBeGreaterThanOrEqual(length)
        expect(block.bytes.length).toBeLessThanOrEqual(1.5 * length + 4 * KIB)
        expect(held.some(({ bytes }) => bytes.buffer === block.bytes.buffer)).toBe(false)
        if (isKept) held.push(block)
        else block.letGo()
      }
    },
  )
})

test('keeps the newest free blocks up to the limit and drops larger ones', () => {
  const blocks = new BufferPool(16 * KIB)
  const taken = [8, 8, 8, 32].map((kibibytes) => blocks.take(kibibytes * KIB))
  for (const block of taken) block.letGo()
  const again = [8, 8, 8, 32].map((kibibytes) => blocks.take(kibibytes * KIB))
  expect(again.map(({ bytes }) => taken.findIndex((block) => block.bytes === bytes))).toEqual([2, 1, -1, -1])
})

test('a lease retains its blocks until it ends, and ending it is idempotent', () => {
  const blocks = new BufferPool(64 * KIB)
  const block = blocks.take(8 * KIB)
  const loan = new Loan()
  loan.add(block)
  loan.add(block)
  block.letGo()
  expect(blocks.take(8 * KIB).bytes).not.toBe(block.bytes)
  loan.end()
  loan.end()
  expect(blocks.take(8 * KIB).bytes).toBe(block.bytes)
  expect(blocks.take(8 * KIB).bytes).not.toBe(block.bytes)
})

test('blocks beyond the lease limit are never reused', () => {
  const blocks = new BufferPool(1_000 * KIB)
  const taken = Array.from({ length: 100 }, () => blocks.take(4 * KIB))
  const loan = new Loan()
  for (const block of taken) {
    loan.add(block)
    block.letGo()
  }
  const usedAgain = (): number =>
    taken.map(() => blocks.take(4 * KIB)).filter(({ bytes }) => taken.some((block) => block.bytes === bytes)).length
  expect(usedAgain()).toBe(0)
  loan.end()
  expect(usedAgain()).toBe(32)
})
