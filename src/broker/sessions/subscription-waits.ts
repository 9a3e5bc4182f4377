/**
 * Pulls of consumers that this node does not know yet. When a leader has died, its consumers pull from the next one at
 * once, and a stock client sends its first heartbeat only after that. If such a pull were refused, the consumer would wait
 * a second before it tries again (ClientConfig.pullTimeDelayMillsWhenException). So the pull waits a moment for the
 * heartbeat.
 */
import type { Clock, Timer } from '../../lib/clock.ts'
import type { Clients } from './clients.ts'

export interface SubscriptionWaitsDeps {
  readonly clock: Clock
  readonly clients: Pick<Clients, 'onGroupChanged'>
  /** Pulls that wait at once; more are answered at once. */
  readonly maxWaiting: number
  /** How long one waits at most. */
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

  /** Calls `resume` once the members or topics of the group changed, or the time is up. False when there is no room. */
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
