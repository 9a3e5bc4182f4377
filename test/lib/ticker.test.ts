import { expect, test } from 'vitest'
import { Ticker } from '../../src/lib/ticker.ts'

/** A manual clock that asserts that at most one timer is armed. */
class OneTimer {
  nowMs = 0
  wakes = 0
  #armed: { readonly atMs: number; readonly run: () => void } | undefined
  readonly ticker = new Ticker({
    monotonicMs: () => this.nowMs,
    arm: (delayMs, run) => {
      expect(this.#armed).toBeUndefined()
      const armed = { atMs: this.nowMs + delayMs, run }
      this.#armed = armed
      return () => {
        if (this.#armed === armed) this.#armed = undefined
      }
    },
  })

  /** Drops the armed timer, as installing fake timers would. */
  lose(): void {
    this.#armed = undefined
  }

  /** Fires all timers due up to `ms`. */
  advanceTo(ms: number): void {
    for (let armed = this.#armed; armed !== undefined && armed.atMs <= ms; armed = this.#armed) {
      this.#armed = undefined
      this.nowMs = Math.max(this.nowMs, armed.atMs)
      this.wakes++
      armed.run()
    }
    this.nowMs = ms
  }
}

test('periods of 50, 100 and 250 ms share wake-ups regardless of start time', () => {
  const time = new OneTimer()
  const calls = { 50: 0, 100: 0, 250: 0 }
  time.ticker.every(50, () => calls[50]++)
  time.advanceTo(1_013)
  time.ticker.every(100, () => calls[100]++)
  time.advanceTo(1_044)
  time.ticker.every(250, () => calls[250]++)
  time.advanceTo(2_000)
  expect(time.wakes).toBe(40)
  time.advanceTo(4_000)
  expect(time.wakes).toBe(80)
  expect(calls).toEqual({ 50: 80, 100: 30, 250: 12 })
})

test('a cancelled task does not run, even if cancelled in the same tick', () => {
  const time = new OneTimer()
  const seen: string[] = []
  const cancels = [
    time.ticker.every(100, () => cancels.map((cancel) => cancel())),
    time.ticker.every(100, () => seen.push('second')),
  ]
  time.ticker.every(200, () => seen.push('other'))
  time.advanceTo(400)
  expect(seen).toEqual(['other', 'other'])
})

test('runs each task once after a pause', () => {
  const time = new OneTimer()
  let calls = 0
  time.ticker.every(100, () => calls++)
  time.nowMs = 5_020
  time.advanceTo(5_020)
  expect(calls).toBe(1)
  time.advanceTo(5_100)
  expect(calls).toBe(2)
})

test('a throwing task does not block the others and stays scheduled', () => {
  const time = new OneTimer()
  const seen: string[] = []
  time.ticker.every(100, () => {
    seen.push('throws')
    throw new Error('task failed')
  })
  time.ticker.every(100, () => seen.push('other'))
  expect(() => time.advanceTo(100)).toThrow('task failed')
  time.advanceTo(100)
  expect(seen).toEqual(['throws', 'other'])
  expect(() => time.advanceTo(200)).toThrow('task failed')
})

test('recovers from a lost timer when a task is added', () => {
  const time = new OneTimer()
  const seen: string[] = []
  time.ticker.every(100, () => seen.push('first'))
  time.lose()
  time.advanceTo(20_000)
  expect(seen).toEqual([])
  time.ticker.every(100, () => seen.push('second'))
  time.advanceTo(20_100)
  expect(seen).toEqual(['first', 'first', 'second'])
})
