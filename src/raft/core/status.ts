/** A replica's state, as shown by `raftmq status`. */
import type { RaftCore } from './core.ts'
import type { Progress, ProgressState } from '../replication/progress.ts'
import type { Index, Membership, NodeId, Role, Term } from '../protocol/types.ts'

export interface FollowerStatus {
  /** The highest index known to be stable on the follower. */
  readonly match: Index
  readonly next: Index
  readonly state: ProgressState
  /** False during initial sync, when its acknowledgements do not count toward a quorum. */
  readonly isSynced: boolean
  /** The entries that it lacks. While `match` is unknown, this is a lower bound, and at least 1. */
  readonly lagEntries: number
  readonly lastContactMs: number
  /** The connection broke and no message has arrived since. */
  readonly isDisconnected: boolean
  /** Its last heartbeat reply reported none of the problems in `NodeHealth`. */
  readonly isHealthy: boolean
}

export interface ReplicaStatus {
  readonly id: NodeId
  readonly role: Role
  readonly term: Term
  readonly leader: NodeId | null
  readonly startIndex: Index
  readonly lastIndex: Index
  readonly commitIndex: Index
  /** The highest index that may be acknowledged. Above `commitIndex` only on a leader with async flush. */
  readonly heldIndex: Index
  readonly stableIndex: Index
  /** The highest fsynced index. */
  readonly durableIndex: Index
  /** Leader only: whether new entries must be fsynced on a quorum before they are acknowledged. */
  readonly isFlushing: boolean
  readonly appliedIndex: Index
  /** Whether initial sync is complete. */
  readonly isSynced: boolean
  /** False while the log may lack entries that were acknowledged before a power loss. */
  readonly trusted: boolean
  /** Leader only: the election was unclean, so acknowledged entries may be lost. */
  readonly electedUncleanly: boolean
  /** Leader only: the unclean election was forced or had a damaged log, so even fsynced entries may be lost. */
  readonly mayLackDurable: boolean
  readonly clusterId: string | null
  readonly members: Membership
  /** Leader only: every other member. `lastContactMs` is the time since its last reply. */
  readonly progress: Readonly<Record<NodeId, FollowerStatus>>
  /** A member without contact for longer than this is considered unreachable. */
  readonly contactTimeoutMs: number
}

/**
 * The number of entries that a follower lacks. A leader starts with `match` at 0 for every follower, which says nothing
 * about a follower that has not responded, such as the previous leader after a crash. Such a follower is only known to
 * lack the entries from `next` on: those of this term, or those that it has rejected.
 */
function lagOf({ match, next, state }: Progress, lastIndex: Index): number {
  const isUnknown = match === 0 && state === 'probe' && lastIndex > 0
  return isUnknown ? Math.max(1, lastIndex - next + 1) : lastIndex - match
}

export function replicaStatus(core: RaftCore, appliedIndex: Index, nowMs: number): ReplicaStatus {
  const { node } = core
  const progress: Record<NodeId, FollowerStatus> = {}
  for (const [id, peer] of core.leaderState?.progress ?? []) {
    if (id === node.id) continue
    progress[id] = {
      match: peer.match,
      next: peer.next,
      state: peer.state,
      isSynced: peer.syncIncarnation === 0,
      lagEntries: lagOf(peer, node.log.lastIndex),
      lastContactMs: nowMs - peer.lastContactMs,
      isDisconnected: peer.isDisconnected,
      isHealthy: peer.isHealthy,
    }
  }
  return {
    id: node.id,
    role: core.role,
    term: core.term,
    leader: core.leader,
    startIndex: node.log.start.index,
    lastIndex: node.log.lastIndex,
    commitIndex: node.commit,
    heldIndex: core.leaderState?.heldIndex ?? node.commit,
    stableIndex: node.stable,
    durableIndex: node.durable,
    isFlushing: core.leaderState?.requiresFsync ?? false,
    appliedIndex,
    isSynced: node.isSynced,
    trusted: node.trusted,
    electedUncleanly: core.leaderState?.isUnclean ?? false,
    mayLackDurable: core.leaderState?.mayLackDurable ?? false,
    clusterId: node.clusterId,
    members: node.membership,
    progress,
    contactTimeoutMs: node.config.electionTimeoutMinMs,
  }
}
