/**
 * What a node reports about itself in its runtime information (GET_BROKER_RUNTIME_INFO). Only this file knows the keys.
 * Tools of the previous release read the same rows, so a row keeps its name and its format.
 */
import { TierReport } from '../../domain/tier-report.ts'
import {
  anything,
  flag,
  integer,
  listOf,
  objectOf,
  type Of,
  required,
  type Shape,
  text,
  withDefault,
} from '../shape.ts'
import { TlsStatus } from '../tls/status.ts'
import { LossStatus, TruncatedQueueStatus } from './loss-status.ts'
import {
  countRow,
  countsRow,
  flagRow,
  type GivenOf,
  idsRow,
  jsonRow,
  listRow,
  millisecondsRow,
  optionalNumberRow,
  recordRow,
  reshaped,
  rowGroup,
  type RuntimeTable,
  textRow,
  type ValueOf,
} from './rows.ts'

const count = withDefault(integer, 0)
const word = required(text)
const remark = withDefault(text, '')
const list = <Item>(item: Shape<Item>) => withDefault(listOf(item), [])

const FollowerStatus = objectOf({
  id: word,
  matchIndex: count,
  lagEntries: count,
  lagBytes: count,
  lastContactMs: count,
  /**
   * `initialSync` during the initial sync: the disk was empty or the log may be incomplete, so the node cannot vote
   * until it has caught up.
   */
  state: remark,
})
export type FollowerStatus = Of<typeof FollowerStatus>

const PeerFailure = objectOf({ peer: word, reason: word })
const FailingTask = objectOf({
  task: word,
  subject: remark,
  reason: remark,
  failingForMs: count,
  isBug: withDefault(flag, false),
})

const fill = { bytes: count, maxBytes: count }
const Budget = objectOf({ name: word, ...fill, owners: list(objectOf({ owner: remark, ...fill })) })

const OrphanedTransactions = objectOf({
  count,
  /** Only the first few. */
  sources: list(objectOf({ topic: word, producerGroup: word, count, oldestMessageId: word, oldestBeginMs: count })),
})

/** A report that this release does not understand, such as one with a new state, is left out. */
const Tier = reshaped(anything, (report) => (TierReport(report) ? report : undefined))

/** The rows that RocketMQ's brokers have too, under RocketMQ's names. `runtime-table.ts` has all the others. */
const stockRows = rowGroup({
  brokerVersionDesc: textRow,
  bootTimestamp: optionalNumberRow,
  putMessageTimesTotal: countRow,
  putMessageSizeTotal: countRow,
  getTransferredMsgCount: countRow,
  msgGetTotalTodayNow: countRow,
  commitLogMinOffset: countRow,
  commitLogMaxOffset: countRow,
  commitLogDiskRatio: optionalNumberRow,
  /** Such as `Total : 251.9 GiB, Free : 41.0 GiB.` */
  commitLogDirCapacity: textRow,
  /** Negative if the log is empty. */
  earliestMessageTimeStamp: countRow,
  sendThreadPoolQueueSize: countRow,
  pullRequestsParked: countRow,
})

/** Where a row is absent, as on a stock broker, its value is one that reports no problem. */
const raftRows = rowGroup({
  nodeId: textRow,
  pid: optionalNumberRow,
  version: textRow,
  dataDirectory: textRow,
  /** The clock of the machine, not the group's time. */
  nowMs: optionalNumberRow,
  /** All 0 for a node that has just started. */
  cpu: rowGroup({ busyPercent: countRow, delayMs: countRow, throttledPercent: countRow, limitCores: countRow }),
  /** Absent unless the node has a process of its own. */
  mainThreadCpuMs: optionalNumberRow,
  hasClusterSecret: flagRow(true),
  /** Absent without certificate files. */
  tls: jsonRow(TlsStatus, undefined),
  /** The group's level, as far as the node has applied the log. */
  featureLevel: countRow,
  /** The highest level that the node's build supports. */
  supportedFeatureLevel: countRow,

  /** A role of Raft, `leader (not ready)` or `slave`. It is the node's own belief: ask `groupView` who leads. */
  role: textRow,
  term: countRow,
  /** The ID of the leader that the node knows. */
  leader: textRow,
  /** The last leaders that the node heard of, and how long ago. */
  elections: listRow(objectOf({ term: count, leader: word, ageMs: count })),
  /** Differs between a group and its restored copies. */
  clusterId: textRow,
  voters: idsRow,
  learners: idsRow,
  /** Empty unless the node is the leader. */
  followers: listRow(FollowerStatus),
  unfitMembers: listRow(objectOf({ member: word, cause: word, detail: word })),
  mode: rowGroup({
    flush: textRow,
    replication: textRow,
    /** Also true in async flush mode, while the group cannot tolerate another failure. */
    flushing: flagRow(false),
    /** While the mode is temporary: the one to which the group returns, in words. */
    returnsTo: textRow,
  }),

  /** False until the initial sync is complete. */
  isSynced: flagRow(true),
  /** False if a power loss may have removed entries that the node had acknowledged. */
  trusted: flagRow(true),
  electedUncleanly: flagRow(false),
  /** If true, the node rejects writes and cannot be leader until disk space is freed. */
  diskFull: flagRow(false),
  startIndex: countRow,
  lastIndex: countRow,
  commitIndex: countRow,
  stableIndex: countRow,
  durableIndex: countRow,
  appliedIndex: countRow,
  endOffset: countRow,
  flushedOffset: countRow,
  bytesOnDisk: countRow,
  corruptRanges: countRow,
  unreplicatedBytes: countRow,
  inFlightBytes: countRow,
  tailCacheBytes: countRow,
  /** Absent until a flush has been measured. */
  fsyncP50Ms: millisecondsRow,
  fsyncP99Ms: millisecondsRow,
  /** The counts of histogram buckets, from which the console derives its charts. */
  latency: rowGroup({ send: countsRow, commit: countsRow, fsync: countsRow }),

  namesrvsRejecting: countRow,
  namesrvRejections: listRow(objectOf({ namesrv: word, reason: word })),
  /** The members with which a handshake fails, and those to which a connection fails. */
  peerRejections: listRow(PeerFailure),
  dialFailures: listRow(PeerFailure),
  /** The budgets that are nearly full. */
  fullBudgets: jsonRow(objectOf({ budgets: list(Budget) }), { budgets: [] }),
  /** The values in the node's file that are not in effect. */
  overriddenSettings: recordRow(text),
  hasBuiltInAge: flagRow(false),
  failingTasks: listRow(FailingTask),
  /** On the leader: undecided transactions about which no producer can be asked. */
  orphanedTransactions: jsonRow(OrphanedTransactions, undefined),
  /** Absent unless the node has tiered storage, or is configured for it. */
  tier: jsonRow(Tier, undefined),

  /** Possible data losses caused by elections, oldest first. */
  losses: listRow<LossStatus, Pick<LossStatus, 'term' | 'maxBytes' | 'isUnclean'>>(LossStatus),
  /** The last term whose leader has declared what its election may have lost. */
  declaredTerm: optionalNumberRow,
  /** By term: the lost messages that this node has saved, and that have been resent. */
  resentMessages: recordRow(integer),
  truncatedQueues: listRow<TruncatedQueueStatus, Pick<TruncatedQueueStatus, 'topic'>>(TruncatedQueueStatus),
  /** By topic: the corrupt messages for which no replica has a valid copy. */
  corruptMessages: listRow(objectOf({ topic: word, messages: count })),

  /** On a node that was started for faults: what they have dropped since then. */
  lostSendResponses: countRow,
  lostAcks: countRow,
})

const PREFIX = 'raftmq'

export type StockStatus = ValueOf<typeof stockRows>

export interface NodeStatus extends StockStatus, ValueOf<typeof raftRows> {
  /** Whether the node is one of Apache RocketMQ, which has only the rows of `StockStatus`. */
  readonly isStock: boolean
}

/** The rows that a node, or a part of it, adds to those of RocketMQ. */
export type StatusReport = GivenOf<typeof raftRows>

export const statusRows = (report: StatusReport): Iterable<readonly [key: string, text: string]> =>
  raftRows.write(report, PREFIX)

/** Ignores the rows that it does not know. Throws REMOTING_BODY_INVALID. */
export function parseNodeStatus(table: RuntimeTable): NodeStatus {
  const own = raftRows.read(table, PREFIX)
  return { ...stockRows.read(table, ''), ...own, isStock: own.role === '' }
}
