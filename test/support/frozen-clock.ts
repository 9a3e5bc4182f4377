import { type Clock, systemClock, type Timer } from '../../src/lib/clock.ts'

/** The system clock, except that monotonic time and timers advance only when the test moves them. */
export class FrozenClock implements Clock {
  #nowMs = 0
  readonly #timers = new Set<{ readonly dueMs: number; readonly run: () => void }>()
  nowMs = (): number => systemClock.nowMs()
  endOfTurn = (run: () => void): void => systemClock.endOfTurn(run)
  keepAlive = (): Timer => systemClock.keepAlive()
  monotonicMs = (): number => this.#nowMs
  every = (): Timer => {
    throw new Error('periodic timers are not supported')
  }
  after = (delayMs: number, run: () => void): Timer => {
    const timer = { dueMs: this.#nowMs + delayMs, run }
    this.#timers.add(timer)
    return { cancel: () => this.#timers.delete(timer) }
  }

  advance(byMs: number): void {
    this.#nowMs += byMs
    for (const timer of Array.from(this.#timers)) {
      if (timer.dueMs <= this.#nowMs && this.#timers.delete(timer)) timer.run()
    }
  }
}
