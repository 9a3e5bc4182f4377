/** Discrete-event scheduler in virtual time. Events due at the same time run in the order they were scheduled. */
import TinyQueue from 'tinyqueue'

export interface Event {
  readonly atMs: number
  readonly order: number
  readonly run: () => void
  cancelled: boolean
}

export class Scheduler {
  readonly #queue = new TinyQueue<Event>([], (a, b) => a.atMs - b.atMs || a.order - b.order)
  #order = 0
  nowMs = 0
  /** Time added to every wall clock without running any events. */
  skippedMs = 0
  /** Likewise for every monotonic clock. Adding to both lets days pass while the processes keep running. */
  skippedMonotonicMs = 0

  at(atMs: number, run: () => void): Event {
    const event: Event = { atMs: Math.max(atMs, this.nowMs), order: this.#order++, run, cancelled: false }
    this.#queue.push(event)
    return event
  }

  after(delayMs: number, run: () => void): Event {
    return this.at(this.nowMs + delayMs, run)
  }

  /**
   * Runs the next event that is due by `untilMs`. If there is none, advances the time to `untilMs` and returns false.
   */
  step(untilMs: number): boolean {
    for (;;) {
      const next = this.#queue.peek()
      if (next === undefined || next.atMs > untilMs) {
        this.nowMs = Math.max(this.nowMs, untilMs)
        return false
      }
      this.#queue.pop()
      if (next.cancelled) continue
      this.nowMs = next.atMs
      next.run()
      return true
    }
  }
}
