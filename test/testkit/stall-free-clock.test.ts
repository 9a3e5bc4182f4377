import { once } from 'node:events'
import { connect, createServer } from 'node:net'
import { setImmediate as turn } from 'node:timers/promises'
import { expect, test, vi } from 'vitest'
import { sleep, systemClock } from '../../src/lib/clock.ts'
import { FrozenClock } from '../support/frozen-clock.ts'
import { ManualClock } from '../support/manual-clock.ts'
import { opened } from '../support/open.ts'
import { stallFreeClock } from '../support/stall-free-clock.ts'

test('a timeout counts idle time in full, and only the start of a stall', () => {
  const real = new ManualClock()
  const clock = stallFreeClock(real, 50)
  const expire = vi.fn()
  clock.after(3_000, expire)
  const cancelled = clock.after(3_000, expire)
  real.advance(1_000)
  real.stall(10_000)
  cancelled.cancel()
  expect(clock.monotonicMs()).toBe(1_050)
  real.advance(1_949)
  expect(expire).not.toHaveBeenCalled()
  real.advance(1)
  expect(expire).toHaveBeenCalledOnce()
})

test('a stall counts for as long as the process has computed in it, but not before it', () => {
  const real = new ManualClock()
  let busyMs = 0
  const clock = stallFreeClock(real, 50, () => busyMs)
  busyMs += 900
  real.advance(1_000)
  busyMs += 4_000
  real.stall(10_000)
  expect(clock.monotonicMs()).toBe(5_000)
  real.stall(10_000)
  expect(clock.monotonicMs()).toBe(5_050)
})

test('the system clock of the unit tests stands still while the process is busy', async () => {
  const expire = vi.fn()
  const timers = [systemClock.after(5, expire), systemClock.every(5, expire)]
  for (let turns = 0; turns < 5; turns++) {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10)
    await turn()
  }
  expect(expire).not.toHaveBeenCalled()
  await expect.poll(() => expire.mock.calls.length).toBeGreaterThan(2)
  for (const timer of timers) timer.cancel()
})

test('a frozen clock does not advance while a request is in transit', async () => {
  const clock = new FrozenClock()
  const server = opened(createServer({ pauseOnConnect: true }))
  server.on('connection', (socket) => void sleep(systemClock, 100).then(() => socket.pipe(socket)))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const socket = connect(Object(server.address()).port, '127.0.0.1')
  socket.write('request')
  await clock.advanceThrough(once(socket, 'data'))
  socket.destroy()
  expect(clock.monotonicMs()).toBe(0)
})
