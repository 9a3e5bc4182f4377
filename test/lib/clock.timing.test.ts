import { syncBuiltinESMExports } from 'node:module'
import perfHooks from 'node:perf_hooks'
import nodeTimers from 'node:timers'
import { expect, onTestFinished, test, vi } from 'vitest'
import { randomPhaseClock, oncePerTurn, systemClock } from '../../src/lib/clock.ts'
import { ManualClock } from '../support/manual-clock.ts'
import { until } from '../support/until.ts'

test('a nested endOfTurn callback runs before the next turn', async () => {
  const seen: string[] = []
  await new Promise<void>((resolve) => {
    systemClock.endOfTurn(() => {
      setImmediate(() => {
        seen.push('next turn')
        resolve()
      })
      systemClock.endOfTurn(() => seen.push('response flushed'))
      seen.push('answer')
    })
  })
  expect(seen).toEqual(['answer', 'response flushed', 'next turn'])
})

test('repeated endOfTurn calls do not starve the event loop', async () => {
  let calls = 0
  let isDone = false
  await new Promise<void>((resolve) => {
    const again = (): void => {
      calls += 1
      if (isDone) resolve()
      else systemClock.endOfTurn(again)
    }
    again()
    setImmediate(() => {
      isDone = true
    })
  })
  expect(calls).toBeLessThan(10)
})

/** Copies the current global timers into Node's built-in modules. */
function syncBuiltinTimers(): void {
  const { setTimeout, clearTimeout, setInterval, clearInterval, performance } = globalThis
  Object.assign(nodeTimers, { setTimeout, clearTimeout, setInterval, clearInterval })
  Object.assign(perfHooks, { performance })
  syncBuiltinESMExports()
}

/** Installs fake timers in Node's built-in modules until the test ends. */
function fakeBuiltinTimers(): void {
  vi.useFakeTimers()
  syncBuiltinTimers()
  onTestFinished(() => {
    vi.useRealTimers()
    syncBuiltinTimers()
  })
}

test('delays over 24 days do not fire immediately', () => {
  fakeBuiltinTimers()
  const run = vi.fn()
  const timers = [systemClock.after(2 ** 31, run), systemClock.every(2 ** 31, run)]
  vi.advanceTimersByTime(1_000)
  for (const timer of timers) timer.cancel()
  expect(run).not.toHaveBeenCalled()
})

const fixedRandom = (ms: number) => ({ next: () => 0, integer: () => ms })

test('periodic calls are aligned within a node and offset between nodes', () => {
  fakeBuiltinTimers()
  const seen: string[] = []
  const one = randomPhaseClock(fixedRandom(0))
  const other = randomPhaseClock(fixedRandom(20))
  const at = (name: string) => () => seen.push(`${name} ${Math.round(systemClock.monotonicMs()) % 50}`)
  const timers = [one.every(50, at('one')), other.every(50, at('other')), one.every(50, at('one, too'))]
  vi.advanceTimersByTime(200)
  for (const timer of timers) timer.cancel()
  expect([...new Set(seen)].sort()).toEqual(['one 0', 'one, too 0', 'other 30'])
})

test('the system clock keeps running under global fake timers', async () => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const start = [systemClock.nowMs(), systemClock.monotonicMs()] as const
  await new Promise<void>((resolve) => systemClock.after(5, () => systemClock.endOfTurn(resolve)))
  await new Promise<void>((resolve) => {
    const timer = systemClock.every(5, () => {
      timer.cancel()
      resolve()
    })
  })
  expect(systemClock.nowMs()).toBeGreaterThan(start[0])
  expect(systemClock.monotonicMs()).toBeGreaterThan(start[1])
})

test('oncePerTurn coalesces calls within a turn', () => {
  const clock = new ManualClock()
  let times = 0
  const schedule = oncePerTurn(clock, () => {
    times += 1
  })
  for (let calls = 0; calls < 3; calls++) schedule()
  expect(times).toBe(0)
  clock.turn()
  schedule()
  clock.turn()
  expect(times).toBe(2)
})

const openPorts = (): number => process.getActiveResourcesInfo().filter((name) => name === 'MessagePort').length

test('keepAlive holds a handle until cancelled', async () => {
  const before = openPorts()
  const alive = systemClock.keepAlive()
  expect(openPorts()).toBe(before + 1)
  alive.cancel()
  await until('the handle is released', () => openPorts() <= before)
})
