/** Options of one replica. They are local to the process and may differ between the nodes of a group. */
import { raftErrors } from './errors.ts'

export interface RaftConfig {
  /** Heartbeat interval. Must be well below the election timeout. */
  readonly heartbeatMs: number
  /**
   * The election timeout is chosen at random between these two bounds. A follower rejects vote requests within the
   * minimum after contact with its leader. The minimum must exceed a heartbeat interval plus a round trip and an fsync.
   */
  readonly electionTimeoutMinMs: number
  readonly electionTimeoutMaxMs: number
  /** Tick interval: the resolution of the timeouts above. */
  readonly tickMs: number
  /** A longer gap between ticks is treated as a pause of this process, and timeouts are extended by the gap. */
  readonly stallMs: number
  /**
   * How long a commit notification may wait for an append to carry it; twice as long if entries are held for a spare
   * voter.
   */
  readonly commitDelayMs: number
  /**
   * How long entries may be batched for a spare voter (see `EntrySender`), rounded up to `commitDelayMs`. 0 disables
   * spare voters.
   */
  readonly spareDelayMs: number
  /** Entries batched for a spare voter are sent once they reach this size. */
  readonly maxSpareBytes: number
  /** Approximate size limit of an append. An append always carries at least one entry. */
  readonly maxAppendBytes: number
  /** Maximum term runs per append. Bounds the header size after many leader changes. */
  readonly maxAppendRuns: number
  /** Maximum membership entries per append. Bounds the header size. */
  readonly maxAppendMemberships: number
  /** Limits on unacknowledged appends per follower, in messages and in bytes. */
  readonly maxInflightMessages: number
  readonly maxInflightBytes: number
  /** Limits on the leader's entries that a quorum does not hold yet. Further proposals are rejected as busy. */
  readonly maxUncommittedEntries: number
  readonly maxUncommittedBytes: number
  /** Size of a snapshot chunk. */
  readonly snapshotChunkBytes: number
  /** Maximum lag of a learner at promotion. */
  readonly promotionLagEntries: number
  /** Maximum pending ReadIndex requests; further ones are rejected. */
  readonly maxReadWaiters: number
}

const MiB = 1024 * 1024

export const defaultRaftConfig: RaftConfig = {
  heartbeatMs: 100,
  electionTimeoutMinMs: 500,
  electionTimeoutMaxMs: 1000,
  tickMs: 20,
  stallMs: 200,
  commitDelayMs: 1,
  spareDelayMs: 20,
  maxSpareBytes: 256 * 1024,
  maxAppendBytes: MiB,
  maxAppendRuns: 256,
  maxAppendMemberships: 8,
  maxInflightMessages: 256,
  maxInflightBytes: 8 * MiB,
  maxUncommittedEntries: 65_536,
  maxUncommittedBytes: 64 * MiB,
  snapshotChunkBytes: 256 * 1024,
  promotionLagEntries: 1_000,
  maxReadWaiters: 10_000,
}

type Rule = readonly [holds: (config: RaftConfig) => boolean, text: string]

const rules: readonly Rule[] = [
  [(c) => c.electionTimeoutMinMs >= 2 * c.heartbeatMs, 'electionTimeoutMinMs must be at least twice heartbeatMs'],
  [(c) => c.tickMs <= c.heartbeatMs, 'tickMs must not exceed heartbeatMs'],
  [
    // Too little randomization causes repeated split votes (Raft §5.2).
    (c) => c.electionTimeoutMaxMs - c.electionTimeoutMinMs >= 2 * c.tickMs,
    'electionTimeoutMaxMs must exceed electionTimeoutMinMs by at least twice tickMs',
  ],
  [(c) => c.stallMs > c.tickMs, 'stallMs must be above tickMs'],
  [(c) => c.stallMs < c.electionTimeoutMinMs, 'stallMs must be below electionTimeoutMinMs'],
  [(c) => c.maxInflightBytes >= c.maxAppendBytes, 'maxInflightBytes must be at least maxAppendBytes'],
  [(c) => c.maxUncommittedBytes >= c.maxAppendBytes, 'maxUncommittedBytes must be at least maxAppendBytes'],
]

/**
 * Merges `options` into the defaults and validates the result.
 * @throws `RAFT_BAD_CONFIG`, naming the violated rule and the values.
 */
export function raftConfig(options: Partial<RaftConfig> = {}): RaftConfig {
  const config = { ...defaultRaftConfig, ...options }
  for (const [name, value] of Object.entries(config)) {
    if (name === 'spareDelayMs' && value === 0) continue
    if (!Number.isFinite(value) || value <= 0) throw configError(`${name} must be a positive number, got ${value}`)
  }
  const violated = rules.find(([holds]) => !holds(config))
  if (violated !== undefined) throw configError(`${violated[1]}: ${JSON.stringify(config)}`)
  return config
}

/** Upper bound on the tick interval, and so on how late a timeout can fire. */
const MAX_TICK_MS = 50

/**
 * Derives `tickMs` and `stallMs` from the other timeouts. The tick is as long as possible, because ticks dominate the
 * CPU use of an idle node.
 */
export function deriveTickTimes(
  times: Pick<RaftConfig, 'heartbeatMs' | 'electionTimeoutMinMs' | 'electionTimeoutMaxMs'>,
): Pick<RaftConfig, 'tickMs' | 'stallMs'> {
  const { heartbeatMs, electionTimeoutMinMs, electionTimeoutMaxMs } = times
  return {
    tickMs: Math.min(MAX_TICK_MS, heartbeatMs / 2, (electionTimeoutMaxMs - electionTimeoutMinMs) / 2),
    // Always above tickMs: a tick is at most half a heartbeat, which is at most half an election timeout.
    stallMs: Math.min(defaultRaftConfig.stallMs, electionTimeoutMinMs / 2),
  }
}

const configError = (reason: string): Error => raftErrors.create('RAFT_BAD_CONFIG', reason)
