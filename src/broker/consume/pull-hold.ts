/**
 * Long polling (RocketMQ PullRequestHoldService): a pull that found nothing is parked by its queue and run again when a
 * message arrives that it may want, or when its time is up.
 */
import type { Clock, Timer } from '../../lib/clock.ts'

export interface Parked {
  /** Wants messages from this queueOffset on. */
  readonly queueOffset: number
  /** Hashes of the tags it wants; undefined: all. */
  readonly tagsCodes: ReadonlySet<number> | undefined
  readonly deadlineMs: number
  /** Runs the pull again; it must not park again when `mayPark` is false. */
  resume(mayPark: boolean): void
}

export interface PullHoldDeps {
  readonly clock: Clock
  /** Pulls parked at once over all queues. */
  readonly maxParked: number
}

/** A parked pull and where it lies. */
interface Waiting {
  readonly pull: Parked
  readonly topic: string
  readonly queueId: number
}

const SWEEP_PERIOD_MS = 250

/** Which sweep `deadlineMs` falls to. */
const sweepOf = (deadlineMs: number): number => Math.floor(deadlineMs / SWEEP_PERIOD_MS)

export class PullHold {
  readonly #deps: PullHoldDeps
  readonly #queues = new Map<string, Map<number, Waiting[]>>()
  /** By the sweep that they are due at: thousands wait for messages that seldom come, and who is not due is not looked at. */
  readonly #sweeps = new Map<number, Set<Waiting>>()
  readonly #timer: Timer
  #count = 0

  constructor(deps: PullHoldDeps) {
    this.#deps = deps
    this.#timer = deps.clock.every(SWEEP_PERIOD_MS, () => this.#expire())
  }

  get parkedCount(): number {
    return this.#count
  }

  /** Parks a pull. False when there is no room. */
  park(topic: string, queueId: number, pull: Parked): boolean {
    if (this.#count >= this.#deps.maxParked) return false
    const waiting: Waiting = { pull, topic, queueId }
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
   * Messages up to (not including) `maxQueueOffset` can be read. `tagsCode` is the tag of the one message that arrived;
   * undefined when several did.
   */
  arrived(topic: string, queueId: number, maxQueueOffset: number, tagsCode?: number): void {
    this.#wake(topic, queueId, (pull) => {
      if (maxQueueOffset <= pull.queueOffset) return false
      return tagsCode === undefined || pull.tagsCodes === undefined || pull.tagsCodes.has(tagsCode)
    })
  }

  /**
   * Runs every parked pull again: leadership changed, or a topic was deleted. They may park again, which adds to the maps
   * that this goes over: it goes over copies.
   */
  wakeAll(topic?: string): void {
    for (const name of topic === undefined ? Array.from(this.#queues.keys()) : [topic]) {
      for (const queueId of Array.from(this.#queues.get(name)?.keys() ?? []))
        this.#wake(name, queueId, () => true, true)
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
    const isDue = (pull: Parked): boolean => pull.deadlineMs <= nowMs
    for (const [sweep, waiting] of this.#sweeps) {
      if (sweep > sweepOf(nowMs)) continue
      // Who is woken with another of its queue is gone from here when its turn comes.
      for (const { pull, topic, queueId } of waiting) if (isDue(pull)) this.#wake(topic, queueId, isDue)
    }
  }

  /** Takes out those of a queue that `isDue`, then runs them: a resumed pull may park anew while this runs. */
  #wake(topic: string, queueId: number, isDue: (pull: Parked) => boolean, mayPark = false): void {
    const queues = this.#queues.get(topic)
    const parked = queues?.get(queueId)
    if (queues === undefined || parked === undefined) return
    const due: Waiting[] = []
    const rest: Waiting[] = []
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

  #forget(waiting: Waiting): void {
    const sweep = sweepOf(waiting.pull.deadlineMs)
    const due = this.#sweeps.get(sweep)
    due?.delete(waiting)
    if (due?.size === 0) this.#sweeps.delete(sweep)
  }
}
