/**
 * The CPU of a process that has a small quota, as in a cgroup. Code otherwise takes no simulated time. Here it does, so
 * callbacks queue up and run in the phases of the Node.js event loop, and the clock advances within one.
 */
import type { ThreadTimes } from '../../src/lib/clock.ts'
import type { Random } from '../../src/lib/prng.ts'
import type { Scheduler } from './scheduler.ts'

const PERIOD_MS = 100
const PHASES = ['timers', 'inputs', 'endOfTurn'] as const
type Phase = (typeof PHASES)[number]

export interface CpuLimit {
  /** The CPU time per 100 ms. */
  readonly quotaMs: number
  /** Once or twice a second, the compiler or the garbage collector takes up to this much CPU time. */
  readonly burstMs: number
  readonly random: Random
}

export class StarvedCpu {
  readonly #scheduler: Scheduler
  readonly #queues: Record<Phase, (() => void)[]> = { timers: [], inputs: [], endOfTurn: [] }
  #limit: CpuLimit | undefined
  /** The callbacks that were ready when the current phase began, last first. */
  #batch: (() => void)[] = []
  #phase = 0
  #isRunning = false
  #busyUntilMs = 0
  #periodEndMs = 0
  #usedMs = 0
  #nextBurstMs = 0
  readonly #times = { busyMs: 0, cpuMs: 0 }

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler
  }

  /** Whether callbacks must go through `enqueue`. That lasts until the backlog of a lifted limit has run. */
  get isActive(): boolean {
    return this.#limit !== undefined || this.#isRunning
  }

  /** The time that the running code has reached, which is ahead of the scheduler's. */
  get nowMs(): number {
    return Math.max(this.#scheduler.nowMs, this.#busyUntilMs)
  }

  /** A throttled thread is busy, but does not run. */
  get times(): ThreadTimes {
    return { ...this.#times }
  }

  /** Undefined lifts the limit. */
  setLimit(limit: CpuLimit | undefined): void {
    this.#limit = limit
  }

  spend(cpuMs: number): void {
    if (this.#limit === undefined) return
    const { quotaMs } = this.#limit
    let nowMs = this.nowMs
    if (nowMs >= this.#periodEndMs) {
      this.#periodEndMs = nowMs + PERIOD_MS
      this.#usedMs = 0
    }
    this.#usedMs += cpuMs
    nowMs += cpuMs
    while (this.#usedMs >= quotaMs) {
      this.#usedMs -= quotaMs
      nowMs = Math.max(nowMs, this.#periodEndMs)
      this.#periodEndMs += PERIOD_MS
    }
    this.#times.busyMs += nowMs - this.nowMs
    this.#times.cpuMs += cpuMs
    this.#busyUntilMs = nowMs
  }

  enqueue(phase: Phase, work: () => void): void {
    this.#queues[phase].push(work)
    if (this.#isRunning) return
    this.#isRunning = true
    this.#scheduler.at(this.nowMs, () => this.#step())
  }

  #step(): void {
    // Promise callbacks may have spent time since this step was scheduled.
    if (this.#scheduler.nowMs >= this.#busyUntilMs) {
      const work = this.#next()
      this.#isRunning = work !== undefined
      if (work === undefined) return
      this.#burst()
      work()
    }
    this.#scheduler.at(this.nowMs, () => this.#step())
  }

  #next(): (() => void) | undefined {
    for (let tried = 0; this.#batch.length === 0 && tried < PHASES.length; tried++) {
      this.#phase = (this.#phase + 1) % PHASES.length
      this.#batch = this.#queues[PHASES[this.#phase] ?? 'timers'].splice(0).toReversed()
    }
    return this.#batch.pop()
  }

  /** Only a process that is using its quota has work for the compiler. */
  #burst(): void {
    const limit = this.#limit
    if (limit === undefined || this.nowMs < this.#nextBurstMs || this.#usedMs < 0.9 * limit.quotaMs) return
    this.spend(limit.random.next() * limit.burstMs)
    this.#nextBurstMs = this.nowMs + limit.random.integer(300, 700)
  }
}
