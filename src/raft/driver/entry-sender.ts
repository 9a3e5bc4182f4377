/**
 * Sends entries and snapshots from the leader's store to each follower, within its in-flight window.
 *
 * An append costs as much CPU and disk time as dozens of the messages in it. Each append therefore opens a batching
 * delay, unless one is open. Traffic that no commit depends on is sent when the delay ends: entries for spare voters
 * (docs/internals/decisions/0025) and commit notifications. Every `commitDelayMs` a check extends or ends the delay.
 *
 *   entries      1   2   3   4   5   6   7   8   9
 *   follower b   1   2   3   4   5   6   7   8   9   (slow to acknowledge 8)
 *   follower c   1                   2-6                 7-9
 *   checks       |---------|---------|---------|---------|
 *               spareDelayMs elapsed ^                   ^ nothing committed since the last check
 */
import { Loan } from '../../lib/buffer-pool.ts'
import type { Clock, Timer } from '../../lib/clock.ts'
import type { Log } from '../../lib/log.ts'
import { errorMessage } from '../../lib/errors.ts'
import type { RaftConfig } from '../protocol/config.ts'
import type { RaftCore } from '../core/core.ts'
import type { Leader } from '../core/leader.ts'
import type { Progress } from '../replication/progress.ts'
import type { Wanted } from '../replication/replication.ts'
import type { Message, ResetReply } from '../protocol/message.ts'
import type { EntryBytes, LogStore } from '../protocol/ports.ts'
import { SnapshotSender } from '../snapshot/snapshot-sender.ts'
import type { Index, Membership, NodeId } from '../protocol/types.ts'
import { isVoter } from '../membership/memberships.ts'
import { hasQuorum } from '../membership/quorum.ts'

export interface EntrySenderDeps {
  readonly core: RaftCore
  readonly store: Pick<LogStore<unknown>, 'read' | 'byteLength' | 'openReset' | 'state'>
  readonly config: RaftConfig
  readonly clock: Clock
  readonly log: Log
  readonly send: (message: Message, payload: readonly Uint8Array[], loan?: Loan) => void
  /** Runs `work`, then processes the core's output. */
  readonly later: (work: () => void) => void
}

export class EntrySender {
  readonly #deps: EntrySenderDeps
  readonly #senders = new Map<NodeId, SnapshotSender>()
  readonly #reading = new Set<NodeId>()
  #unreadable: NodeId[] = []
  /** The last read error per peer. A read may be retried for days, so each error is logged only once. */
  readonly #told = new Map<NodeId, string>()
  #pause: Timer | undefined
  /** The last index when the delay started. A follower behind it is catching up and is not delayed. */
  #pausedAt: Index = 0
  #resets = 0
  #stopped = false

  constructor(deps: EntrySenderDeps) {
    this.#deps = deps
  }

  /** Sends each follower the entries or the snapshot that it can receive now. */
  ship(leader: Leader): void {
    const isPausing = this.#pause !== undefined
    for (const [peer, progress] of leader.progress) {
      if (progress.state === 'snapshot') this.#reset(leader, peer, progress.session)
      else if (!isPausing || !this.#canWait(leader, progress)) this.#pump(leader, peer)
    }
    if (leader.hasUntoldCommit) this.#beginPause()
  }

  replied(message: ResetReply): void {
    this.#senders.get(message.from)?.replied(message)
  }

  tick(nowMs: number): void {
    for (const sender of this.#senders.values()) sender.tick(nowMs)
    for (const peer of this.#unreadable) this.#reading.delete(peer)
    this.#unreadable = []
  }

  /** Closes snapshot transfers that are no longer needed. */
  tidy(): void {
    for (const [peer, sender] of this.#senders) {
      const progress = this.#deps.core.leading?.progress.get(peer)
      if (progress?.state === 'snapshot' && progress.session === sender.session) continue
      sender.close()
      this.#senders.delete(peer)
    }
  }

  stop(): void {
    this.#stopped = true
    this.#pause?.cancel()
    for (const sender of this.#senders.values()) sender.close()
  }

  /** Whether the follower has pending entries that can wait until the delay ends. */
  #canWait(leader: Leader, progress: Progress): boolean {
    const { core, store, config } = this.#deps
    const { id, log, membership } = core.node
    // Without fsync, durability depends on replicating to every follower quickly.
    if (config.spareDelayMs === 0 || !leader.isFlushing) return false
    if (progress.id === id || progress.id === leader.transferTarget) return false
    if (progress.state !== 'replicate' || progress.next <= this.#pausedAt || progress.next > log.lastIndex) return false
    const isFew = store.byteLength(progress.next, log.lastIndex) < config.maxSpareBytes
    return isFew && isSpare(progress, leader.progress, membership)
  }

  #beginPause(): void {
    if (this.#pause !== undefined) return
    const { core, clock, config } = this.#deps
    this.#pausedAt = core.node.log.lastIndex
    this.#lookLater(clock.monotonicMs() + config.spareDelayMs)
  }

  #lookLater(endMs: number): void {
    const { core, clock, config, later } = this.#deps
    const { commit } = core.node
    this.#pause = clock.after(config.commitDelayMs, () => later(() => this.#look(commit, endMs)))
  }

  /**
   * Extends the delay, up to `endMs`, while entries are held back and the commit index keeps advancing without them.
   */
  #look(commit: Index, endMs: number): void {
    this.#pause = undefined
    const { core, clock } = this.#deps
    const leader = core.leading
    if (leader === undefined) return
    const goesOn = core.node.commit > commit && clock.monotonicMs() < endMs
    const waits = (progress: Progress): boolean => this.#canWait(leader, progress)
    if (goesOn && [...leader.progress.values()].some(waits)) return this.#lookLater(endMs)
    // Send entries first, because they carry the commit index.
    for (const peer of leader.progress.keys()) this.#pump(leader, peer)
    leader.tellCommit()
  }

  /** Allows one read per peer at a time, so that appends are sent in order. */
  #pump(leader: Leader, peer: NodeId): void {
    if (this.#reading.has(peer)) return
    const { store, config, later } = this.#deps
    for (let want = leader.wants(peer); want !== undefined; want = leader.wants(peer)) {
      const wanted = want
      const loan = new Loan()
      const read = store.read(want.first, want.last, config.maxAppendBytes, loan)
      if (!(read instanceof Promise)) {
        if (!this.#append(leader, peer, wanted, read, loan)) return
        continue
      }
      this.#reading.add(peer)
      read.then(
        (entries) => {
          this.#reading.delete(peer)
          this.#told.delete(peer)
          later(() => this.#append(leader, peer, wanted, entries, loan))
        },
        (error: unknown) => {
          // Retry on the next tick to avoid a busy loop.
          this.#unreadable.push(peer)
          this.#tell(peer, error, 'failed to read entries for a follower')
        },
      )
      return
    }
  }

  /** Discards entries that were read under an earlier leadership. */
  #append(leader: Leader, peer: NodeId, want: Wanted, entries: EntryBytes | undefined, loan: Loan): boolean {
    const { core, store, send } = this.#deps
    if (this.#stopped || core.leading !== leader) return false
    if (entries === undefined) {
      core.logStartMoved(store.state().start)
      return false
    }
    let bytes = 0
    for (const part of entries.bytes) bytes += part.byteLength
    const message = leader.append(peer, want, entries.last, bytes)
    if (message === undefined) return false
    send(message, entries.bytes, loan)
    this.#beginPause()
    return true
  }

  #reset(leader: Leader, peer: NodeId, session: number): void {
    const running = this.#senders.get(peer)
    if (running !== undefined && !running.isClosed && running.session === session) return
    running?.close()
    const { core, store, config, log, send } = this.#deps
    const reset = ++this.#resets
    log.info({ peer }, 'follower needs compacted entries; sending a snapshot')
    const sender = new SnapshotSender({
      session,
      reset,
      chunkBytes: config.resetChunkBytes,
      repeatMs: config.electionTimeoutMinMs,
      open: () => store.openReset(),
      send: (meta, position, payload) => {
        if (core.leading !== leader) return false
        const message = leader.resetChunk(peer, { session, reset, meta, position })
        if (message !== undefined) send(message, payload)
        return message !== undefined
      },
      failed: (error) => this.#tell(peer, error, 'failed to read a snapshot for a follower'),
    })
    this.#senders.set(peer, sender)
  }

  #tell(peer: NodeId, error: unknown, text: string): void {
    const reason = errorMessage(error)
    if (this.#told.get(peer) === reason) return
    this.#told.set(peer, reason)
    this.#deps.log.warn({ peer, reason }, text)
  }
}

/**
 * Whether a quorum of other voters, including the leader, is ahead of `follower` ("thrifty" in Moraru et al., EPaxos,
 * SOSP 2013). This affects only when entries are sent, never how quorums are counted. A spare voter that overtakes
 * another follower takes its place, so the fastest voters never stay spare.
 *
 * Learners are never spare: the application may wait for them, as a SYNC_MASTER does for its slaves.
 */
function isSpare(one: Progress, all: ReadonlyMap<NodeId, Progress>, membership: Membership): boolean {
  return isVoter(membership, one.id) && hasQuorum(membership, (id) => isAhead(all.get(id), one))
}

/** Whether `other` is replicating and has a higher match index, or reached the same one earlier. */
function isAhead(other: Progress | undefined, one: Progress): boolean {
  if (other === undefined || other.state !== 'replicate' || other.isLost) return false
  const match = other.countedMatch
  return match > one.match || (match === one.match && other.matchedMs < one.matchedMs)
}
