/**
 * Tracks the current leader from this node's Raft state and from the views its peers report; the highest term wins. A
 * recovering node has no Raft state yet and relies on its peers' views to forward requests.
 */
import type { Clock } from '../../lib/clock.ts'
import type { LeaderView } from '../replication/leadership.ts'

export interface KnownLeader {
  readonly id: string
  readonly term: number
}

interface Waiter {
  readonly deadlineMs: number
  readonly wake: (leader: KnownLeader | undefined) => void
  /** A node that was tried and was not the leader. It is not returned again for the same term. */
  readonly exclude: KnownLeader | undefined
}

export interface LeaderLocatorDeps {
  readonly ownId: string
  readonly clock: Clock
  /** Maximum number of callers waiting for a leader. Further callers immediately get undefined. */
  readonly maxWaiting: number
}

export class LeaderLocator {
  readonly #deps: LeaderLocatorDeps
  readonly #views = new Map<string, KnownLeader>()
  readonly #listeners: (() => void)[] = []
  #waiting: Waiter[] = []
  #isSweepScheduled = false

  constructor(deps: LeaderLocatorDeps) {
    this.#deps = deps
  }

  /**
   * Records the view of node `from` (a peer or this node). A view without a leader withdraws that node's previous view.
   * A peer's claim that this node leads is ignored: peers learn of the election before this node is ready, and learn of
   * a step-down late.
   */
  learn(from: string, view: LeaderView): void {
    const { ownId } = this.#deps
    if (view.leader === null || (view.leader === ownId && from !== ownId)) this.#views.delete(from)
    else this.#views.set(from, { id: view.leader, term: view.term })
    for (const listener of this.#listeners) listener()
    this.#wake()
  }

  /** Drops the view of a disconnected peer, and all views that name it as the leader. */
  forget(peer: string): void {
    this.#views.delete(peer)
    for (const [from, leader] of this.#views) if (leader.id === peer) this.#views.delete(from)
    for (const listener of this.#listeners) listener()
  }

  /** Calls `listener` whenever a view changes. */
  onChange(listener: () => void): void {
    this.#listeners.push(listener)
  }

  current(): KnownLeader | undefined {
    let best: KnownLeader | undefined
    for (const leader of this.#views.values()) if (best === undefined || leader.term > best.term) best = leader
    return best
  }

  /** Calls `wake` as soon as a leader other than `exclude` is known, or with undefined after `timeoutMs`. */
  locate(timeoutMs: number, exclude: KnownLeader | undefined, wake: (leader: KnownLeader | undefined) => void): void {
    const leader = this.#leaderExcept(exclude)
    if (leader !== undefined) return wake(leader)
    if (timeoutMs <= 0 || this.#waiting.length >= this.#deps.maxWaiting) return wake(undefined)
    this.#waiting.push({ deadlineMs: this.#deps.clock.monotonicMs() + timeoutMs, wake, exclude })
    this.#sweep()
  }

  #leaderExcept(exclude: KnownLeader | undefined): KnownLeader | undefined {
    const leader = this.current()
    if (leader === undefined) return undefined
    return exclude !== undefined && leader.id === exclude.id && leader.term === exclude.term ? undefined : leader
  }

  #wake(): void {
    const waiting = this.#waiting
    this.#waiting = []
    for (const waiter of waiting) {
      const leader = this.#leaderExcept(waiter.exclude)
      if (leader === undefined) this.#waiting.push(waiter)
      else waiter.wake(leader)
    }
  }

  #sweep(): void {
    if (this.#isSweepScheduled || this.#waiting.length === 0) return
    this.#isSweepScheduled = true
    this.#deps.clock.after(50, () => {
      this.#isSweepScheduled = false
      const nowMs = this.#deps.clock.monotonicMs()
      const expired = this.#waiting.filter((waiter) => waiter.deadlineMs <= nowMs)
      this.#waiting = this.#waiting.filter((waiter) => waiter.deadlineMs > nowMs)
      for (const waiter of expired) waiter.wake(undefined)
      this.#sweep()
    })
  }
}
