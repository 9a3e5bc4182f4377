import { expect, test } from 'vitest'
import { emptyReport, type ChunkReport } from '../../sim/chunk.ts'
import { ChunksInOrder } from '../../sim/chunks-in-order.ts'

const report = (seeds: number): ChunkReport => ({ ...emptyReport, seeds })

test('releases chunks in seed order so that a resumed campaign counts no seed twice', () => {
  const chunks = new ChunksInOrder(101)
  expect(chunks.take(151, report(50)).seeds).toBe(0)
  expect(chunks.nextSeed).toBe(101)
  expect(chunks.take(101, report(50)).seeds).toBe(100)
  expect(chunks.take(201, report(7)).seeds).toBe(7)
  expect(chunks.nextSeed).toBe(208)
})
