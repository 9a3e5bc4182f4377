import { expect, test } from 'vitest'
import { PauseDetector } from '../../src/lib/pause-detector.ts'

test('reports a pause before the late check runs, and excludes it from the running time', () => {
  const pauses = new PauseDetector(200, 1_000)
  pauses.check(1_200)
  expect([pauses.wasPaused(1_900), pauses.wasPaused(1_901)]).toEqual([false, true])
  expect(pauses.check(9_000)).toBe(7_600)
  expect([pauses.wasPaused(9_050), pauses.runningMs(9_050)]).toEqual([false, 450])
})

test('is starved for one check after a pause, and for as long as every check is late', () => {
  const pauses = new PauseDetector(200, 0)
  const isStarvedAfter = (gapMs: number): boolean => {
    pauses.check(pauses.checkedAtMs + gapMs)
    return pauses.isStarved
  }
  expect([200, 9_000, 200, 300, 300, 300].map(isStarvedAfter)).toEqual([false, true, false, true, true, true])
})
