/** Admission control on a simulated log with group commit and one flush in flight. */
import { describe, expect, test } from 'vitest'
import { LogBacklog } from '../../../../src/broker/foundation/replication/log-backlog.ts'

const RECORD_BYTES = 350
const WAIT_MS = 200

interface Record {
  readonly arrivedMs: number
  loggedMs: number
}

interface Stats {
  stored: number
  rejected: number
  /** Rejected after waiting in the queue. */
  expired: number
  /** The longest wait among those. */
  expiredWaitMs: number
  longestMs: number
}

/** Simulates arrivals, the queue, the log and the disk in steps of one millisecond. */
class Model {
  readonly backlog = new LogBacklog({ queueWaitMs: WAIT_MS })
  /** The disk's throughput, and the fixed cost of each flush. */
  bytesPerSecond: number
  flushMs: number
  nowMs = 0
  #queue: Record[] = []
  #log: Record[] = []
  #flush: { readonly count: number; readonly endMs: number } | undefined
  #stats: Stats = emptyStats()

  constructor(disk: { readonly bytesPerSecond: number; readonly flushMs: number }) {
    this.bytesPerSecond = disk.bytesPerSecond
    this.flushMs = disk.flushMs
  }

  get waiting(): number {
    return this.#queue.length + this.#log.length
  }

  /** Runs for `ms` at a fixed arrival rate or a fixed concurrency, and returns the statistics. */
  run(ms: number, load: { readonly perSecond?: number; readonly inFlight?: number }): Stats {
    this.#stats = emptyStats()
    let due = 0
    for (const endMs = this.nowMs + ms; this.nowMs < endMs; this.nowMs++) {
      due += (load.perSecond ?? 0) / 1_000
      for (; due >= 1; due--) this.#arrive()
      for (let missing = (load.inFlight ?? 0) - this.waiting; missing > 0; missing--) this.#arrive()
      this.#finish()
      this.#expire()
      this.#propose()
      this.#begin()
    }
    return this.#stats
  }

  #arrive(): void {
    if (!this.backlog.admits(RECORD_BYTES, this.nowMs)) {
      this.#stats.rejected++
      return
    }
    this.backlog.queued(RECORD_BYTES, this.nowMs)
    this.#queue.push({ arrivedMs: this.nowMs, loggedMs: 0 })
  }

  #expire(): void {
    this.backlog.check(this.nowMs)
    for (;;) {
      const waitedMs = this.nowMs - (this.#queue[0]?.arrivedMs ?? this.nowMs)
      if (waitedMs < this.backlog.queueTimeoutMs) break
      this.#queue.shift()
      this.backlog.withdrawn(RECORD_BYTES, this.nowMs)
      this.#stats.expired++
      this.#stats.expiredWaitMs = Math.max(this.#stats.expiredWaitMs, waitedMs)
    }
    const oldest = this.#log[0]
    if (oldest !== undefined) this.backlog.waited(oldest.loggedMs, this.nowMs)
  }

  #propose(): void {
    let taken = 0
    const capacity = this.backlog.capacity(this.nowMs)
    for (; taken < this.#queue.length && (taken + 1) * RECORD_BYTES <= capacity; taken++) {
      this.backlog.logged(RECORD_BYTES, this.nowMs)
    }
    for (const record of this.#queue.splice(0, taken)) this.#log.push({ ...record, loggedMs: this.nowMs })
  }

  #begin(): void {
    if (this.#flush !== undefined || this.#log.length === 0) return
    const count = this.#log.length
    this.#flush = { count, endMs: this.nowMs + this.flushMs + (count * RECORD_BYTES * 1_000) / this.bytesPerSecond }
  }

  #finish(): void {
    if (this.#flush === undefined || this.#flush.endMs > this.nowMs) return
    for (const { arrivedMs, loggedMs } of this.#log.splice(0, this.#flush.count)) {
      this.backlog.drained(RECORD_BYTES, loggedMs, this.nowMs)
      this.#stats.stored++
      this.#stats.longestMs = Math.max(this.#stats.longestMs, this.nowMs - arrivedMs)
    }
    this.#flush = undefined
  }
}

const emptyStats = (): Stats => ({ stored: 0, rejected: 0, expired: 0, expiredWaitMs: 0, longestMs: 0 })
/** Stores 5,000 records per second. */
const slow = { bytesPerSecond: 5_000 * RECORD_BYTES, flushMs: 1 }
/** Stores 100,000 records per second. */
const fast = { bytesPerSecond: 100_000 * RECORD_BYTES, flushMs: 1 }

describe('a log under threefold overload', () => {
  test('stores at full throughput, rejects the excess on arrival and keeps latency bounded', () => {
    const model = new Model(slow)
    model.run(5_000, { perSecond: 15_000 })
    const stats = model.run(20_000, { perSecond: 15_000 })
    expect(stats.stored).toBeGreaterThan(0.95 * 100_000)
    expect(stats.longestMs).toBeLessThan(800)
    expect(stats.expiredWaitMs).toBeLessThanOrEqual(50)
    expect(stats.stored + stats.rejected + stats.expired).toBeGreaterThan(299_000)
  })

  test('rejects within 100 ms from the start of the overload', () => {
    const model = new Model(slow)
    model.run(5_000, { perSecond: 2_000 })
    expect(model.run(20_000, { perSecond: 15_000 }).expiredWaitMs).toBeLessThan(100)
  })

  test('resolves every admitted send before its deadline when the overload begins', () => {
    const model = new Model(slow)
    model.run(5_000, { perSecond: 2_000 })
    const stats = model.run(3_000, { perSecond: 15_000 })
    expect(stats.longestMs).toBeLessThan(2_000)
    expect(stats.stored).toBeGreaterThan(0.9 * 15_000)
  })

  test('returns to low latency without rejections soon after the load drops', () => {
    const model = new Model(slow)
    model.run(20_000, { perSecond: 15_000 })
    model.run(1_000, { perSecond: 2_500 })
    const stats = model.run(5_000, { perSecond: 2_500 })
    expect(stats).toMatchObject({ rejected: 0, expired: 0 })
    expect(stats.longestMs).toBeLessThan(50)
  })

  test('keeps throughput stable from second to second', () => {
    const model = new Model(slow)
    model.run(5_000, { perSecond: 15_000 })
    const seconds = Array.from({ length: 30 }, () => model.run(1_000, { perSecond: 15_000 }))
    for (const { stored, longestMs } of seconds) {
      expect(stored).toBeGreaterThan(0.8 * 5_000)
      expect(longestMs).toBeLessThan(800)
    }
  })

  test('behaves the same after a load with high concurrency', () => {
    const model = new Model(slow)
    model.run(5_000, { inFlight: 7_000 })
    const stats = model.run(10_000, { perSecond: 15_000 })
    expect(stats.stored).toBeGreaterThan(0.95 * 50_000)
    expect(stats.longestMs).toBeLessThan(800)
  })
})

describe('a log that keeps up', () => {
  test('rejects nothing at full load with 4,096 or 20,000 sends in flight', () => {
    for (const inFlight of [4_096, 20_000]) {
      const stats = new Model(fast).run(10_000, { inFlight })
      expect(stats).toMatchObject({ rejected: 0, expired: 0 })
      expect(stats.stored).toBeGreaterThan(0.9 * 1_000_000)
    }
  })

  test('accepts a burst after a quiet period', () => {
    const model = new Model(fast)
    model.run(10_000, { perSecond: 20 })
    const stats = model.run(1, { perSecond: 20_000_000 })
    const after = model.run(1_000, { perSecond: 20 })
    expect([stats.rejected, after.rejected, stats.expired + after.expired]).toEqual([0, 0, 0])
    expect(after.longestMs).toBeLessThan(300)
  })

  test('rejects nothing when round trips are long', () => {
    const stats = new Model({ ...fast, flushMs: 100 }).run(20_000, { perSecond: 5_000 })
    expect(stats).toMatchObject({ rejected: 0, expired: 0 })
  })

  test('stops rejecting when a slow disk becomes fast', () => {
    const model = new Model(slow)
    model.run(10_000, { perSecond: 15_000 })
    model.bytesPerSecond = fast.bytesPerSecond
    model.run(3_000, { perSecond: 15_000 })
    expect(model.run(5_000, { perSecond: 15_000 })).toMatchObject({ rejected: 0, expired: 0 })
    expect(model.backlog.isBacklogged).toBe(false)
  })

  test('is not backlogged when entries wait for the slow turns of a starved process', () => {
    const backlog = new LogBacklog({ queueWaitMs: WAIT_MS })
    const [turnMs, bytes] = [250, 500 * RECORD_BYTES]
    for (let nowMs = 0; nowMs < 1_000; nowMs += turnMs) backlog.check(nowMs)
    for (let nowMs = 1_000; nowMs < 10_000; nowMs += turnMs) {
      backlog.queued(bytes, nowMs)
      backlog.logged(bytes, nowMs)
      if (nowMs >= 1_000 + 2 * turnMs) backlog.drained(bytes, nowMs - 2 * turnMs, nowMs)
      backlog.check(nowMs)
    }
    expect(backlog.isBacklogged).toBe(false)
    expect(backlog.queueTimeoutMs).toBeGreaterThan(turnMs)
  })

  test('rejects nothing after a process pause', () => {
    const model = new Model({ ...fast, flushMs: 20 })
    model.run(1_000, { perSecond: 50_000 })
    model.nowMs += 10_000
    expect(model.run(2_000, { perSecond: 50_000 })).toMatchObject({ rejected: 0, expired: 0 })
  })
})

describe('a stalled log', () => {
  test('rejects almost everything on arrival, admitting only a few probes', () => {
    const model = new Model(fast)
    model.run(1_000, { perSecond: 5_000 })
    model.bytesPerSecond = 0.001
    model.run(3_000, { perSecond: 5_000 })
    const stalled = model.run(5_000, { perSecond: 5_000 })
    expect(stalled.rejected).toBeGreaterThan(0.95 * 25_000)
    expect(stalled.expired).toBeLessThan(1_250)
  })

  test('rejects nothing without a queue timeout, even before its drain rate is known', () => {
    const backlog = new LogBacklog({ queueWaitMs: Infinity })
    backlog.queued(RECORD_BYTES, 0)
    backlog.logged(RECORD_BYTES, 0)
    backlog.waited(0, 1_000)
    expect([backlog.isBacklogged, backlog.admits(RECORD_BYTES, 1_000)]).toEqual([true, true])
  })

  test('keeps making progress on a very slow disk', () => {
    const stats = new Model({ bytesPerSecond: 10_000, flushMs: 0 }).run(60_000, { perSecond: 1_000 })
    expect(stats.stored).toBeGreaterThan((0.8 * 600_000) / RECORD_BYTES)
  })
})
