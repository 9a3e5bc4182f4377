import { expect, test } from 'vitest'
import { Tally } from '../../../src/tools/traffic/tally.ts'

test('a fault is not charged with the time for which the application was idle before it', () => {
  const rounds = [10_000, 20_000].map((startMs) => ({ startMs, endMs: startMs + 2_000, lastTerm: 1 }))
  const tally = new Tally({ gapMs: 0 }, rounds)
  for (const atMs of [1_000, 10_300, 12_100, 23_000]) tally.mark('gapMs', 'Orders', atMs)
  expect(tally.rounds).toEqual([{ gapMs: 1_800 }, { gapMs: 3_000 }])
  expect(tally.total).toEqual({ gapMs: 10_900 })
})
