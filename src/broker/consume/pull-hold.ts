/**
 * Long polling (RocketMQ PullRequestHoldService). A pull that finds nothing is parked by queue, and resumed when a
 * message that may match arrives or its deadline passes.
 */
import type { Clock, Timer } from '../../lib/clock.ts'

export interface ParkedPull {
  /** The first queueOffset that the pull requests. */
  readonly queueOffset: number
  /** Hash codes of the subscribed tags; undefined matches all. */
  readonly tagsCodes: ReadonlySet<number> | undefined
  readonly deadlineMs: number
  /** Runs the pull again. It must not park again if `mayPark` is false. */
  resume(mayPark: boolean): void
}

export interface PullHoldDeps {
  readonly clock: Clock
  /** Maximum number of parked pulls across all queues. */
  readonly maxParked: number
}

/** A parked pull and its queue. */
interface ParkedEntry {
  readonly pull: ParkedPull
  readonly topic: string
  readonly queueId: number
}

const SWEEP_PERIOD_MS = 250

/** The number of the sweep period that contains `deadlineMs`. */
const sweepOf = (deadlineMs: number): number => Math.floor(deadlineMs / SWEEP_PERIOD_MS)

export class PullHold {
  readonly #deps: PullHoldDeps
  readonly #queues = new Map<string, Map<number, ParkedEntry[]>>()
  /** Parked pulls by sweep period, so that a sweep does not scan thousands of idle pulls that are not due. */
  readonly #sweeps = new Map<number, Set<ParkedEntry>>()
  readonly #timer: Timer
  #count = 0

  constructor(deps: PullHoldDeps) {
    this.#deps = deps
    this.#timer = deps.clock.every(SWEEP_PERIOD_MS, () => this.#expire())
  }

  get parkedCount(): number {
    return this.#count
  }

  /** Parks a pull. Returns false if `maxParked` is reached. */
  park(topic: string, queueId: number, pull: ParkedPull): boolean {
    if (this.#count >= this.#deps.maxParked) return false
    const waiting: ParkedEntry = { pull, topic, queueId }
    let queues = this.#queues.get(topic)
    if (queues === undefined) this.#queues.set(topic, (queues = new Map()))
    const parked = queues.get(queueId)
    if (parked === undefined) queues.set(queueId, [waiting])
    else parked.push(waiting)
    const sweep = sweepOf(pull.deadlineMs)
    const due = this.#sweeps.get(sweep)
    if (due === undefined) this.#sweeps.set(sweep, new Set([waiting]))
    else due.add(waiting)
    this.#count++
    return true
  }

  /**
   * Signals that messages below `maxQueueOffset` are readable. `tagsCode` is the tag of the new message, or undefined
   * if several arrived.
   */
  arrived(topic: string, queueId: number, maxQueueOffset: number, tagsCode?: number): void {
    this.#wake(topic, queueId, (pull) => {
      if (maxQueueOffset <= pull.queueOffset) return false
      return tagsCode === undefined || pull.tagsCodes === undefined || pull.tagsCodes.has(tagsCode)
    })
  }

  /**
   * Resumes every parked pull after a leadership change or a topic deletion. Iterates over copies, because resumed
   * pulls may park again.
   */
  wakeAll(topic?: string, mayPark = true): void {
    for (const name of topic === undefined ? Array.from(this.#queues.keys()) : [topic]) {
      for (const queueId of Array.from(this.#queues.get(name)?.keys() ?? []))
        this.#wake(name, queueId, () => true, mayPark)
    }
  }

  close(): void {
    this.#timer.cancel()
    this.#queues.clear()
    this.#sweeps.clear()
    this.#count = 0
  }

  #expire(): void {
    const nowMs = this.#deps.clock.monotonicMs()
    const isDue = (pull: ParkedPull): boolean => pull.deadlineMs <= nowMs
    for (const [sweep, waiting] of this.#sweeps) {
      if (sweep > sweepOf(nowMs)) continue
      // Waking a queue removes all of its due pulls from this set, so none is visited twice.
      for (const { pull, topic, queueId } of waiting) if (isDue(pull)) this.#wake(topic, queueId, isDue)
    }
  }

  /** Removes the due pulls of a queue before resuming them, because a resumed pull may park again. */
  #wake(topic: string, queueId: number, isDue: (pull: ParkedPull) => boolean, mayPark = false): void {
    const queues = this.#queues.get(topic)
    const parked = queues?.get(queueId)
    if (queues === undefined || parked === undefined) return
    const due: ParkedEntry[] = []
    const rest: ParkedEntry[] = []
    for (const waiting of parked) (isDue(waiting.pull) ? due : rest).push(waiting)
    if (due.length === 0) return
    if (rest.length > 0) queues.set(queueId, rest)
    else {
      queues.delete(queueId)
      if (queues.size === 0) this.#queues.delete(topic)
    }
    this.#count -= due.length
    for (const waiting of due) this.#forget(waiting)
    for (const { pull } of due) pull.resume(mayPark)
  }

  #forget(waiting: ParkedEntry): void {
    const sweep = sweepOf(waiting.pull.deadlineMs)
    const due = this.#sweeps.get(sweep)
    due?.delete(waiting)
    if (due?.size === 0) this.#sweeps.delete(sweep)
  }
}
