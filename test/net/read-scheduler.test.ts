/** Fair scheduling of input, and the integrity of input that is deferred. */
import { Duplex } from 'node:stream'
import { expect, test, vi } from 'vitest'
import { BufferBudget } from '../../src/net/buffer-budget.ts'
import { FrameSplitter } from '../../src/net/frame.ts'
import { Intake } from '../../src/net/intake.ts'
import { type Reader, ReadScheduler } from '../../src/net/read-scheduler.ts'
import { ManualClock } from '../support/manual-clock.ts'

/** Queues `count` readers of one address that each use 2 ms and queue again. */
function flood(count: number) {
  const clock = new ManualClock()
  const scheduler = new ReadScheduler(clock, false)
  const woken: string[] = []
  const enqueue = (owner: string, wakesMax: number): void => {
    const reader: Reader = {
      owner,
      stillQueued() {},
      wake() {
        woken.push(owner)
        scheduler.charge(reader, 2, clock.monotonicMs())
        if (woken.length < wakesMax) scheduler.enqueue(reader)
      },
    }
    scheduler.enqueue(reader)
  }
  for (let at = 0; at < count; at++) enqueue('10.0.0.7', 5_000)
  return { clock, scheduler, woken, enqueue }
}

test('a quiet address is served before the many queued connections of a busy one', () => {
  const { clock, woken, enqueue } = flood(1_000)
  clock.turn()
  expect(woken).toHaveLength(10)
  enqueue('10.0.0.8', 0)
  clock.advance(1)
  expect(woken.indexOf('10.0.0.8')).toBe(10)
})

test('a new connection makes the scheduler pause once, so that the listen backlog can drain', () => {
  const { clock, scheduler, woken } = flood(100)
  scheduler.accepted()
  clock.advance(19)
  expect(woken).toHaveLength(10)
  clock.advance(2)
  expect(woken.length).toBeGreaterThan(20)
})

test('input is not parsed after a failed socket has dropped a deferred part of it', () => {
  const clock = new ManualClock()
  const stream = new Duplex({ read: () => undefined, write: (_chunk, _encoding, done) => done(new Error('EPIPE')) })
  const socket = Object.assign(stream, {
    remoteAddress: '10.0.0.7',
    remotePort: 40_000,
    localAddress: '10.0.0.1',
    localPort: 9_876,
    setNoDelay: () => undefined,
  })
  const frames: string[] = []
  const intake = new Intake({
    socket,
    owner: '10.0.0.7',
    pool: { budget: new BufferBudget(1_000_000, clock), scheduler: new ReadScheduler(clock, false) },
    clock,
    parser: () =>
      new FrameSplitter({
        maxBytes: 1_000,
        onFrame(frame) {
          frames.push(frame.toString())
          // The response cannot be written, and the time slice ends.
          socket.write('response')
          clock.stall(20)
          return true
        },
      }),
    otherBytes: () => 0,
    evict() {},
  })
  socket.on('error', () => undefined).on('data', (chunk: Buffer) => intake.push(chunk))
  // The second chunk is the body of the second frame, and looks like a frame itself.
  socket.push(Buffer.from('\0\0\0\u0004good\0\0\0\u0008'))
  socket.push(Buffer.from('\0\0\0\u0004evil'))
  intake.wake()
  clock.advance(100)
  expect(frames).toEqual(['good'])
})

test('is busy while input takes a large share of the time', () => {
  const clock = new ManualClock()
  const scheduler = new ReadScheduler(clock, false)
  const reader: Reader = { owner: '10.0.0.7', stillQueued() {}, wake() {} }
  const isBusyAt = (percent: number): boolean => {
    for (let turn = 0; turn < 100; turn++) {
      scheduler.charge(reader, percent / 2, clock.monotonicMs())
      clock.advance(50)
    }
    return scheduler.isBusy
  }
  expect([isBusyAt(10), isBusyAt(30), isBusyAt(10)]).toEqual([false, true, false])
})

test.each([0.5, 2])('an unauthenticated reader is served while 100 newer ones keep using %d ms each', (costMs) => {
  const clock = new ManualClock()
  const scheduler = new ReadScheduler(clock, true)
  let isServed = false
  scheduler.enqueue({
    owner: '10.0.0.7',
    stillQueued() {},
    wake: () => {
      isServed = true
    },
  })
  for (let at = 0; at < 100; at++) {
    const reader: Reader = {
      owner: '10.0.0.7',
      stillQueued() {},
      wake() {
        clock.stall(costMs)
        scheduler.charge(reader, costMs, clock.monotonicMs())
        scheduler.enqueue(reader)
      },
    }
    scheduler.enqueue(reader)
  }
  clock.turn()
  expect(isServed).toBe(false)
  while (clock.monotonicMs() < 2_000) clock.advance(1)
  expect(isServed).toBe(true)
})

test('overdue readers that each take a whole slice leave time for a new one', () => {
  const clock = new ManualClock()
  const scheduler = new ReadScheduler(clock, true)
  for (let at = 0; at < 1_000; at++) {
    const wake = (): void => scheduler.charge(reader, 10, clock.monotonicMs())
    const reader: Reader = { owner: '10.0.0.7', stillQueued() {}, wake }
    scheduler.enqueue(reader)
  }
  clock.advance(2_000)
  let isServed = false
  scheduler.enqueue({
    owner: '10.0.0.7',
    stillQueued() {},
    wake: () => {
      isServed = true
    },
  })
  clock.advance(30)
  expect(isServed).toBe(true)
})

test.each([
  ['one address', () => '10.0.0.7'],
  ['an address each', (at: number) => `address ${at}`],
])('the work for a wake does not grow with the queued connections of %s', (_, ownerOf) => {
  const stepsPerWake = (count: number): number => {
    const clock = new ManualClock()
    const scheduler = new ReadScheduler(clock, false)
    let wakes = 0
    let steps = 0
    for (let at = 0; at < count; at++) {
      const reader: Reader = {
        owner: ownerOf(at),
        stillQueued: () => void steps++,
        wake() {
          scheduler.charge(reader, 1, clock.monotonicMs())
          if (++wakes < 2 * count) scheduler.enqueue(reader)
        },
      }
      scheduler.enqueue(reader)
    }
    // The scheduler looks up the cost of each owner that it compares.
    using lookups = vi.spyOn(Map.prototype, 'get')
    clock.advance(count)
    expect(wakes).toBeGreaterThanOrEqual(2 * count)
    return (steps + lookups.mock.calls.length) / wakes
  }
  expect(stepsPerWake(2_000)).toBeLessThan(2 * stepsPerWake(400))
})

test('a quiet address is soon served before thousands of busy ones', () => {
  const { clock, woken, enqueue } = flood(0)
  for (let at = 0; at < 2_000; at++) enqueue(`address ${at}`, 5_000)
  while (woken.length < 2_000) clock.advance(1)
  const before = woken.length
  enqueue('10.0.0.8', 0)
  while (!woken.includes('10.0.0.8')) clock.advance(1)
  expect(woken.indexOf('10.0.0.8') - before).toBeLessThanOrEqual(50)
})
