import { RoundRobin } from './round-robin.ts'

/** Runs at most a fixed number of tasks at a time. The others wait in order of arrival, and their owners take turns. */
export class Semaphore {
  readonly #permits: number
  readonly #waiting = new RoundRobin<() => void>()
  #running = 0

  constructor(permits: number) {
    this.#permits = permits
  }

  get waiting(): number {
    return this.#waiting.size
  }

  get isIdle(): boolean {
    return this.#running === 0
  }

  /** Calls `task` synchronously if a permit is free. */
  async run<T>(task: () => T | Promise<T>, owner = ''): Promise<T> {
    if (this.#running < this.#permits) this.#running++
    else await new Promise<void>((resume) => this.#waiting.push(owner, resume))
    try {
      return await task()
    } finally {
      const next = this.#waiting.shift()
      if (next === undefined) this.#running--
      else next()
    }
  }
}
