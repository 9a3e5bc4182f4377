/** Collects what a node reports about itself in GET_BROKER_RUNTIME_INFO and in its metrics. */
import { resolve } from 'node:path'
import { flushDiskTypeOf } from '../broker/foundation/config/mode.ts'
import type { Foundation } from '../broker/foundation/foundation.ts'
import type { Clock } from '../lib/clock.ts'
import type { Tables } from '../broker/features.ts'
import { frameTimestampMs } from '../message/entry-frame.ts'
import type { NodeStatus, StatusReport } from '../net/status/node-status.ts'
import type { Role } from '../raft/protocol/types.ts'
import type { TruncatedQueues } from '../broker/messaging/consume/truncated-queues.ts'
import type { NodeCore } from './node-core.ts'
import type { BrokerParts } from './running-broker.ts'
import type { NodeRuntime } from '../broker/management/metrics/runtime-table.ts'
import type { NodeState } from './node-state.ts'
import { pressureOf } from '../broker/foundation/limits/ledger.ts'
import type { RetentionService } from '../broker/foundation/maintenance/retention-service.ts'

export interface NodeRuntimeDeps extends Omit<Foundation, 'listen' | 'broker'> {
  /** `raftmq doctor` compares the clocks of the machines, not the group's time. */
  readonly localClock: Clock
  readonly parts: BrokerParts
  readonly state: NodeState
  readonly tables: Tables
  readonly core: NodeCore
  readonly bootTimestampMs: number
  readonly namesrvRejections: () => NodeStatus['namesrvRejections']
  readonly peerRejections: NodeStatus['peerRejections']
  readonly dialFailures: NodeStatus['dialFailures']
  readonly truncatedQueues: TruncatedQueues
  readonly retention: RetentionService
}

/** A budget is reported to `raftmq doctor` when it, or the share of one of its owners, is this full. */
const FULL_RATIO = 0.8

export async function nodeRuntime(deps: NodeRuntimeDeps): Promise<NodeRuntime> {
  const { state, parts, bootTimestampMs } = deps
  const { log, store, directory } = state
  const bytesOnDisk = await state.bytesOnDisk()
  const disks = await directory.space()
  const resentMessages = deps.tables.losses.lastTerm === 0 ? {} : await state.lost.resentCounts()
  return {
    bootTimestampMs,
    nowMs: parts.clock.nowMs(),
    commitLogMinOffset: Math.max(log.start.offset, store.logStart),
    commitLogMaxOffset: log.end.offset,
    flushedOffset: log.flushed.offset,
    dispatchedOffset: store.endOffset,
    earliestMessageTimestampMs: await earliestTime(log),
    disks,
    lossTerm: deps.tables.losses.lastTerm,
    status: { ...processStatus(deps), ...replicaStatus(deps), ...problems(deps), bytesOnDisk, resentMessages },
  }
}

/** The parts of the durability mode that this node's file sets, and that are not in effect. */
function overriddenMode({ configuration, tables }: NodeRuntimeDeps): Record<string, string> {
  const { flush, replication } = configuration.fileMode
  const mode = tables.mode.current
  if (mode === undefined) return {}
  return {
    ...(flush !== undefined && flush !== mode.flush && { flushDiskType: flushDiskTypeOf(flush) }),
    ...(replication !== undefined && replication !== mode.replication && { raftReplication: replication }),
  }
}

/** Empty unless this node is the leader. */
function followersOf({ state, core }: NodeRuntimeDeps) {
  const { progress, lastIndex } = core.replica.status()
  return Object.entries(progress).map(([id, follower]) => ({
    id,
    matchIndex: follower.match,
    lagEntries: follower.lagEntries,
    lagBytes: follower.lagEntries === 0 ? 0 : state.log.byteLength(lastIndex - follower.lagEntries + 1, lastIndex),
    lastContactMs: Math.round(follower.lastContactMs),
    state: follower.isSynced ? follower.state : 'initialSync',
  }))
}

function processStatus({ options, parts, localClock, declared }: NodeRuntimeDeps): StatusReport {
  return {
    nodeId: options.nodeId,
    pid: parts.pid,
    version: parts.version ?? null,
    dataDirectory: resolve(options.storePathRootDir),
    nowMs: localClock.nowMs(),
    cpu: parts.cpuPressure?.(),
    mainThreadCpuMs: parts.mainThreadCpuMs?.(),
    hasClusterSecret: parts.clusterSecret !== undefined,
    tls: parts.certificates?.status ?? null,
    ...declared.status(),
    ...parts.clientTap?.status(),
  }
}

function replicaStatus(deps: NodeRuntimeDeps): StatusReport {
  const { state, tables, core } = deps
  const { log } = state
  const { current: mode, temporary } = tables.mode
  const replica = core.replica.status()
  return {
    featureLevel: tables.featureLevel.current,
    supportedFeatureLevel: tables.featureLevel.supported,
    role: roleText(deps, replica.role),
    term: replica.term,
    leader: replica.leader,
    elections: deps.leadership.elections,
    clusterId: replica.clusterId,
    ...replica.members,
    followers: followersOf(deps),
    mode: {
      flush: mode?.flush ?? null,
      replication: mode?.replication ?? null,
      flushing: replica.isFlushing,
      returnsTo: temporary && `flush ${temporary.returnsTo.flush}, replication ${temporary.returnsTo.replication}`,
    },
    isSynced: replica.isSynced,
    trusted: replica.trusted,
    electedUncleanly: replica.electedUncleanly,
    startIndex: replica.startIndex,
    lastIndex: replica.lastIndex,
    commitIndex: replica.commitIndex,
    stableIndex: replica.stableIndex,
    durableIndex: replica.durableIndex,
    appliedIndex: replica.appliedIndex,
    endOffset: log.end.offset,
    flushedOffset: log.flushed.offset,
    unreplicatedBytes: core.pending.unreplicatedBytes,
    inFlightBytes: core.pending.inFlightBytes,
    tailCacheBytes: log.cachedBytes,
  }
}

function problems(deps: NodeRuntimeDeps): StatusReport {
  const { state, tables, groupSettings } = deps
  return {
    // A leader rejects sends before any write fails, to leave space for consumers and for deleting segments.
    diskFull: state.isDiskFull || state.reserve.isReleased || (deps.leadership.isReady && deps.retention.rejectsSends),
    corruptRanges: state.log.corruptRanges().length,
    namesrvsRejecting: deps.namesrvRejections().length,
    namesrvRejections: deps.namesrvRejections(),
    peerRejections: deps.peerRejections,
    dialFailures: deps.dialFailures,
    fullBudgets: { budgets: deps.ledger.usage(3).filter((usage) => pressureOf(usage) >= FULL_RATIO) },
    overriddenSettings: { ...groupSettings.overridden, ...overriddenMode(deps) },
    hasBuiltInAge: groupSettings.hasBuiltInAge,
    failingTasks: deps.tasks.failing(),
    losses: tables.losses.all,
    declaredTerm: tables.losses.declared.term,
    truncatedQueues: deps.truncatedQueues.all,
    corruptMessages: deps.stats.sums('CORRUPT_NUMS').map(([topic, messages]) => ({ topic, messages })),
  }
}

/** A slave is reported as such regardless of its Raft role, because it never campaigns. */
function roleText({ options, leadership }: NodeRuntimeDeps, role: Role): string {
  if (options.role === 'slave') return 'slave'
  return role === 'leader' && !leadership.isReady ? 'leader (not ready)' : role
}

/** The store time of the oldest retained entry, or -1 if the log is empty. */
async function earliestTime(log: NodeState['log']): Promise<number> {
  const { offset } = log.start
  const frame = log.frameInMemory(offset) ?? (await log.frameAt(offset).catch(() => undefined))
  return frame === undefined ? -1 : frameTimestampMs(frame, 0)
}
