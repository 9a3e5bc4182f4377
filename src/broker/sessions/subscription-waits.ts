/**
 * Holds pulls of unregistered consumers until their heartbeat arrives. After a failover, a stock client pulls from the
 * new leader before it sends a heartbeat. Rejecting that pull would delay the consumer by a second
 * (ClientConfig.pullTimeDelayMillsWhenException).
 */
import type { Clock, Timer } from '../../lib/clock.ts'
import type { Clients } from './clients.ts'

export interface SubscriptionWaitsDeps {
  readonly clock: Clock
  readonly clients: Pick<Clients, 'onGroupChanged'>
  /** Maximum number of waiting pulls; further pulls do not wait. */
  readonly maxWaiting: number
  /** Maximum wait per pull. */
  readonly waitMs: number
}

interface Waiting {
  readonly resume: () => void
  readonly timer: Timer
}

export class SubscriptionWaits {
  readonly #deps: SubscriptionWaitsDeps
  readonly #groups = new Map<string, Set<Waiting>>()
  #count = 0

  constructor(deps: SubscriptionWaitsDeps) {
    this.#deps = deps
    deps.clients.onGroupChanged((group) => this.#wake(group))
  }

  /**
   * Calls `resume` when the group's members or topics change, or on timeout. Returns false if `maxWaiting` is reached.
   */
  wait(group: string, resume: () => void): boolean {
    if (this.#count >= this.#deps.maxWaiting) return false
    const waiting = this.#groups.get(group) ?? new Set()
    this.#groups.set(group, waiting)
    const timer = this.#deps.clock.after(this.#deps.waitMs, () => {
      this.#forget(group, waiting, one)
      resume()
    })
    const one: Waiting = { resume, timer }
    waiting.add(one)
    this.#count += 1
    return true
  }

  close(): void {
    for (const waiting of this.#groups.values()) for (const { timer } of waiting) timer.cancel()
    this.#groups.clear()
    this.#count = 0
  }

  #wake(group: string): void {
    const waiting = this.#groups.get(group)
    for (const one of Array.from(waiting ?? [])) {
      one.timer.cancel()
      if (waiting !== undefined) this.#forget(group, waiting, one)
      one.resume()
    }
  }

  #forget(group: string, waiting: Set<Waiting>, one: Waiting): void {
    waiting.delete(one)
    this.#count -= 1
    if (waiting.size === 0) this.#groups.delete(group)
  }
}
