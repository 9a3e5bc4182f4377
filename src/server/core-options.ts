/** What the parts of a node's heart go by, made of the node's options. */
import { type RaftConfig, raftConfig, watchTimes } from '../raft/protocol/config.ts'
import type { Membership } from '../raft/protocol/types.ts'
import type { ProposalOptions } from '../broker/replication/proposals.ts'
import type { SlaveAcksDeps } from '../broker/replication/slave-acks.ts'
import { MASTER_NODE_ID, type BrokerOptions } from '../broker/config/options.ts'
import { placesOfFile } from '../broker/peers/peer-addresses.ts'

/**
 * Under load appends carry the commit. With Raft's own 1 ms, a moderate load makes two more messages of almost every
 * commit, and a turn more of every follower. Consumers pull from the leader.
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
    ...watchTimes(times),
    commitDelayMs: COMMIT_DELAY_MS,
    spareDelayMs: options.raftSpareDelayMs,
    maxAppendBytes: options.raftMaxAppendBytes,
    maxInflightMessages: options.raftMaxInflightMessages,
    maxInflightBytes: options.raftMaxInflightBytes,
    maxUncommittedBytes: options.raftMaxUncommittedBytes,
  })
}

/** Who takes part until the log says so: everybody whom the file names, and the master of a slave. */
export function membershipOfFile(options: BrokerOptions): Membership {
  const named = options.peers.map(({ id }) => id)
  const [voters, learners] = options.role === 'slave' ? [[MASTER_NODE_ID], named] : [named, []]
  return { voters, outgoing: [], learners, places: Object.fromEntries(placesOfFile(options)) }
}

export function proposalOptionsOf(options: BrokerOptions): ProposalOptions {
  return {
    maxInFlightBytes: options.maxInFlightBytes,
    maxEntryBytes: Math.min(options.raftMaxAppendBytes, ENTRY_BYTES_MAX),
    queueWaitMs: options.brokerFastFailureEnable ? options.waitTimeMillsInSendQueue : Infinity,
    proposalTimeoutMs: options.proposalTimeoutMs,
    maxUnreplicatedBytes: options.maxUnreplicatedBytes,
    maxUnreplicatedMs: options.maxUnreplicatedMs,
  }
}

/** Undefined where sends do not wait for slaves: on all but a SYNC_MASTER. */
export function slaveAckOptionsOf(options: BrokerOptions): SlaveAcksDeps['options'] | undefined {
  if (options.role !== 'master' || options.brokerRole !== 'SYNC_MASTER') return undefined
  return {
    // RocketMQ counts the master among inSyncReplicas.
    needed: Math.max(options.inSyncReplicas, 2) - 1,
    timeoutMs: Math.min(options.slaveTimeout, options.proposalTimeoutMs),
    maxGapBytes: options.haMaxGapNotInSync,
    silentMs: options.haHousekeepingInterval,
  }
}
