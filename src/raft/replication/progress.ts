/**
 * The leader's view of one follower, as a state machine (etcd tracker.Progress).
 *
 *   probe      one append at a time, to find where the logs match
 *   replicate  appends are pipelined within the in-flight window
 *   snapshot   the follower needs compacted entries and is being sent a snapshot
 *
 *   probe --ack--> replicate --rejection, loss--> probe
 *   probe --hint before the log start--> snapshot --done--> probe
 *   any --peer restarted--> probe, in a new session
 */
import { assert } from '../../lib/assert.ts'
import { Inflights, type Window } from './inflights.ts'
import type { Index, NodeId } from '../protocol/types.ts'

export type ProgressState = 'probe' | 'replicate' | 'snapshot'

export class Progress {
  readonly id: NodeId
  /** The highest index known to match and be stable on the follower. Invariant: match < next. */
  match: Index = 0
  /** Monotonic time at which `match` last increased. */
  matchedMs = 0
  /** The highest index known to be fsynced on the follower. Invariant: durable <= match. */
  durable: Index = 0
  /** The follower has been asked to fsync the entries up to this index (`FlushDemand`). */
  flushRequested: Index = 0
  /** The last heartbeat reply reported that somebody waits for commits on the follower. */
  isAwaited = false
  /** The next index to send. Entries between `match` and `next` are in flight. */
  next: Index
  state: ProgressState = 'probe'
  /** Echoed by every reply. Replies from other sessions are ignored. */
  session: number
  /** A probe is in flight. It is repeated with the next heartbeat. */
  probing = false
  lastContactMs: number
  /** The connection broke and no reply has arrived since. */
  isDisconnected = false
  /** The last heartbeat reply reported no slow, full or corrupt disk and no apply lag. */
  isHealthy = false
  /** The last heartbeat reply reported a full disk. */
  isDiskFull = false
  /**
   * The follower reported a corrupt entry that it cannot apply, and is sent a snapshot until it confirms installation.
   */
  needsRepairSnapshot = false
  /** The highest commit index sent to the follower. */
  sentCommit: Index = 0
  /** The highest ReadIndex round confirmed by the follower. */
  round = 0
  /** The follower's incarnation while it is in initial sync or untrusted; otherwise 0. */
  syncIncarnation = 0
  /** For an untrusted follower that voted for this leader, the leader's first index; otherwise 0. */
  countsFromIndex: Index = 0
  /**
   * The barrier entry proposed when the follower's initial sync was first seen. Once the other voters have committed it
   * and the follower has it, every decision involving the follower's old disk is in the leader's log or can no longer
   * complete:
   * 1. The quorum that committed the barrier intersects every quorum that included the old disk.
   * 2. The common node rejects candidates that lack the barrier, and the old disk only voted for such candidates.
   */
  syncBarrierIndex: Index = 0

  readonly #inflights: Inflights

  constructor(init: { id: NodeId; next: Index; session: number; nowMs: number; window: Window }) {
    this.id = init.id
    this.next = init.next
    this.session = init.session
    this.lastContactMs = init.nowMs
    this.#inflights = new Inflights(init.window)
  }

  /** The match index for quorum purposes: 0 during initial sync. */
  get countedMatch(): Index {
    return this.#counts ? this.match : 0
  }

  /** The durable index for quorum purposes. */
  get countedDurable(): Index {
    return this.#counts ? this.durable : 0
  }

  /** An untrusted follower that voted for this leader counts once it has the leader's first entry. */
  get #counts(): boolean {
    return this.syncIncarnation === 0 || (this.countsFromIndex > 0 && this.match >= this.countsFromIndex)
  }

  get windowOpen(): boolean {
    return this.#inflights.isOpen
  }

  /** Records an append of the entries up to `last`. Only valid in the `replicate` state. */
  sent(last: Index, bytes: number): void {
    assert(this.state === 'replicate', 'entries can only be sent in the replicate state')
    assert(last >= this.next, 'last index % is below next index %', last, this.next)
    this.next = last + 1
    this.#inflights.add(last, bytes)
    this.#checkInvariants()
  }

  /** Records an acknowledgement: stable up to `match`, fsynced up to `durable`. */
  acked(match: Index, durable: Index, nowMs: number): void {
    if (match > this.match) this.matchedMs = nowMs
    this.#inflights.freeTo(match)
    this.durable = Math.max(this.durable, Math.min(durable, match))
    this.match = Math.max(this.match, match)
    this.next = Math.max(this.next, this.match + 1)
    this.#checkInvariants()
  }

  becomeProbe(next: Index): void {
    this.state = 'probe'
    this.probing = false
    this.flushRequested = 0
    this.next = Math.max(next, this.match + 1)
    this.sentCommit = Math.min(this.sentCommit, this.next - 1)
    this.#inflights.clear()
    this.#checkInvariants()
  }

  becomeReplicate(): void {
    this.state = 'replicate'
    this.probing = false
    this.next = this.match + 1
    this.#inflights.clear()
  }

  becomeSnapshot(): void {
    this.state = 'snapshot'
    this.probing = false
    this.#inflights.clear()
  }

  /** Resets all progress after the follower restarted. */
  restart(session: number): void {
    const next = this.next
    this.session = session
    this.match = 0
    this.durable = 0
    this.isDisconnected = false
    this.needsRepairSnapshot = false
    this.countsFromIndex = 0
    this.round = 0
    this.sentCommit = 0
    this.becomeProbe(next)
  }

  /** Marks an untrusted voter, identified by its incarnation, as counting from the leader's `firstIndex`. */
  countFrom(syncIncarnation: number, firstIndex: Index): void {
    this.syncIncarnation = syncIncarnation
    this.countsFromIndex = firstIndex
    this.syncBarrierIndex = firstIndex
  }

  #checkInvariants(): void {
    assert(this.match < this.next, 'the match index must be below the next index')
    assert(this.durable <= this.match, 'a durable entry must match')
    assert(this.state === 'replicate' || this.#inflights.count === 0, 'only the replicate state has appends in flight')
  }
}
