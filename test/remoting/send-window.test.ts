/** Windows in front of a model of the broker: one queue that serves a send each millisecond. */
import { expect, test } from 'vitest'
import { SendWindow } from '../../src/remoting/send-window.ts'

const BYTES = 4_096
const STORED = { code: 0 }
const BUSY = { code: 2, overload: 'logBacklog' }
const QUEUE_MAX = 1_200

function model(connections = 1) {
  const limits = { waitMinMs: 200, targetMs: 800 }
  const input = { backlogMs: 0 }
  let nowMs = 10_000
  const windows = Array.from({ length: connections }, () => new SendWindow(limits, input, { monotonicMs: () => nowMs }))
  const queue: (() => void)[] = []
  const zero = () => ({ stored: windows.map(() => 0), byWindow: 0, byBroker: 0, queueMax: 0 })
  let counts = zero()
  /** Each millisecond, every connection offers the number of sends that `offered` returns for it. */
  function run(ms: number, offered: (atMs: number, connection: number) => number) {
    counts = zero()
    for (let atMs = 0; atMs < ms; atMs++, nowMs++) {
      queue.shift()?.()
      for (const [at, window] of windows.entries()) {
        for (let left = offered(atMs, at); left > 0; left--) send(window, at)
      }
      counts.queueMax = Math.max(counts.queueMax, queue.length)
    }
    return counts
  }
  function send(window: SendWindow, at: number): void {
    if (window.excessCause(BYTES) !== undefined) return void counts.byWindow++
    const startMs = window.started(BYTES)
    if (queue.length >= QUEUE_MAX) {
      counts.byBroker++
      return window.ended(BYTES, startMs, BUSY)
    }
    queue.push(() => {
      counts.stored[at] = (counts.stored[at] ?? 0) + 1
      window.ended(BYTES, startMs, STORED)
    })
  }
  return { limits, input, windows, run }
}

test.each([2, 5, 50])('keeps the broker busy at %d times its capacity, and spares it the refusals', (factor) => {
  const { run } = model()
  run(4_000, () => factor)
  const { stored, byBroker, queueMax } = run(5_000, () => factor)
  expect({ stored, byBroker }).toEqual({ stored: [5_000], byBroker: 0 })
  expect(queueMax).toBeLessThan(900)
})

const twoFloods = (atMs: number, connection: number): number => (connection === 2 ? Number(atMs % 100 === 0) : 3)

test('serves a modest connection beside two floods, which both make progress', () => {
  const { run } = model(3)
  run(20_000, twoFloods)
  const { stored, byBroker } = run(5_000, twoFloods)
  expect(byBroker).toBe(0)
  expect(stored[2]).toBeGreaterThanOrEqual(49)
  expect(Math.min(...stored.slice(0, 2))).toBeGreaterThan(1_000)
})

const bursts = (atMs: number): number => (atMs % 1_500 === 0 ? 1_100 : 0)

test('refuses no burst that the broker takes, also after an overload', () => {
  const { run } = model()
  expect(run(6_000, bursts)).toMatchObject({ byWindow: 0, byBroker: 0 })
  expect(run(3_000, () => 5).byWindow).toBeGreaterThan(0)
  run(1_500, bursts)
  expect(run(6_000, bursts).byWindow).toBe(0)
})

test('follows the live options', () => {
  const { run, limits } = model()
  expect(run(3_000, () => 5).byWindow).toBeGreaterThan(0)
  limits.waitMinMs = Infinity
  expect(run(3_000, () => 5).byWindow).toBe(0)
})

test('refuses a backlog in the socket only while the broker has enough to do, or just behind an overdue send', () => {
  const { windows, input } = model()
  const causes = windows.flatMap((window) => {
    const next = (): string | undefined => window.excessCause(BYTES)
    input.backlogMs = 300
    window.isBrokerFed = true
    const before = next()
    window.ended(BYTES, window.started(BYTES), BUSY)
    const fed = next()
    window.isBrokerFed = false
    const hungry = next()
    window.ended(BYTES, window.started(BYTES), { code: 2, overload: 'inputWait' })
    return [before, fed, hungry, Array.from({ length: 10 }, next).filter(Boolean).length]
  })
  expect(causes).toEqual([undefined, 'inputWait', undefined, 4])
})
