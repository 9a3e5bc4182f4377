/** Which sends admission control refuses. */
import { describe, expect, test } from 'vitest'
import { LogBacklog, SWEEP_PERIOD_MS } from '../../../../src/broker/foundation/replication/log-backlog.ts'
import { LogModel } from './log-model.ts'

const NO_FAILURES = { refused: 0, expired: 0, unknown: 0 }
const fast = { bytesPerMs: 100_000, flushMs: 1 }

describe.each([1, 2])('a log with %i owners that can answer in time refuses nothing', (owners) => {
  const light = { owners, perSecond: 500, bytes: 1_000 }
  const heavy = { owners, perSecond: 100, bytes: 100_000 }

  test.each([400, 1_800])('when the disk stalls for %i ms, three times', (stallMs) => {
    for (const load of [light, heavy]) {
      const model = new LogModel(fast)
      model.run(100, load)
      for (let count = 0; count < 3; count++) {
        model.stallDisk(stallMs)
        expect(model.run(stallMs + 1_000, load)).toMatchObject(NO_FAILURES)
      }
    }
  })

  test.each([400, 800])('when every flush takes %i ms', (flushMs) => {
    const model = new LogModel(fast)
    model.run(100, light)
    model.disk.flushMs = flushMs
    expect(model.run(10_000, light)).toMatchObject(NO_FAILURES)
  })

  test('in a burst after a quiet period', () => {
    const model = new LogModel({ bytesPerMs: 10_000, flushMs: 100 })
    model.run(2_000, { owners, perSecond: 20, bytes: 100 })
    expect(model.run(3_000, { owners, burst: 80, bytes: 100_000 })).toMatchObject(NO_FAILURES)
  })

  test('when its clients keep a second of work in flight', () => {
    const model = new LogModel({ bytesPerMs: 10_000, flushMs: 1 })
    expect(model.run(10_000, { owners, inFlight: 100, bytes: 100_000 })).toMatchObject(NO_FAILURES)
  })

  test.each([700, 2_100])('after a process pause of %i ms', (pauseMs) => {
    const model = new LogModel({ ...fast, flushMs: 50 })
    model.run(500, light)
    model.pauseProcess(pauseMs)
    expect(model.run(1_000, { ...light, perSecond: 5_000 })).toMatchObject(NO_FAILURES)
  })
})

test.each([
  { megabits: 100, stored: 6 },
  { megabits: 50, stored: 3 },
  { megabits: 25, stored: 1 },
])('of six 4 MB sends at $megabits Mbit/s, stores the $stored that meet their deadline', ({ megabits, stored }) => {
  const model = new LogModel({ bytesPerMs: 125 * megabits, flushMs: 1 })
  expect(model.run(3_000, { burst: 6, bytes: 4_000_000 })).toMatchObject({ stored, expired: 6 - stored })
})

describe.each([200, 2_000])('a log of %i bytes per ms under threefold overload', (bytesPerMs) => {
  /** The log stores almost 100 of these sends per second. */
  const load = (perSecond: number) => ({ perSecond, bytes: 10 * bytesPerMs })

  function overloaded(options?: ConstructorParameters<typeof LogModel>[1]) {
    const model = new LogModel({ bytesPerMs, flushMs: 1 }, options)
    model.run(1_000, load(30))
    return { model, onset: model.run(7_000, load(300)) }
  }

  test('leaves few outcomes unknown when the overload begins', () => {
    const { onset } = overloaded()
    expect(onset.stored).toBeGreaterThan(550)
    expect(onset.unknown).toBeLessThan(0.02 * 2_100)
  })

  test('stores at full throughput, refuses the excess on arrival and keeps latency bounded', () => {
    const outcomes = overloaded().model.run(20_000, load(300))
    expect(outcomes).toMatchObject({ expired: 0, unknown: 0 })
    expect(outcomes.stored).toBeGreaterThan(1_800)
    expect(outcomes.longestMs).toBeLessThan(1_400)
  })

  test('returns to low latency when the load drops, and tolerates stalls again', () => {
    const { model } = overloaded()
    model.run(4_000, load(30))
    expect(model.run(1_000, load(30)).longestMs).toBeLessThan(50)
    model.stallDisk(1_200)
    expect(model.run(3_000, load(30))).toMatchObject(NO_FAILURES)
  })

  test('stops refusing when the disk becomes fast', () => {
    const { model } = overloaded()
    model.disk.bytesPerMs = fast.bytesPerMs
    model.run(1_500, load(300))
    expect(model.run(2_000, load(300))).toMatchObject(NO_FAILURES)
  })

  test('refuses nothing on arrival without fast failure', () => {
    expect(overloaded({ queueWaitMs: Infinity }).onset.refused).toBe(0)
  })
})

test('a log that stays stalled refuses sends on arrival', () => {
  const model = new LogModel(fast)
  const load = { perSecond: 100, bytes: 1_000 }
  model.stallDisk(60_000)
  model.run(5_000, load)
  expect(model.run(5_000, load)).toMatchObject({ ...NO_FAILURES, refused: 500 })
})

test('a process whose every turn is slow refuses sends sooner', () => {
  const model = new LogModel(fast)
  model.stallDisk(60_000)
  model.run(5, { burst: 100, bytes: 1_000 })
  for (let turn = 0; turn < 6; turn++) model.pauseProcess(200)
  expect(model.run(5, { burst: 1, bytes: 1_000 }).refused).toBe(1)
})

test('the limits follow a longer proposalTimeoutMs', () => {
  const model = new LogModel(fast, { proposalTimeoutMs: 10_000 })
  model.stallDisk(7_000)
  expect(model.run(8_000, { perSecond: 100, bytes: 10_000 })).toMatchObject(NO_FAILURES)
})

describe('after an interruption of more than 2 s', () => {
  const load = { perSecond: 100, bytes: 20_000 }

  test('idle time does not lower the measured throughput', () => {
    const model = new LogModel(fast)
    model.run(500, load)
    model.stallDisk(2_100)
    model.run(2_200, load)
    model.run(1_500, { ...load, perSecond: 5 })
    expect(model.run(500, { burst: 100, bytes: 20_000 })).toMatchObject(NO_FAILURES)
  })

  test('a pause of the process is not taken for a backlog', () => {
    const model = new LogModel({ ...fast, flushMs: 50 })
    model.run(500, load)
    model.stallDisk(2_200)
    model.pauseProcess(2_100)
    expect(model.run(1_500, load)).toMatchObject(NO_FAILURES)
  })
})

test.each([
  ['goes on while the process is starved', 200, false],
  ['ends without refusals otherwise', SWEEP_PERIOD_MS, true],
])('an overload %s', (_, turnMs, isAdmitted) => {
  const backlog = new LogBacklog({ queueWaitMs: 200, proposalTimeoutMs: 2_500 })
  backlog.queued(100_000, 0)
  backlog.refused(0)
  for (let nowMs = turnMs; nowMs <= 10_000; nowMs += turnMs) backlog.check(nowMs, nowMs)
  expect(backlog.admits(1_000, 10_000)).toBe(isAdmitted)
})
