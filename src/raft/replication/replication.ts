/** Log replication (Raft §5.3): probing, pipelined appends, loss detection and commit notifications. */
import { assert } from '../../lib/assert.ts'
import type { FlushDemand } from './flush-demand.ts'
import type { FlushRule } from './flush-rule.ts'
import type { ProgressTracker } from './progress-tracker.ts'
import type {
  FollowerReply,
  Append,
  AppendReject,
  AppendReply,
  Heartbeat,
  HeartbeatReply,
  SnapshotChunk,
  SnapshotChunkInfo,
  SnapshotReply,
} from '../protocol/message.ts'
import type { NodeState } from '../state/node-state.ts'
import type { Progress } from './progress.ts'
import type { Index, NodeId, Term, TermRun } from '../protocol/types.ts'

/** A range of entries that can be sent to a follower. */
export interface SendableRange {
  readonly session: number
  readonly first: Index
  readonly last: Index
}

export class Replication {
  readonly #node: NodeState
  readonly #followers: ProgressTracker
  readonly #flushRule: FlushRule
  readonly #flushDemand: FlushDemand

  constructor(node: NodeState, followers: ProgressTracker, flushing: FlushRule, flushDemand: FlushDemand) {
    this.#flushDemand = flushDemand
    this.#node = node
    this.#followers = followers
    this.#flushRule = flushing
  }

  /** Broadcasts a heartbeat for ReadIndex round `round` and repeats unanswered probes and flush requests. */
  heartbeat(round: number): void {
    const node = this.#node
    for (const progress of this.#followers.all.values()) {
      if (progress.id === node.id) continue
      progress.flushRequested = 0
      this.#sendHeartbeat(progress, round, this.#takeFlush(progress))
      progress.probing = false
      this.probe(progress)
    }
  }

  /** Requests the flushes that no append has requested, including this node's own. */
  requestFlushes(round: number): void {
    const node = this.#node
    for (const progress of this.#followers.all.values()) {
      if (progress.id === node.id) node.isFlushRequested ||= this.#flushDemand.take(progress, node.log.lastIndex)
      else if (this.#takeFlush(progress)) this.#sendHeartbeat(progress, round, true)
    }
  }

  #takeFlush(progress: Progress): boolean {
    return progress.state === 'replicate' && this.#flushDemand.take(progress, progress.next - 1)
  }

  #sendHeartbeat(progress: Progress, round: number, flush: boolean): void {
    const fields = { round, commit: this.#commitFor(progress), durable: this.#flushRule.isDurable }
    const heartbeat = heartbeatMessage(this.#node, progress, fields)
    this.#node.send(flush ? { ...heartbeat, flush } : heartbeat)
  }

  probeAll(): void {
    for (const progress of this.#followers.all.values()) if (progress.id !== this.#node.id) this.probe(progress)
  }

  /** Sends an empty append to check whether the follower has the entry before `next`. */
  probe(progress: Progress): void {
    if (progress.state !== 'probe' || progress.probing) return
    if (progress.next <= this.#node.log.start.index) return progress.becomeSnapshot()
    progress.probing = true
    this.#node.send(this.#buildAppend(progress, [], []))
  }

  /** The entries that can be sent to `peer` now; undefined if there are none or its window is full. */
  sendableRange(peer: NodeId): SendableRange | undefined {
    const progress = this.#followers.get(peer)
    const { log, config, id, memberships } = this.#node
    if (progress === undefined || peer === id || progress.state !== 'replicate') return undefined
    if (progress.next > log.lastIndex || !progress.windowOpen) return undefined
    if (progress.next <= log.start.index) {
      progress.becomeSnapshot()
      return undefined
    }
    const last = memberships.limitRange(
      progress.next,
      log.limitRange(progress.next, config.maxAppendRuns),
      config.maxAppendMemberships,
    )
    return { session: progress.session, first: progress.next, last }
  }

  /**
   * Builds the append for the entries from `range.first` to `last`. Returns undefined if the range is stale: the
   * session or the state has changed, or it was already sent.
   */
  append(peer: NodeId, range: SendableRange, last: Index, bytes: number): Append | undefined {
    const progress = this.#followers.get(peer)
    if (progress === undefined || progress.state !== 'replicate') return undefined
    if (progress.session !== range.session || progress.next !== range.first) return undefined
    const { log, memberships } = this.#node
    if (range.first <= log.start.index) return undefined
    assert(
      last >= range.first && last <= range.last,
      'requested entries %..%, but read up to %',
      range.first,
      range.last,
      last,
    )
    const append = this.#buildAppend(progress, log.slice(range.first, last), memberships.within(range.first, last))
    progress.sent(last, bytes)
    return this.#flushDemand.take(progress, last) ? { ...append, flush: true } : append
  }

  /** Builds a snapshot chunk for `peer`, unless it no longer needs the snapshot. */
  snapshotChunk(peer: NodeId, chunk: SnapshotChunkInfo): SnapshotChunk | undefined {
    const progress = this.#followers.get(peer)
    if (progress === undefined || progress.state !== 'snapshot' || progress.session !== chunk.session) return undefined
    return { ...headerFor(this.#node, progress), type: 'snapshotChunk', ...chunk }
  }

  /** Sends the commit index to followers that have not received it with an append. */
  broadcastCommit(): void {
    for (const progress of this.#followers.all.values()) {
      const commit = this.#commitFor(progress)
      if (commit <= progress.sentCommit || progress.id === this.#node.id) continue
      progress.sentCommit = commit
      this.#node.send({ type: 'commit', ...headerFor(this.#node, progress), session: progress.session, commit })
    }
  }

  get hasUnsentCommit(): boolean {
    for (const progress of this.#followers.all.values()) {
      if (progress.id !== this.#node.id && this.#commitFor(progress) > progress.sentCommit) return true
    }
    return false
  }

  /** Updates the follower's progress from a reply in the current session. */
  handleReply(progress: Progress, message: FollowerReply): void {
    switch (message.type) {
      case 'appendReply':
        return this.#handleAppendReply(progress, message)
      case 'appendReject':
        return this.#handleAppendReject(progress, message)
      case 'heartbeatReply':
        return this.#handleHeartbeatReply(progress, message)
      case 'snapshotReply':
        return this.#handleSnapshotReply(progress, message)
    }
  }

  #handleAppendReply(progress: Progress, message: AppendReply): void {
    this.#acked(progress, message.match, message.durable)
    if (message.match < message.end && progress.state === 'replicate') this.#reprobe(progress, message.match + 1)
  }

  #acked(progress: Progress, match: Index, durable: Index): void {
    if (match > this.#node.log.lastIndex) return
    progress.acked(match, durable, this.#node.nowMs)
    if (progress.state === 'probe' && match >= progress.next - 1) progress.becomeReplicate()
    const reachesLogStart = match >= this.#node.log.start.index
    // A repair snapshot must complete, because the follower drops appends while it is receiving one.
    if (progress.state === 'snapshot' && reachesLogStart && !progress.needsRepairSnapshot) {
      progress.becomeProbe(match + 1)
    }
  }

  #handleAppendReject(progress: Progress, message: AppendReject): void {
    const { log } = this.#node
    if (progress.state === 'snapshot' || message.prevIndex <= progress.match) return
    // Ignore rejections of earlier probes.
    if (progress.state === 'probe' && message.prevIndex !== progress.next - 1) return
    if (message.hintIndex < log.start.index) return progress.becomeSnapshot()
    const shared = log.findConflictByTerm(Math.min(message.hintIndex, message.prevIndex - 1), message.hintTerm)
    if (shared === undefined) return progress.becomeSnapshot()
    this.#reprobe(progress, shared.index + 1)
  }

  #handleHeartbeatReply(progress: Progress, message: HeartbeatReply): void {
    progress.round = Math.max(progress.round, message.round)
    progress.isHealthy = message.diskBad === undefined
    progress.isDiskFull = message.diskFull === true
    progress.isAwaited = message.isAwaited === true
    this.#acked(progress, message.match, message.durable)
    // The follower's corrupt entry is compacted on the leader, so only a snapshot can repair it.
    if ((message.unrepairableIndex ?? Infinity) <= this.#node.log.start.index) {
      progress.needsRepairSnapshot = true
      return progress.becomeSnapshot()
    }
    // Appends sent before this heartbeat did not arrive, so they were lost.
    if (progress.state === 'replicate' && message.received < message.sent && message.sent > progress.match) {
      this.#reprobe(progress, Math.max(message.received, progress.match) + 1)
    }
  }

  #handleSnapshotReply(progress: Progress, message: SnapshotReply): void {
    if (message.done) {
      progress.needsRepairSnapshot = false
      // An installed snapshot is durable.
      this.#acked(progress, message.match, message.match)
    }
    if (message.done && progress.state === 'probe') this.probe(progress)
    this.#node.sink.snapshotReply(message)
  }

  #reprobe(progress: Progress, next: Index): void {
    progress.becomeProbe(next)
    this.probe(progress)
  }

  #buildAppend(progress: Progress, runs: readonly TermRun[], memberships: Append['memberships']): Append {
    return appendMessage(this.#node, progress, { runs, memberships, durable: this.#flushRule.isDurable })
  }

  #commitFor(progress: Progress): Index {
    return Math.min(this.#node.commit, progress.match)
  }
}

export function headerFor({ id, term }: NodeState, { id: to }: Progress): { from: NodeId; to: NodeId; term: Term } {
  return { from: id, to, term }
}

/** Builds an append that follows the last entry sent. Without entries it is a probe. */
function appendMessage(
  node: NodeState,
  progress: Progress,
  content: Pick<Append, 'runs' | 'memberships' | 'durable'>,
): Append {
  const { log, commit } = node
  const prevIndex = progress.next - 1
  const prevTerm = log.termAt(prevIndex)
  assert(prevTerm !== undefined, 'the entry before % must be in the log', progress.next)
  progress.sentCommit = Math.max(progress.sentCommit, Math.min(commit, content.runs.at(-1)?.last ?? prevIndex))
  const { session } = progress
  return { type: 'append', ...headerFor(node, progress), session, prevIndex, prevTerm, ...content, commit }
}

function heartbeatMessage(
  node: NodeState,
  progress: Progress,
  fields: Pick<Heartbeat, 'round' | 'commit' | 'durable'>,
): Heartbeat {
  progress.sentCommit = Math.max(progress.sentCommit, fields.commit)
  const { session, next } = progress
  const { round, commit, durable } = fields
  const graceMs = Math.floor(node.slowPeers.graceMs)
  const slowness = graceMs > 0 ? { graceMs } : {}
  return {
    type: 'heartbeat',
    ...headerFor(node, progress),
    session,
    round,
    sent: next - 1,
    commit,
    durable,
    ...slowness,
  }
}

/** The leader's acknowledgement of its own entries, processed like a follower's. */
export function selfAck({ id, term }: NodeState, session: number, match: Index): AppendReply {
  return { type: 'appendReply', from: id, to: id, term, session, match, end: match, durable: match, syncIncarnation: 0 }
}
