/** What `Fitness` measures at each check, and all that its decisions depend on. */
import type { FollowerStatus } from '../../../raft/core/status.ts'
import type { DialFailure } from '../peers/peer-link.ts'
import type { Report } from './fitness-reports.ts'

export const CHECK_PERIOD_MS = 200
/** A node that is behind by less than this has caught up. */
export const CAUGHT_UP_MS = 1_000

/** `cause` is one of the labels that `raftmq doctor` explains. */
export type Fault = NonNullable<Report['fault']>

export interface Observation {
  /** A symptom must last this long to be a fault. */
  readonly limitMs: number
  readonly slowDiskLimitMs: number
  /** See `ReplicaStatus`. */
  readonly contactTimeoutMs: number
  readonly role: 'leader' | 'follower' | 'alone'
  readonly leader: string | null
  /** The number of voters that form a majority. */
  readonly quorum: number
  readonly isTransferring: boolean
  /** For how long this node has known no leader. */
  readonly leaderlessMs: number
  readonly isDiskFull: boolean
  /** Whether flushes exceed `slowDiskLimitMs` now, and whether they have done so for a while. */
  readonly isDiskSlow: boolean
  readonly isDiskTooSlow: boolean
  /** How long a write has recently had to wait for the disk. */
  readonly flushMs: number
  /** The age of the oldest write that is incomplete. */
  readonly writeLagMs: number
  /** How far the commit index is behind the entries that this node has stored. */
  readonly commitLagMs: number
  /** How far the applied index is behind this node's commit index. */
  readonly applyLagMs: number
  /** How far the applied index is behind that of the most advanced member. */
  readonly groupLagMs: number
  /** False until this node has caught up with the group once. */
  readonly isGroupLagKnown: boolean
  readonly withoutDescriptorsMs: number
  readonly isStarved: boolean
  /** Whether this node misses the name servers now, and whether it has done so for a while although others do not. */
  readonly missesNameServers: boolean
  readonly isCutOffFromNameServers: boolean
  readonly isCutOffFromBalancer: boolean
  /** The other members. */
  readonly members: readonly ObservedMember[]
}

/** See `FitnessReports` for the measurements. */
export interface ObservedMember {
  readonly id: string
  readonly isVoter: boolean
  /** Undefined unless it is fresh. */
  readonly report: Report | undefined
  /** According to its last report, however old that is. */
  readonly isStarved: boolean
  readonly delayMs: number
  readonly unansweredMs: number
  readonly dialFailure: DialFailure | undefined
  /** Known only to the leader. */
  readonly follower: Pick<FollowerStatus, 'match' | 'isSynced' | 'isHealthy' | 'lastContactMs'> | undefined
}

/** Whether the disk is so slow that it completes hardly any write before the client's timeout. */
export const isDiskStalled = ({ flushMs, limitMs }: Observation, fault: Fault | undefined): boolean =>
  fault?.cause === 'disk-slow' && flushMs >= limitMs
