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

interface Waiter {
  readonly resume: () => void
  readonly timer: Timer
}

export class SubscriptionWaits {
  readonly #deps: SubscriptionWaitsDeps
  readonly #groups = new Map<string, Set<Waiter>>()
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
    const waiters = this.#groups.get(group) ?? new Set()
    this.#groups.set(group, waiters)
    const timer = this.#deps.clock.after(this.#deps.waitMs, () => {
      this.#forget(group, waiters, waiter)
      resume()
    })
    const waiter: Waiter = { resume, timer }
    waiters.add(waiter)
    this.#count += 1
    return true
  }

  close(): void {
    for (const waiters of this.#groups.values()) for (const { timer } of waiters) timer.cancel()
    this.#groups.clear()
    this.#count = 0
  }

  #wake(group: string): void {
    const waiters = this.#groups.get(group)
    for (const waiter of Array.from(waiters ?? [])) {
      waiter.timer.cancel()
      if (waiters !== undefined) this.#forget(group, waiters, waiter)
      waiter.resume()
    }
  }

  #forget(group: string, waiters: Set<Waiter>, waiter: Waiter): void {
    waiters.delete(waiter)
    this.#count -= 1
    if (waiters.size === 0) this.#groups.delete(group)
  }
}
