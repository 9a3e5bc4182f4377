import { expect, test } from 'vitest'
import { Ticker } from '../../src/lib/ticker.ts'

/** Time by hand, and one timer, as a beat arms no more. */
class OneTimer {
  nowMs = 0
  wakes = 0
  #armed: { readonly atMs: number; readonly run: () => void } | undefined
  readonly beat = new Ticker({
    monotonicMs: () => this.nowMs,
    arm: (delayMs, run) => {
      expect(this.#armed).toBeUndefined()
      const armed = (this.#armed = { atMs: this.nowMs + delayMs, run })
      return () => {
        if (this.#armed === armed) this.#armed = undefined
      }
    },
  })

  /** The timers of the process are others now: what was armed does not come. */
  lose(): void {
    this.#armed = undefined
  }

  /** Wakes for what is armed until then. */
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

test('what is called every 50, 100 and 250 ms wakes the process no more often than the first alone, whenever it began', () => {
  const time = new OneTimer()
  const calls = { 50: 0, 100: 0, 250: 0 }
  time.beat.every(50, () => calls[50]++)
  time.advanceTo(1_013)
  time.beat.every(100, () => calls[100]++)
  time.advanceTo(1_044)
  time.beat.every(250, () => calls[250]++)
  time.advanceTo(2_000)
  expect(time.wakes).toBe(40)
  time.advanceTo(4_000)
  expect(time.wakes).toBe(80)
  expect(calls).toEqual({ 50: 80, 100: 30, 250: 12 })
})

test('a call that is taken back does not come, nor does one that another call of the same turn takes back', () => {
  const time = new OneTimer()
  const seen: string[] = []
  const ends = [time.beat.every(100, () => ends.map((end) => end())), time.beat.every(100, () => seen.push('second'))]
  time.beat.every(200, () => seen.push('other'))
  time.advanceTo(400)
  expect(seen).toEqual(['other', 'other'])
})

test('after the process stood still each call comes once', () => {
  const time = new OneTimer()
  let calls = 0
  time.beat.every(100, () => calls++)
  time.nowMs = 5_020
  time.advanceTo(5_020)
  expect(calls).toBe(1)
  time.advanceTo(5_100)
  expect(calls).toBe(2)
})

test('where one call throws the others of its turn come none the less, and it again at its next time', () => {
  const time = new OneTimer()
  const seen: string[] = []
  time.beat.every(100, () => {
    seen.push('throws')
    throw new Error('of the call')
  })
  time.beat.every(100, () => seen.push('other'))
  expect(() => time.advanceTo(100)).toThrow('of the call')
  time.advanceTo(100)
  expect(seen).toEqual(['throws', 'other'])
  expect(() => time.advanceTo(200)).toThrow('of the call')
})

test('calls come again with the next one that is asked for where the process had other timers for a while', () => {
  const time = new OneTimer()
  const seen: string[] = []
  time.beat.every(100, () => seen.push('first'))
  time.lose()
  time.advanceTo(20_000)
  expect(seen).toEqual([])
  time.beat.every(100, () => seen.push('second'))
  time.advanceTo(20_100)
  expect(seen).toEqual(['first', 'first', 'second'])
})
