/**
 * Detects that the load balancer has lost this node. The name servers cannot show that if they share the hosts of the
 * members, and only the route to the outside has failed. The balancer's health checks stand in for the clients.
 */
import type { Report } from './fitness-reports.ts'

export class BalancerReach {
  readonly #limitMs: number
  #count = 0
  #nowMs = 0
  /** Infinite before the first check, because a new member may not be in the balancer's list yet. */
  #checkedAtMs = Infinity
  #regularSinceMs = Infinity

  constructor(limitMs: number) {
    this.#limitMs = limitMs
  }

  /** Whether checks have been arriving for a while, and so often that a silence of `limitMs` would be significant. */
  get isChecked(): boolean {
    return this.#nowMs - this.#regularSinceMs >= this.#limitMs
  }

  /** Whether the checks of this node have stopped, while those of `quorum` other members go on. */
  isIsolated(others: readonly Report[], quorum: number): boolean {
    if (this.#nowMs - this.#checkedAtMs < this.#limitMs) return false
    return others.filter(({ isChecked }) => isChecked === true).length >= quorum
  }

  /** `count` is the number of health checks since start-up. */
  update(count: number, nowMs: number): void {
    this.#nowMs = nowMs
    if (count > this.#count) {
      this.#count = count
      this.#checkedAtMs = nowMs
      this.#regularSinceMs = Math.min(this.#regularSinceMs, nowMs)
    } else if (nowMs - this.#checkedAtMs > this.#limitMs / 2) this.#regularSinceMs = Infinity
  }
}
