/** Runs the requests that another thread has read, in the time slices of their owners and in each owner's order. */
import type { Clock } from '../lib/clock.ts'
import type { Reader, ReadScheduler } from './read-scheduler.ts'

interface Line extends Reader {
  readonly tasks: (() => void)[]
}

export class OwnerTasks {
  readonly #scheduler: ReadScheduler
  readonly #clock: Clock
  /** Those that wait for a time slice. */
  readonly #lines = new Map<string, Line>()

  constructor(scheduler: ReadScheduler, clock: Clock) {
    this.#scheduler = scheduler
    this.#clock = clock
  }

  /** The caller bounds the number of tasks. */
  run(owner: string, task: () => void): void {
    const waiting = this.#lines.get(owner)
    if (waiting !== undefined) return void waiting.tasks.push(task)
    const line: Line = { owner, tasks: [task], wake: () => this.#serve(line), stillQueued: ignore }
    this.#serve(line)
  }

  #serve(line: Line): void {
    const { owner, tasks } = line
    const startMs = this.#clock.monotonicMs()
    const untilMs = startMs + this.#scheduler.allowanceMs
    let nowMs = startMs
    for (; tasks.length > 0 && nowMs < untilMs; nowMs = this.#clock.monotonicMs()) tasks.shift()?.()
    this.#scheduler.charge(line, nowMs - startMs, nowMs)
    if (tasks.length === 0) return void this.#lines.delete(owner)
    this.#lines.set(owner, line)
    this.#scheduler.enqueue(line)
  }
}

function ignore(): void {}
