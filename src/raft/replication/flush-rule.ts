/**
 * Decides when an entry is *held*: a quorum has stored it as the flush policy requires, so the application may
 * acknowledge it. It commits once a quorum has fsynced it, under every policy. Acknowledgements are cumulative:
 * "durable up to i" covers all earlier entries, whatever policy they were written under.
 */
import { majority } from '../membership/quorum.ts'
import type { Index, Membership, NodeId } from '../protocol/types.ts'

/**
 * - `durable`: fsynced by a quorum (sync flush).
 * - `written`: written by a quorum (async flush).
 * - `writtenWhileHealthy`: `written` while the group can tolerate another failure, otherwise `durable` (SAUCR, OSDI
 *   2018).
 */
export type FlushPolicy = 'durable' | 'written' | 'writtenWhileHealthy'

/** When an entry commits. `held` is for followers that cannot be asked to fsync; a power loss can then undo commits. */
export type CommitPoint = 'durable' | 'held'

export class FlushRule {
  #commitPoint: CommitPoint = 'durable'
  #policy: FlushPolicy = 'durable'
  /** Entries from this index on must be durable; Infinity if none must. */
  #durableFrom: Index

  constructor(durableFrom: Index) {
    this.#durableFrom = durableFrom
  }

  get isDurable(): boolean {
    return this.#durableFrom !== Infinity
  }

  /** Whether new entries are held before they commit. */
  get commitsLater(): boolean {
    return this.#commitPoint === 'durable' && !this.isDurable
  }

  setPolicy(policy: FlushPolicy, commitPoint: CommitPoint): void {
    this.#commitPoint = commitPoint
    this.#policy = policy
  }

  /**
   * Applies the policy to entries after `lastIndex`; existing entries keep their requirement. The uncommitted entry at
   * `requiredIndex` must be durable under any policy. A membership entry always must: after losing it, the group would
   * wait for removed members and reject new ones.
   */
  update(lastIndex: Index, requiredIndex: Index | undefined, hasRedundancy: () => boolean): void {
    const isDurable = this.#policy === 'durable' || (this.#policy === 'writtenWhileHealthy' && !hasRedundancy())
    if (requiredIndex !== undefined) this.#durableFrom = Math.min(this.#durableFrom, requiredIndex)
    else if (!isDurable) this.#durableFrom = Infinity
    else if (this.#durableFrom === Infinity) this.#durableFrom = lastIndex + 1
  }

  /** The highest held index, given that a quorum has written up to `written` and fsynced up to `durable`. */
  heldIndex(written: Index, durable: Index): Index {
    return written < this.#durableFrom ? written : Math.max(this.#durableFrom - 1, durable)
  }

  committableIndex(held: Index, durable: Index): Index {
    return this.#commitPoint === 'held' ? held : durable
  }
}

/** Whether all voters are up, or enough that a majority remains after one more failure. */
export function toleratesFailure({ voters, outgoing }: Membership, isUp: (id: NodeId) => boolean): boolean {
  return [voters, outgoing].every((group) => {
    const up = group.filter(isUp).length
    return up === group.length || up > majority(group.length)
  })
}
