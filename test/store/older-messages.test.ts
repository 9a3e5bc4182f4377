import { expect, test } from 'vitest'
import { chained, type OlderMessages } from '../../src/store/older-messages.ts'

/** Each message has its queueOffset as its store time. */
function provider(...queueOffsets: number[]): OlderMessages {
  const within = (from: number, end: number): number[] => queueOffsets.filter((one) => from <= one && one < end)
  return {
    keeps: () => true,
    minQueueOffset: () => queueOffsets[0] ?? 0,
    read: ({ queueOffset }, end) => ({
      slices: [],
      bytes: 0,
      count: within(queueOffset, end).length,
      nextQueueOffset: end,
    }),
    count: ({ from, end }) => within(from, end).length,
    firstTime: ({ from, end }) => Promise.resolve(within(from, end)[0]),
    firstAtTime: ({ from, end }, timestampMs) => Promise.resolve(within(Math.max(from, timestampMs), end)[0]),
    byKey: () => Promise.resolve([]),
    recordAt: () => Promise.resolve(undefined),
  }
}

test('the second of two chained providers takes over at its minimum', async () => {
  const both = chained(provider(2, 5, 11), provider(10, 11, 12))
  const queue = { topic: 'T', queueId: 0 }
  const read = (queueOffset: number) => both.read({ ...queue, queueOffset, maxCount: 9, maxBytes: 9 }, 13)
  expect(both.minQueueOffset('T', 0)).toBe(2)
  expect([read(2), read(10)]).toMatchObject([{ count: 2, nextQueueOffset: 10 }, { count: 3 }])
  expect(both.count?.({ ...queue, from: 3, end: 13 })).toBe(4)
  expect(await both.firstTime({ ...queue, from: 6, end: 13 })).toBe(10)
  expect(await both.firstAtTime({ ...queue, from: 0, end: 13 }, 3)).toBe(5)
})
