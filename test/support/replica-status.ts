import type { ReplicaStatus } from '../../src/raft/core/status.ts'

/** The status of a leader in term 1 that has applied all nine of its entries. */
export function leaderStatus(of: Pick<ReplicaStatus, 'id' | 'members'> & Partial<ReplicaStatus>): ReplicaStatus {
  return {
    role: 'leader',
    term: 1,
    leader: of.id,
    startIndex: 0,
    lastIndex: 9,
    commitIndex: 9,
    heldIndex: of.commitIndex ?? 9,
    stableIndex: 9,
    durableIndex: 9,
    isFlushing: true,
    appliedIndex: 9,
    isSynced: true,
    trusted: true,
    electedUncleanly: false,
    mayLackDurable: false,
    clusterId: null,
    progress: {},
    contactTimeoutMs: 500,
    ...of,
  }
}
