import { describe, expect, test } from 'vitest'
import { SlowDisk } from '../../../../src/broker/foundation/group/slow-disk.ts'

const options = { limitMs: 500, windowMs: 2000 }

/** Runs consecutive fsyncs of the given durations until `untilMs`. Returns when the disk was first found too slow. */
function run(disk: SlowDisk, durationMs: (at: number) => number, untilMs: number): number | undefined {
  let nowMs = 0
  for (let at = 0; nowMs < untilMs; at++) {
    disk.syncStarted(nowMs)
    const endMs = nowMs + durationMs(at)
    for (; nowMs < endMs; nowMs = Math.min(endMs, nowMs + 100)) if (disk.isTooSlow(nowMs)) return nowMs
    disk.syncEnded(nowMs)
    if (disk.isTooSlow(nowMs)) return nowMs
  }
  return undefined
}

describe('SlowDisk', () => {
  test('detects a slow disk two seconds after its fsyncs become slow', () => {
    const detectedMs = run(new SlowDisk(options), (at) => (at < 100 ? 2 : 600), 10_000)
    expect(detectedMs).toBeGreaterThanOrEqual(2_200)
    expect(detectedMs).toBeLessThanOrEqual(2_900)
  })

  test('detects a hung fsync just as quickly', () => {
    const disk = new SlowDisk(options)
    disk.syncStarted(0)
    expect([400, 600].map((at) => disk.isSlow(at))).toEqual([false, true])
    expect(disk.isTooSlow(1_900)).toBe(false)
    expect(disk.isTooSlow(2_000)).toBe(true)
  })

  test('ignores one slow fsync in hundreds', () => {
    expect(run(new SlowDisk(options), (at) => (at % 300 === 299 ? 600 : 5), 20_000)).toBeUndefined()
  })

  test('ignores a single slow fsync even when there are few samples', () => {
    expect(run(new SlowDisk(options), (at) => (at === 3 ? 1_500 : 100), 20_000)).toBeUndefined()
  })

  test('ignores latencies that do not exceed the limit', () => {
    expect(run(new SlowDisk(options), () => 500, 20_000)).toBeUndefined()
  })

  test('restarts the window if the disk recovers in time', () => {
    const disk = new SlowDisk(options)
    const detectedMs = run(disk, (at) => (at < 2 || at >= 1_000 ? 600 : 3), 20_000)
    // Two slow fsyncs (1.2 s), about 3 s of fast ones, then slow again.
    expect(detectedMs).toBeGreaterThanOrEqual(1_200 + 2_994 + 2_000)
  })
})
