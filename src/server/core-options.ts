/** Derives the configuration of Raft and the proposal pipeline from the broker options. */
import { defaultRaftConfig, type RaftConfig, raftConfig, deriveTickTimes } from '../raft/protocol/config.ts'
import type { Membership } from '../raft/protocol/types.ts'
import type { ProposalOptions } from '../broker/foundation/replication/proposals.ts'
import type { SlaveAcksDeps } from '../broker/foundation/replication/slave-acks.ts'
import { MASTER_NODE_ID, type BrokerOptions } from '../broker/foundation/config/options.ts'
import { configuredPeerAddresses } from '../broker/foundation/peers/peer-addresses.ts'

/**
 * Under load, AppendEntries messages carry the commit index. With the Raft default of 1 ms, moderate load would add two
 * messages and a follower wake-up to almost every commit. The delay does not affect consumers, which pull from the
 * leader.
 */
const COMMIT_DELAY_MS = 5
const ENTRY_BYTES_MAX = 512 * 1024

export function raftConfigOf(options: BrokerOptions): RaftConfig {
  const times = {
    heartbeatMs: options.raftHeartbeatMs,
    electionTimeoutMinMs: options.raftElectionTimeoutMinMs,
    electionTimeoutMaxMs: options.raftElectionTimeoutMaxMs,
  }
  return raftConfig({
    ...times,
    ...deriveTickTimes(times),
    commitDelayMs: COMMIT_DELAY_MS,
    spareDelayMs: options.raftSpareDelayMs,
    maxAppendBytes: options.raftMaxAppendBytes,
    maxInflightBytes: options.raftMaxInflightBytes,
    snapshotChunkBytes: Math.min(defaultRaftConfig.snapshotChunkBytes, options.raftMaxAppendBytes),
  })
}

/** The initial membership, used until the log contains one: the configured peers and, on a slave, its master. */
export function configuredMembership(options: BrokerOptions): Membership {
  const peerIds = options.peers.map(({ id }) => id)
  const [voters, learners] = options.role === 'slave' ? [[MASTER_NODE_ID], peerIds] : [peerIds, []]
  return { voters, outgoing: [], learners, addresses: Object.fromEntries(configuredPeerAddresses(options)) }
}

/** The getters follow live options. */
export function proposalOptionsOf(options: BrokerOptions): ProposalOptions {
  return {
    maxInFlightBytes: options.maxInFlightBytes,
    maxEntryBytes: Math.min(options.raftMaxAppendBytes, ENTRY_BYTES_MAX),
    get queueWaitMs() {
      return options.brokerFastFailureEnable ? options.waitTimeMillsInSendQueue : Infinity
    },
    proposalTimeoutMs: options.proposalTimeoutMs,
    maxUnflushedBytes: options.maxUnflushedBytes,
    expediteBytes: Math.min(options.tailCacheBytes, options.maxUnflushedBytes) / 2,
    maxUnreplicatedBytes: options.maxUnreplicatedBytes,
    maxUnreplicatedMs: options.maxUnreplicatedMs,
  }
}

/**
 * Undefined unless this node is a SYNC_MASTER, the only role whose sends wait for slaves. The getters follow live
 * options.
 */
export function slaveAckOptionsOf(options: BrokerOptions): SlaveAcksDeps['options'] | undefined {
  if (options.role !== 'master' || options.brokerRole !== 'SYNC_MASTER') return undefined
  return {
    // RocketMQ counts the master among inSyncReplicas.
    needed: Math.max(options.inSyncReplicas, 2) - 1,
    get timeoutMs() {
      return Math.min(options.slaveTimeout, options.proposalTimeoutMs)
    },
    get maxGapBytes() {
      return options.haMaxGapNotInSync
    },
    get contactTimeoutMs() {
      return options.haHousekeepingInterval
    },
  }
}
