/**
 * The clock of one simulated process. Its timers are canceled when it dies. A paused process runs nothing; when it
 * resumes, timers fire before pending I/O, as in the Node.js event loop.
 */
import type { Clock, ThreadTimes, Timer } from '../../src/lib/clock.ts'
import type { Event, Scheduler } from './scheduler.ts'
import { StarvedCpu } from './starved-cpu.ts'

/** The wall-clock time at the start of a simulation. */
export const WALL_START_MS = 1_700_000_000_000
const AFTER_TIMERS_MS = 0.001
/** Clock readings stand for the code between them, which is how a starved process is charged for requests. */
const READING_CPU_MS = 0.01

export class ProcessClock implements Clock {
  readonly cpu: StarvedCpu
  readonly #scheduler: Scheduler
  readonly #run: (work: () => void) => void
  readonly #bootMs: number
  readonly #events = new Set<Event>()
  #dead = false
  #stalledUntilMs = 0
  #wallOffsetMs = 0
  #turn: (() => void)[] = []
  #inputs: (() => void)[] = []

  /** `run` wraps every callback of the process, for example to catch violations. */
  constructor(scheduler: Scheduler, run: (work: () => void) => void) {
    this.#scheduler = scheduler
    this.cpu = new StarvedCpu(scheduler)
    this.#run = run
    this.#bootMs = scheduler.nowMs + scheduler.skippedMonotonicMs
  }

  nowMs(): number {
    return Math.floor(WALL_START_MS + this.cpu.nowMs + this.#scheduler.skippedMs + this.#wallOffsetMs)
  }

  monotonicMs(): number {
    this.cpu.spend(READING_CPU_MS)
    return this.cpu.nowMs + this.#scheduler.skippedMonotonicMs - this.#bootMs
  }

  after(delayMs: number, run: () => void): Timer {
    const event = this.#arm(delayMs, run)
    return {
      cancel: () => {
        event.cancelled = true
        this.#events.delete(event)
      },
    }
  }

  every(periodMs: number, run: () => void): Timer {
    let timer: Timer
    let cancelled = false
    const again = (): void => {
      // Like setInterval, skip missed periods.
      if (!cancelled) timer = this.after(periodMs, again)
      run()
    }
    timer = this.after(periodMs, again)
    return {
      cancel: () => {
        cancelled = true
        timer.cancel()
      },
    }
  }

  endOfTurn(run: () => void): void {
    if (this.cpu.isActive) return this.cpu.enqueue('endOfTurn', () => this.#whenAwake(run))
    this.#turn.push(run)
    if (this.#turn.length === 1) {
      const endTurn = (): void => {
        for (const each of this.#turn.splice(0)) each()
      }
      // The input that has waited through a pause is read before the turn ends.
      this.#arm(0, () => (this.#inputs.length > 0 ? this.input(endTurn) : endTurn()))
    }
  }

  threadTimes(): ThreadTimes {
    return this.cpu.times
  }

  /** A no-op: simulated processes must not keep the simulator alive. */
  keepAlive(): Timer {
    return { cancel() {} }
  }

  /** Delivers an I/O event, such as a message or disk completion. Deferred while paused and dropped after death. */
  input(work: () => void): void {
    if (this.#dead) return
    if (this.cpu.isActive) return this.cpu.enqueue('inputs', () => this.#whenAwake(work))
    if (this.#inputs.length === 0 && this.#scheduler.nowMs >= this.#stalledUntilMs) return this.#run(work)
    this.#inputs.push(work)
    if (this.#inputs.length === 1) this.#drainInputs()
  }

  stall(forMs: number): void {
    this.#stalledUntilMs = Math.max(this.#stalledUntilMs, this.#scheduler.nowMs + forMs)
  }

  /** The wall-clock skew; negative if the clock is behind. */
  get aheadMs(): number {
    return this.#wallOffsetMs
  }

  /** Steps the wall clock. */
  jump(byMs: number): void {
    this.#wallOffsetMs += byMs
  }

  die(): void {
    this.#dead = true
    for (const event of this.#events) event.cancelled = true
    this.#events.clear()
  }

  #arm(delayMs: number, run: () => void): Event {
    const event = this.#scheduler.at(this.cpu.nowMs + delayMs, () => {
      this.#events.delete(event)
      if (!this.cpu.isActive) this.#whenAwake(run)
      else this.cpu.enqueue('timers', () => event.cancelled || this.#whenAwake(run))
    })
    this.#events.add(event)
    return event
  }

  /** Delivers the events queued during a pause in order, after overdue timers. */
  #drainInputs(): void {
    this.#scheduler.at(Math.max(this.#scheduler.nowMs, this.#stalledUntilMs + AFTER_TIMERS_MS), () => {
      if (this.#dead) return
      if (this.#scheduler.nowMs < this.#stalledUntilMs) return this.#drainInputs()
      const work = this.#inputs.shift()
      if (this.#inputs.length > 0) this.#drainInputs()
      if (work !== undefined) this.#run(work)
    })
  }

  #whenAwake(work: () => void): void {
    if (this.#dead) return
    if (this.#scheduler.nowMs < this.#stalledUntilMs) {
      this.#scheduler.at(this.#stalledUntilMs, () => this.#whenAwake(work))
      return
    }
    this.#run(work)
  }
}
