/** Log replication (Raft §5.3): probing, pipelined appends, loss detection and commit notifications. */
import { assert } from '../../lib/assert.ts'
import type { FlushRule } from './flush-rule.ts'
import type { ProgressTracker } from './progress-tracker.ts'
import type {
  Answer,
  Append,
  AppendReject,
  AppendReply,
  Heartbeat,
  HeartbeatReply,
  ResetChunk,
  ResetPiece,
  ResetReply,
} from '../protocol/message.ts'
import type { NodeState } from '../state/node-state.ts'
import type { Progress } from './progress.ts'
import type { Index, NodeId, Term, TermRun } from '../protocol/types.ts'

/** A range of entries that can be sent to a follower. */
export interface Wanted {
  readonly session: number
  readonly first: Index
  readonly last: Index
}

export class Replication {
  readonly #node: NodeState
  readonly #followers: ProgressTracker
  readonly #flushing: FlushRule

  constructor(node: NodeState, followers: ProgressTracker, flushing: FlushRule) {
    this.#node = node
    this.#followers = followers
    this.#flushing = flushing
  }

  /** Broadcasts a heartbeat for ReadIndex round `round` and repeats unacknowledged probes. */
  heartbeat(round: number): void {
    const node = this.#node
    for (const progress of this.#followers.all.values()) {
      if (progress.id === node.id) continue
      const said = { round, commit: this.#tellable(progress), durable: this.#flushing.isDurable }
      node.send(heartbeatTo(node, progress, said))
      progress.probing = false
      this.probe(progress)
    }
  }

  probeAll(): void {
    for (const progress of this.#followers.all.values()) if (progress.id !== this.#node.id) this.probe(progress)
  }

  /** Sends an empty append to check whether the follower has the entry before `next`. */
  probe(progress: Progress): void {
    if (progress.state !== 'probe' || progress.probing) return
    if (progress.next <= this.#node.log.start.index) return progress.becomeReset()
    progress.probing = true
    this.#node.send(this.#appendOf(progress, [], []))
  }

  /** The entries that can be sent to `peer` now; undefined if there are none or its window is full. */
  wants(peer: NodeId): Wanted | undefined {
    const progress = this.#followers.get(peer)
    const { log, config, id, memberships } = this.#node
    if (progress === undefined || peer === id || progress.state !== 'replicate') return undefined
    if (progress.next > log.lastIndex || !progress.windowOpen) return undefined
    if (progress.next <= log.start.index) {
      progress.becomeReset()
      return undefined
    }
    const last = memberships.reach(
      progress.next,
      log.reach(progress.next, config.maxAppendRuns),
      config.maxAppendMemberships,
    )
    return { session: progress.session, first: progress.next, last }
  }

  /**
   * Builds the append for the entries from `range.first` to `last`. Returns undefined if the range is stale: the
   * session or the state has changed, or it was already sent.
   */
  append(peer: NodeId, want: Wanted, last: Index, bytes: number): Append | undefined {
    const progress = this.#followers.get(peer)
    if (progress === undefined || progress.state !== 'replicate') return undefined
    if (progress.session !== want.session || progress.next !== want.first) return undefined
    const { log, memberships } = this.#node
    if (want.first <= log.start.index) return undefined
    assert(
      last >= want.first && last <= want.last,
      'requested entries %..%, but read up to %',
      want.first,
      want.last,
      last,
    )
    const append = this.#appendOf(progress, log.slice(want.first, last), memberships.within(want.first, last))
    progress.sent(last, bytes)
    return append
  }

  /** Builds a snapshot chunk for `peer`, unless it no longer needs the snapshot. */
  resetChunk(peer: NodeId, piece: ResetPiece): ResetChunk | undefined {
    const progress = this.#followers.get(peer)
    if (progress === undefined || progress.state !== 'snapshot' || progress.session !== piece.session) return undefined
    return { ...saidTo(this.#node, progress), type: 'resetChunk', ...piece }
  }

  /** Sends the commit index to followers that have not received it with an append. */
  tellCommit(): void {
    for (const progress of this.#followers.all.values()) {
      const commit = this.#tellable(progress)
      if (commit <= progress.toldCommit || progress.id === this.#node.id) continue
      progress.toldCommit = commit
      this.#node.send({ type: 'commit', ...saidTo(this.#node, progress), session: progress.session, commit })
    }
  }

  get hasUntoldCommit(): boolean {
    for (const progress of this.#followers.all.values()) {
      if (progress.id !== this.#node.id && this.#tellable(progress) > progress.toldCommit) return true
    }
    return false
  }

  /** Updates the follower's progress from a reply in the current session. */
  answered(progress: Progress, message: Answer): void {
    switch (message.type) {
      case 'appendReply':
        return this.#accepted(progress, message)
      case 'appendReject':
        return this.#rejected(progress, message)
      case 'heartbeatReply':
        return this.#beaten(progress, message)
      case 'resetReply':
        return this.#resetReply(progress, message)
    }
  }

  #accepted(progress: Progress, message: AppendReply): void {
    this.#acked(progress, message.match, message.durable)
    if (message.match < message.end && progress.state === 'replicate') this.#reprobe(progress, message.match + 1)
  }

  #acked(progress: Progress, match: Index, durable: Index): void {
    if (match > this.#node.log.lastIndex) return
    progress.acked(match, durable, this.#node.nowMs)
    if (progress.state === 'probe' && match >= progress.next - 1) progress.becomeReplicate()
    const isReached = match >= this.#node.log.start.index
    // A repair snapshot must complete, because the follower drops appends while it is receiving one.
    if (progress.state === 'snapshot' && isReached && !progress.isHelped) progress.becomeProbe(match + 1)
  }

  #rejected(progress: Progress, message: AppendReject): void {
    const { log } = this.#node
    if (progress.state === 'snapshot' || message.prevIndex <= progress.match) return
    // Ignore rejections of earlier probes.
    if (progress.state === 'probe' && message.prevIndex !== progress.next - 1) return
    if (message.hintIndex < log.start.index) return progress.becomeReset()
    const shared = log.sharedAtMost(Math.min(message.hintIndex, message.prevIndex - 1), message.hintTerm)
    if (shared === undefined) return progress.becomeReset()
    this.#reprobe(progress, shared.index + 1)
  }

  #beaten(progress: Progress, message: HeartbeatReply): void {
    progress.round = Math.max(progress.round, message.round)
    progress.isDiskGood = message.diskBad === undefined
    progress.isDiskFull = message.diskFull === true
    this.#acked(progress, message.match, message.durable)
    // The follower's corrupt entry is compacted on the leader, so only a snapshot can repair it.
    if ((message.stuckAt ?? Infinity) <= this.#node.log.start.index) {
      progress.isHelped = true
      return progress.becomeReset()
    }
    // Appends sent before this heartbeat did not arrive, so they were lost.
    if (progress.state === 'replicate' && message.received < message.sent && message.sent > progress.match) {
      this.#reprobe(progress, Math.max(message.received, progress.match) + 1)
    }
  }

  #resetReply(progress: Progress, message: ResetReply): void {
    if (message.done) {
      progress.isHelped = false
      // An installed snapshot is durable.
      this.#acked(progress, message.match, message.match)
    }
    if (message.done && progress.state === 'probe') this.probe(progress)
    this.#node.sink.resetReply(message)
  }

  #reprobe(progress: Progress, next: Index): void {
    progress.becomeProbe(next)
    this.probe(progress)
  }

  #appendOf(progress: Progress, runs: readonly TermRun[], memberships: Append['memberships']): Append {
    return appendTo(this.#node, progress, { runs, memberships, durable: this.#flushing.isDurable })
  }

  #tellable(progress: Progress): Index {
    return Math.min(this.#node.commit, progress.match)
  }
}

export function saidTo({ id, term }: NodeState, { id: to }: Progress): { from: NodeId; to: NodeId; term: Term } {
  return { from: id, to, term }
}

/** Builds an append that follows the last entry sent. Without entries it is a probe. */
function appendTo(
  node: NodeState,
  progress: Progress,
  carried: Pick<Append, 'runs' | 'memberships' | 'durable'>,
): Append {
  const { log, commit } = node
  const prevIndex = progress.next - 1
  const prevTerm = log.termAt(prevIndex)
  assert(prevTerm !== undefined, 'the entry before % must be in the log', progress.next)
  progress.toldCommit = Math.max(progress.toldCommit, Math.min(commit, carried.runs.at(-1)?.last ?? prevIndex))
  const { session } = progress
  return { type: 'append', ...saidTo(node, progress), session, prevIndex, prevTerm, ...carried, commit }
}

function heartbeatTo(
  node: NodeState,
  progress: Progress,
  said: Pick<Heartbeat, 'round' | 'commit' | 'durable'>,
): Heartbeat {
  progress.toldCommit = Math.max(progress.toldCommit, said.commit)
  const { session, next } = progress
  const { round, commit, durable } = said
  return { type: 'heartbeat', ...saidTo(node, progress), session, round, sent: next - 1, commit, durable }
}

/** The leader's acknowledgement of its own entries, processed like a follower's. */
export function ownAck({ id, term }: NodeState, session: number, match: Index): AppendReply {
  return { type: 'appendReply', from: id, to: id, term, session, match, end: match, durable: match, filling: 0 }
}
