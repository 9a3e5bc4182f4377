/**
 * Runs the background work of a node's features, and knows which of it keeps failing. See `failures.ts` for what an
 * error means.
 */
import type { Timer } from '../../../lib/clock.ts'
import type { Lifetime } from '../common/ports.ts'
import { type FailingTask, Task, type TaskDeps, type TaskRunner, type TaskSpec, type Work } from './task.ts'

export interface PeriodicSpec extends TaskSpec {
  /** A function is for an option that can change at run time. That period counts from the end of the previous run. */
  readonly periodMs: number | (() => number)
  /**
   * For work that pauses or backs off. A period in which this returns false is neither a success nor a failure, whereas
   * a run that finds nothing to do is a success.
   */
  readonly isDue?: () => boolean
  /** The timer runs only after `start`, so that a group that does not use the feature pays nothing. */
  readonly startsStopped?: boolean
}

/** A change of a variable period takes effect within this time. */
const PERIOD_POLL_MS = 30_000

export class PeriodicTask extends Task {
  readonly #clock: TaskDeps['clock']
  readonly #spec: PeriodicSpec
  readonly #work: Work
  #timer: Timer | undefined
  #isClosed = false

  constructor(deps: TaskRunner, spec: PeriodicSpec, term: Lifetime | undefined, work: Work) {
    super(deps, spec, term)
    this.#clock = deps.clock
    this.#spec = spec
    this.#work = work
  }

  get isStarted(): boolean {
    return this.#timer !== undefined
  }

  /** Starts the timer, unless it is running or the task is closed. */
  start(): void {
    const { periodMs } = this.#spec
    if (this.#isClosed || this.#timer !== undefined) return
    if (typeof periodMs === 'number') this.#timer = this.#clock.every(periodMs, () => void this.#tick())
    else this.#wait(periodMs)
  }

  stop(): void {
    this.#timer?.cancel()
    this.#timer = undefined
  }

  /** Runs the work now, like `attempt`, whether or not it is due. */
  async run(): Promise<void> {
    await this.attempt(this.#work)
  }

  override close(): void {
    super.close()
    this.#isClosed = true
    this.stop()
  }

  #wait(periodMs: () => number, sinceMs = this.#clock.monotonicMs()): void {
    const leftMs = (): number => sinceMs + periodMs() - this.#clock.monotonicMs()
    // Rounded up, because a timer for a fraction of a millisecond may fire without the clock advancing.
    const timer = this.#clock.after(Math.max(0, Math.min(Math.ceil(leftMs()), PERIOD_POLL_MS)), () => {
      if (leftMs() > 0) return this.#wait(periodMs, sinceMs)
      void Promise.resolve(this.#tick()).then(() => this.#timer === timer && this.#wait(periodMs))
    })
    this.#timer = timer
  }

  #tick(): void | Promise<void> {
    try {
      if (!this.isActive || this.isRunning() || this.#spec.isDue?.() === false) return undefined
    } catch (error) {
      return this.failed(error)
    }
    return this.attempt(this.#work)
  }
}

interface Registry extends TaskRunner {
  readonly tasks: Set<Task>
  /** Includes those of earlier terms, so that a metric does not disappear when the node steps down. */
  readonly names: Set<string>
}

/** Its tasks live as long as the node, or for one term (`during`). */
export class Tasks {
  #registry: Registry
  #term: Lifetime | undefined

  constructor({ leadership, clock, log, fatal }: TaskDeps) {
    this.#registry = { leadership, clock, log, fatal, tasks: new Set(), names: new Set(), bugCount: 0, isClosed: false }
  }

  /** A view of this runner, whose tasks end with `term`. */
  during(term: Lifetime): Tasks {
    const view = new Tasks(this.#registry)
    view.#registry = this.#registry
    view.#term = term
    return view
  }

  /** Runs `work` every `periodMs`. Runs never overlap, and one that fails is repeated in the next period. */
  every(spec: PeriodicSpec, work: Work): PeriodicTask {
    const task = this.#add(spec, new PeriodicTask(this.#registry, spec, this.#term, work))
    if (spec.startsStopped !== true) task.start()
    return task
  }

  /** For work that events start, and that decides itself when to retry. */
  define(spec: TaskSpec): Task {
    return this.#add(spec, new Task(this.#registry, spec, this.#term))
  }

  get names(): string[] {
    return [...this.#registry.names].sort()
  }

  get bugCount(): number {
    return this.#registry.bugCount
  }

  get isClosed(): boolean {
    return this.#registry.isClosed
  }

  failing(): FailingTask[] {
    return [...this.#registry.tasks].flatMap((task) => task.failure ?? [])
  }

  close(): void {
    this.#registry.isClosed = true
    for (const task of this.#registry.tasks) task.close()
  }

  #add<Added extends Task>({ name }: TaskSpec, task: Added): Added {
    const { tasks, names } = this.#registry
    tasks.add(task)
    names.add(name)
    this.#term?.onEnd(() => {
      task.close()
      tasks.delete(task)
    })
    return task
  }
}
