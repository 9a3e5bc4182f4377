/**
 * The interfaces that the Raft driver (`replica.ts`) depends on. The broker implements them with the real store and
 * sockets, the simulator with models. `Draft` is the application's proposal type and is opaque to Raft.
 */
import type { BufferLoan } from '../../lib/buffer-pool.ts'
import type { Clock } from '../../lib/clock.ts'
import type { Log } from '../../lib/log.ts'
import type { Random } from '../../lib/prng.ts'
import type { RaftConfig } from './config.ts'
import type {
  EntryId,
  HardState,
  Index,
  Membership,
  MembershipEntry,
  NodeId,
  Term,
  TermRun,
  SnapshotMeta,
} from './types.ts'
import type { Message } from './message.ts'

/** Consecutive entries in their on-disk encoding: whole frames, spread over one or more buffers. */
export interface EntryBytes {
  readonly first: Index
  readonly last: Index
  readonly bytes: readonly Uint8Array[]
}

/** The contents of a log store when it is opened. All of it is stable. */
export interface LogState {
  /** The last compacted entry; `{index: 0, term: 0}` if the log was never compacted. */
  readonly start: EntryId
  /** The term runs of all retained entries, contiguous from `start.index + 1`. */
  readonly runs: readonly TermRun[]
  /** The retained membership entries in index order. The first may be the one in effect at `start`. */
  readonly memberships: readonly MembershipEntry[]
}

/**
 * The persistent log. Operations reach the disk in call order. `append*` and `truncateAfter` synchronously either take
 * effect in memory or fail.
 */
export interface LogStore<Draft> {
  state(): LogState
  /** Leader: encodes `draft` as entry `id`. The same buffer is written to disk and sent to followers. */
  append(id: EntryId, draft: Draft): void
  /** Leader: appends the no-op entry of a new term (Raft §8). */
  appendEmpty(id: EntryId): void
  /** Leader: appends a membership entry. */
  appendMembership(id: EntryId, membership: Membership): void
  /**
   * Follower: copies received frames into the log, all or nothing.
   * @throws `RAFT_BAD_ENTRIES` if a frame is incomplete, fails its checksum or does not match `runs` and `memberships`.
   * @throws `RAFT_LOG_FULL` if the disk is full.
   */
  appendFrames(entries: EntryBytes, runs: readonly TermRun[], memberships: readonly MembershipEntry[]): void
  /** Returns why `appendFrames` would reject these frames after truncating to their predecessor, or undefined. */
  validateFrames(
    entries: EntryBytes,
    runs: readonly TermRun[],
    memberships: readonly MembershipEntry[],
  ): string | undefined
  /**
   * Called when the leader's log conflicts with entries committed locally after `index`, which can follow an unclean
   * election. `index` precedes the log start if the conflicting entries are compacted. The store may throw to stop the
   * node; otherwise the leader's message is dropped.
   */
  conflictsWithCommitted?(index: Index): void
  /**
   * Removes all entries after `index`, which must not be below the commit index. Returns false and removes nothing if
   * corruption hides the byte offset of that entry; the store then arranges a repair.
   */
  truncateAfter(index: Index): boolean
  /**
   * Resolves when all earlier appends and truncations are stable: fsynced or only written, depending on `setDurable`.
   * Returns undefined if they already are. It is called again before earlier calls have resolved, and may return the
   * same promise to calls that share a group commit. A rejection stops the node.
   */
  stable(): Promise<void> | undefined
  /** Selects whether `stable` waits for fdatasync (sync flush) or only for write(2). Called only on a change. */
  setDurable(durable: boolean): void
  /**
   * Resolves when all earlier appends are durable, whatever `setDurable` has selected. A rejection stops the node.
   * Without this method, entries commit only when the store fsyncs them by itself.
   */
  flush?(): Promise<void>
  /** The highest index that survives a power loss. Never above the last index. */
  durableIndex(): Index
  /**
   * Reads entries from `first` up to `last`, limited to about `maxBytes` but at least one entry. Returns undefined if
   * the range is not in the log. Synchronous on a tail cache hit. The bytes stay valid until `loan` ends; a
   * store that never reuses buffers can ignore it.
   */
  read(
    first: Index,
    last: Index,
    maxBytes: number,
    loan: BufferLoan,
  ): EntryBytes | undefined | Promise<EntryBytes | undefined>
  /** The estimated size of the frames in `first..last`, for flow control. */
  byteLength(first: Index, last: Index): number
  /** Opens a snapshot for a follower that needs compacted entries. */
  openSnapshot(): Promise<SnapshotSource>
  /**
   * Follower: installs a snapshot atomically and resolves with the new log state once it is durable. If `meta.start` is
   * an entry of the log or its start, the later entries must be kept, because they may be acknowledged (Raft §7).
   *
   * These rejections leave the old state unchanged: `RAFT_SNAPSHOT_ABORTED` (thrown by `chunks`), `RAFT_BAD_ENTRIES`
   * (an invalid snapshot, or one that compaction overtook during the transfer) and `RAFT_LOG_FULL` (disk full). Any
   * other rejection stops the node.
   */
  installSnapshot(meta: SnapshotMeta, chunks: AsyncIterable<Uint8Array>): Promise<LogState>
}

export interface SnapshotSource {
  readonly meta: SnapshotMeta
  /** Reads `length` bytes at `position`; fewer only at the end of the snapshot. */
  read(position: number, length: number): Promise<Uint8Array>
  close(): void
}

/** Persists the hard state. An empty disk loads `emptyHardState`. */
export interface StableStore {
  load(): HardState
  /** Resolves after fsync. A rejection stops the node, because no reply may depend on an unpersisted vote. */
  save(state: HardState): Promise<void>
}

/** A Raft message with its payload: the entries of an append, or a snapshot chunk. */
export interface Envelope {
  readonly message: Message
  /** The payload of a received append is not retained after the call. */
  readonly payload: readonly Uint8Array[]
  /** The loan on an outgoing payload. The transport may end it once the bytes are sent. */
  readonly loan?: BufferLoan | undefined
}

/**
 * Sends messages to peers: non-blocking, at most once and possibly out of order. A transport drops messages instead of
 * queuing without bound; Raft retries. It must call `peerStarted` before delivering the first message of a peer's new
 * incarnation, which changes on every process start.
 */
export interface PeerTransport {
  send(to: NodeId, envelope: Envelope): void
}

/** A node's view of the leadership. A pre-candidate is reported as a follower. */
export interface RoleState {
  readonly role: 'follower' | 'candidate' | 'leader'
  readonly term: Term
  readonly leader: NodeId | null
}

/** Events that the driver emits to the application, never re-entrantly. */
export interface ReplicaEvents {
  /** Entries up to `index` are committed. Called with ascending indexes. */
  committed(index: Index): void
  /**
   * Leader only: a quorum has written the entries up to `index`, which are not committed yet. They are lost only if a
   * majority loses power before it has fsynced them.
   */
  held?(index: Index): void
  /** The role, the term or the known leader changed. */
  roleChanged(state: RoleState): void
  /** This leader entered or left read-only mode because no quorum has disk space (`Leader.isReadOnly`). */
  readOnly?(isReadOnly: boolean): void
  /** Entries after `afterIndex` conflicted with a new leader and were truncated. */
  truncated(afterIndex: Index): void
  /**
   * The local log is stable up to `index`; used to acknowledge under asynchronous replication. May skip indexes, and
   * decreases after a truncation.
   */
  stable?(index: Index): void
  /** The current and the last committed membership. Emitted at startup and whenever either changes. */
  members?(current: MembershipEntry, committed: MembershipEntry): void
  /** Leader only: a learner advanced, connected or disconnected. See `Replica.status` for details. */
  learnerProgress?(): void
  /** A snapshot was installed; the state machine must reload. */
  snapshotInstalled(state: LogState): void
  /** The disk failed or an invariant was violated; the node must stop. */
  fatal(error: Error): void
}

export interface ReplicaDeps<Draft> {
  readonly id: NodeId
  readonly config: RaftConfig
  /** The initial membership, used until the log contains one. */
  readonly peers: Membership
  readonly store: LogStore<Draft>
  readonly stableStore: StableStore
  readonly transport: PeerTransport
  /** If the application spaces its proposals: the time within which the next one should commit. Otherwise 0. */
  readonly roundPeriodMs?: (() => number) | undefined
  readonly clock: Clock
  readonly random: Random
  readonly events: ReplicaEvents
  readonly log: Log
}
