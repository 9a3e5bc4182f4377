/**
 * Tracks the current leader from this node's Raft state and from the views its peers report; the highest term wins. A
 * recovering node has no Raft state yet and relies on its peers' views to forward requests.
 */
import type { LeaderView } from '../replication/leadership.ts'

export interface KnownLeader {
  readonly id: string
  readonly term: number
}

export class LeaderLocator {
  readonly #ownId: string
  readonly #views = new Map<string, KnownLeader>()
  readonly #listeners: (() => void)[] = []

  constructor(ownId: string) {
    this.#ownId = ownId
  }

  /**
   * Records the view of node `from` (a peer or this node). A view without a leader withdraws that node's previous view.
   * A peer's claim that this node leads is ignored: peers learn of the election before this node is ready, and learn of
   * a step-down late.
   */
  learn(from: string, view: LeaderView): void {
    const ownId = this.#ownId
    if (view.leader === null || (view.leader === ownId && from !== ownId)) this.#views.delete(from)
    else this.#views.set(from, { id: view.leader, term: view.term })
    for (const listener of this.#listeners) listener()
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
}
