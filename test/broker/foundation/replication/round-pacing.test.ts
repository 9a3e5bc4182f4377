import { describe, expect, test } from 'vitest'
import { present } from '../../../../src/lib/assert.ts'
import { record, setup } from './proposals-fixture.ts'

/** The shares of the time in which the leader's thread is busy, and in which it runs. */
interface Load {
  readonly busy: number
  readonly cpu: number
}

const IDLE: Load = { busy: 0.3, cpu: 0.3 }
const SATURATED: Load = { busy: 1, cpu: 1 }
const PREEMPTED: Load = { busy: 0.65, cpu: 0.5 }
const STEP_MS = 0.125

/** Blocking senders whose client sends one message per step. A round takes `roundMs`. */
function blockingSenders(senders: number, load: Load, roundMs = 1) {
  const fixture = setup({ maxEntryBytes: 20_000 })
  const { proposals, clock, log } = fixture
  const state = { load, roundMs, ready: senders }
  const times = { busyMs: 0, cpuMs: 0 }
  Object.assign(clock, { threadTimes: () => ({ ...times }) })
  const message = [record('a')]
  let started = 0
  const startRounds = (): void => {
    while (started < log.entries.length) {
      const index = ++started
      clock.after(state.roundMs, () => {
        proposals.committed(index)
        proposals.applied({ index, term: log.term }, undefined)
      })
    }
  }
  /** Returns the sizes of the entries, and the longest time that a send took. */
  const run = (ms: number): { sizes: Set<number>; latencyMs: number } => {
    const first = log.entries.length
    let latencyMs = 0
    for (let step = 0; step < ms / STEP_MS; step++) {
      const sentMs = clock.monotonicMs()
      if (state.ready > 0) {
        state.ready--
        proposals.records(message, () => {
          state.ready++
          latencyMs = Math.max(latencyMs, clock.monotonicMs() - sentMs)
        })
      }
      clock.turn()
      startRounds()
      times.busyMs += state.load.busy * STEP_MS
      times.cpuMs += state.load.cpu * STEP_MS
      clock.advance(STEP_MS)
      startRounds()
    }
    return { sizes: new Set(log.entries.slice(first).map(({ entry }) => entry.records.length)), latencyMs }
  }
  run(2_200)
  return { ...fixture, state, run }
}

describe('rounds of replication', () => {
  test('start with every send while the leader has time', () => {
    const { run, proposals } = blockingSenders(16, IDLE)
    expect(run(100)).toEqual({ sizes: new Set([1]), latencyMs: 1 })
    expect(proposals.roundPeriodMs).toBe(0)
  })

  test.each([SATURATED, PREEMPTED])('are four rounds apart, and take the sends of that time, under %o', (load) => {
    const { run, proposals } = blockingSenders(64, load)
    const { sizes, latencyMs } = run(100)
    expect(sizes).toEqual(new Set([32]))
    expect(latencyMs).toBeLessThanOrEqual(5)
    expect(proposals.roundPeriodMs).toBeGreaterThanOrEqual(4)
  })

  test('stop waiting as soon as every sender is back', () => {
    // The last of them sends 1.375 ms after the first. Waiting for the spacing of 7 ms would take longer.
    expect(blockingSenders(12, SATURATED, 1.75).run(100)).toEqual({ sizes: new Set([12]), latencyMs: 3.125 })
  })

  test('never delay a single sender', () => {
    expect(blockingSenders(1, SATURATED).run(100).latencyMs).toBe(1)
  })

  test('start at once again when the load has gone', () => {
    const { run, state } = blockingSenders(64, SATURATED)
    state.load = IDLE
    run(500)
    expect(run(100)).toEqual({ sizes: new Set([1]), latencyMs: 1 })
  })

  test('are only a millisecond apart if even the best are slow', () => {
    const { sizes, latencyMs } = blockingSenders(64, SATURATED, 5).run(100)
    expect(sizes).toEqual(new Set([8]))
    expect(latencyMs).toBeLessThanOrEqual(6)
  })

  test('delay no send by more than 10 ms when they hang', () => {
    const { run, state } = blockingSenders(1_000, SATURATED)
    state.roundMs = 30
    run(200)
    expect(run(200).latencyMs).toBeGreaterThan(35)
    expect(run(200).latencyMs).toBeLessThanOrEqual(40)
  })
})

function waiting() {
  const group = blockingSenders(64, SATURATED)
  const { log, run, state, clock, send } = group
  for (const before = log.entries.length; log.entries.length === before;) run(STEP_MS)
  state.ready = -Infinity
  run(state.roundMs)
  const before = log.entries.length
  send('a')
  clock.turn()
  const proposed = (): number => log.entries.length - before
  expect(proposed()).toBe(0)
  return { ...group, proposed }
}

describe('a send that waits for other senders', () => {
  test('is proposed at the end of the spacing if they do not come', () => {
    const { clock, proposed } = waiting()
    clock.advance(3)
    expect(proposed()).toBe(1)
  })

  test('is proposed when an entry is full', () => {
    const { send, clock, proposed } = waiting()
    send('a', 1, 20_000)
    clock.turn()
    expect(proposed()).toBe(2)
  })

  test('is proposed when a command arrives', () => {
    const { proposals, clock, log } = waiting()
    void proposals.command({ table: 't', op: 'o', args: [] })
    clock.turn()
    expect(present(log.entries.at(-1), 'an entry').entry.command).toBeDefined()
  })

  test('is refused at once when the leadership ends', () => {
    const { proposals, leadership, clock, outcomes } = waiting()
    leadership.isReady = false
    proposals.roleChanged()
    clock.turn()
    expect(outcomes).toEqual(['BROKER_NOT_LEADER'])
  })
})
