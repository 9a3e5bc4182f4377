import { fc, test } from '@fast-check/vitest'
import { describe, expect } from 'vitest'
import { EMPTY_CLOCK_HISTORY, withEntry } from '../../../src/store/common/clock-steps.ts'
import { datedSegments, RetentionClock } from '../../../src/store/commitlog/retention.ts'
import { StoreHarness } from '../consumequeue/store-harness.ts'

const HOUR_MS = 3_600_000
const YEAR_MS = 365 * 24 * HOUR_MS

/**
 * Sends `count` messages a minute after the previous ones, with a clock error of `errorMs`. Returns a time just before.
 */
function send(harness: StoreHarness, errorMs: number, count = 1): number {
  harness.clock.stall(60_000)
  harness.log.timestampMs = harness.clock.nowMs() + errorMs - 3
  harness.send(...Array.from({ length: count }, () => ({ topic: 'a', queueId: 0, keys: ['k'] })))
  return harness.clock.nowMs() - 10
}

const search = (harness: StoreHarness, timestampMs: number): Promise<number> =>
  harness.store.queueOffsetByTime('a', 0, timestampMs, 'lower')

async function countByKey(harness: StoreHarness, beginMs: number): Promise<number> {
  const query = { topic: 'a', key: 'k', maxCount: 64, beginMs, endMs: harness.clock.nowMs() }
  return (await harness.store.byKey(query)).records.length
}

const scenarios = ['running', 'restart', 'rebuild'] as const

describe.each(scenarios)('queries by time (%s)', (scenario) => {
  const settle = async (harness: StoreHarness): Promise<void> =>
    scenario === 'running' ? undefined : harness[scenario]()

  test.each([8 * HOUR_MS, YEAR_MS, -8 * HOUR_MS, -YEAR_MS])(
    'are not misled by an outlier of %i ms',
    async (errorMs) => {
      const harness = await StoreHarness.create()
      const times = [
        send(harness, 0, 300),
        send(harness, 0),
        send(harness, errorMs, 600),
        send(harness, 0),
        send(harness, 0, 300),
      ]
      await settle(harness)
      const found = await Promise.all([...times, harness.clock.nowMs() + 1].map((time) => search(harness, time)))
      // Messages stamped in the future may have been stored up to the correction; those stamped in the past count as
      // old.
      const around = errorMs > 0 ? 301 : 901
      expect(found).toEqual([0, 300, around, around, 902, 1_202])
      expect(await harness.store.queueOffsetByTime('a', 0, (times[4] ?? 0) - 1, 'upper')).toBe(901)
    },
  )

  test.each([YEAR_MS, -YEAR_MS])('find keys on both sides of an outlier of %i ms', async (errorMs) => {
    const harness = await StoreHarness.create()
    const beforeMs = send(harness, 0)
    send(harness, errorMs)
    send(harness, 0)
    const lastMs = send(harness, 0)
    await settle(harness)
    expect(await countByKey(harness, beforeMs)).toBe(errorMs > 0 ? 4 : 3)
    expect(await countByKey(harness, lastMs)).toBe(1)
  })

  test('distinguish now from 30 s ago when the outlier is the last entry', async () => {
    const harness = await StoreHarness.create()
    send(harness, 0)
    send(harness, YEAR_MS)
    await settle(harness)
    harness.clock.stall(100)
    expect(await search(harness, harness.clock.nowMs() - 20)).toBe(2)
    expect(await search(harness, harness.clock.nowMs() - 30_000)).toBe(1)
    expect(await countByKey(harness, harness.clock.nowMs() - 30_000)).toBe(1)
  })
})

test('timestamps are taken literally while the local clock is behind the queried time', async () => {
  const harness = await StoreHarness.create()
  send(harness, 0)
  const secondMs = send(harness, 0)
  harness.clock.jumpWall(-8 * HOUR_MS)
  send(harness, 0)
  expect(await search(harness, secondMs)).toBe(1)
})

const burst = fc.tuple(fc.constantFrom(0, 0, 0, -90_000, -YEAR_MS, 90_000, YEAR_MS), fc.integer({ min: 1, max: 200 }))

test.prop([fc.array(burst, { minLength: 1, maxLength: 10 })], { numRuns: 25 })(
  'a search skips no message with a plausible later timestamp, and starts at none with an earlier one',
  async (bursts) => {
    const harness = await StoreHarness.create()
    const times = bursts.map(([errorMs, count]) => send(harness, errorMs, count))
    await harness.restart()
    const stamps = harness.modelQueue('a', 0).messages.map(({ timestampMs }) => timestampMs)
    for (const time of times) {
      const found = await search(harness, time)
      expect(stamps.slice(0, found).filter((stamp) => stamp >= time && stamp <= harness.clock.nowMs())).toEqual([])
      expect(stamps[found] ?? time).toBeGreaterThanOrEqual(time)
    }
  },
)

test('a flapping clock leaves a bounded history that keeps the largest steps', () => {
  let history = withEntry(withEntry(EMPTY_CLOCK_HISTORY, 0, YEAR_MS), 1, HOUR_MS)
  for (let offset = 2; offset < 2_000; offset++) history = withEntry(history, offset, HOUR_MS + (offset % 2) * 2_000)
  expect(history.steps).toHaveLength(256)
  expect(history.steps[0]?.offset).toBe(1)
})

describe('retention', () => {
  const nowMs = 2 * YEAR_MS
  const dates = (times: readonly number[], step: { offset: number; fromMs: number; toMs: number }): number[] => {
    const segments = times.map((lastTimestampMs, at) => ({ endOffset: (at + 1) * 100, lastTimestampMs }))
    return datedSegments(segments, [step], nowMs).map(({ lastTimestampMs }) => nowMs - lastTimestampMs)
  }

  test('is not blocked by a segment that ends with a timestamp in the future', () => {
    const step = { offset: 100, fromMs: nowMs + YEAR_MS, toMs: nowMs - 900 }
    expect(dates([nowMs + YEAR_MS, nowMs - 500, nowMs - 100], step)).toEqual([500, 500, 100])
  })

  test('does not expire a fresh segment that ends with a timestamp in the past', () => {
    const step = { offset: 90, fromMs: nowMs - 900, toMs: nowMs - YEAR_MS }
    expect(dates([nowMs - YEAR_MS, nowMs - 500, nowMs - 100], step)).toEqual([500, 500, 100])
    expect(dates([nowMs - YEAR_MS, nowMs - YEAR_MS], step)).toEqual([0, 0])
  })

  test('distrusts a clock at startup by which the whole log has expired', () => {
    const now = { wallMs: nowMs, monotonicMs: 0 }
    expect(RetentionClock.atStart(now, nowMs - YEAR_MS, 72 * HOUR_MS).nowMs(now)).toBe(nowMs - YEAR_MS)
    expect(RetentionClock.atStart(now, nowMs - 48 * HOUR_MS, 72 * HOUR_MS).nowMs(now)).toBe(nowMs)
  })
})
