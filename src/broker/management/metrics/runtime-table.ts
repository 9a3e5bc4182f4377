/**
 * A node's runtime info under RocketMQ's keys (AdminBrokerProcessor.prepareRuntimeInfo, StoreStatsService,
 * ScheduleMessageService.buildRunningStats). Every key is always present, because tools parse most values as numbers.
 */
import { PROTOCOL_VERSION } from '../../../domain/client-versions.ts'
import { BOUNDS_MS, quantileMs } from '../../../lib/histogram.ts'
import { SystemTopic } from '../../../message/topic-name.ts'
import { statusRows, type StatusReport, type StockStatus } from '../../../net/status/node-status.ts'
import { type DiskSpace, usedRatio } from '../../../store/index.ts'
import type { Admission } from '../../foundation/replication/admission.ts'
import type { Messaging } from '../../messaging/messaging.ts'
import { delayQueueId } from '../../messaging/schedule/delay-levels.ts'
import type { BrokerStats, CounterName } from '../../foundation/stats/broker-stats.ts'

/** Node state supplied by the server. */
export interface NodeRuntime {
  readonly bootTimestampMs: number
  readonly nowMs: number
  readonly commitLogMinOffset: number
  readonly commitLogMaxOffset: number
  readonly flushedOffset: number
  /** The offset up to which the CommitLog has been dispatched to consume queues. */
  readonly dispatchedOffset: number
  /** Store time of the oldest message; -1 when there is none. */
  readonly earliestMessageTimestampMs: number
  /** The disk of the CommitLog and the disk of all other data. */
  readonly disks: { readonly log: DiskSpace; readonly data: DiskSpace }
  /** Term of the last election that may have lost acknowledged messages, or 0. */
  readonly lossTerm: number
  /** The rows that RocketMQ does not have. */
  readonly status: StatusReport
}

export interface RuntimeTableDeps extends Messaging {
  readonly admission: Admission
}

const VERSION = 'V5_3_3'

export function runtimeTable(deps: RuntimeTableDeps, node: NodeRuntime): Map<string, string> {
  const { counters, days } = deps.stats
  const { log, data } = node.disks
  const averageBytes = counters.putMessages === 0 ? 0 : counters.putBytes / counters.putMessages
  const rows: Record<string, string | number> &
    Record<Exclude<keyof StockStatus, 'sendThreadPoolQueueSize'>, string | number> = {
    brokerActive: 'true',
    brokerVersionDesc: VERSION,
    // RocketMQ 5.4 dropped this key, but its Prometheus exporter ignores brokers without it.
    brokerVersion: PROTOCOL_VERSION,
    bootTimestamp: node.bootTimestampMs,
    runtime: duration(node.nowMs - node.bootTimestampMs),
    startAcceptSendRequestTimeStamp: 0,

    ...rates(deps.stats),
    putMessageTimesTotal: counters.putMessages,
    putMessageFailedTimes: counters.putFailed,
    putMessageSizeTotal: counters.putBytes,
    putMessageAverageSize: averageBytes,
    ...latencies(deps.stats),
    getFoundTimesTotal: counters.getFound,
    getMissTimesTotal: counters.getMissed,
    getTransferredMsgCount: counters.getMessages,
    msgPutTotalYesterdayMorning: days.yesterdayMorning.put,
    msgPutTotalTodayMorning: days.todayMorning.put,
    msgPutTotalTodayNow: days.now.put,
    msgGetTotalYesterdayMorning: days.yesterdayMorning.get,
    msgGetTotalTodayMorning: days.todayMorning.get,
    msgGetTotalTodayNow: days.now.get,

    commitLogMinOffset: node.commitLogMinOffset,
    commitLogMaxOffset: node.commitLogMaxOffset,
    commitLogDiskRatio: usedRatio(log),
    consumeQueueDiskRatio: usedRatio(data),
    commitLogDirCapacity: `Total : ${bytesText(log.totalBytes)}, Free : ${bytesText(log.freeBytes)}.`,
    dispatchBehindBytes: Math.max(0, node.commitLogMaxOffset - node.dispatchedOffset),
    dispatchMaxBuffer: 0,
    earliestMessageTimeStamp: node.earliestMessageTimestampMs,
    pageCacheLockTimeMills: 0,
    remainHowManyDataToFlush: bytesText(Math.max(0, node.commitLogMaxOffset - node.flushedOffset)),
    remainHowManyDataToCommit: bytesText(0),
    remainTransientStoreBufferNumbs: 0,

    ...queues('send', deps.admission.count, deps.admission.max),
    ...queues('pull', 0, 0),
    ...queues('litePull', 0, 0),
    ...queues('query', 0, 0),
    ...queues('ack', 0, 0),
    EndTransactionQueueSize: 0,
    EndTransactionThreadPoolQueueCapacity: 0,
    pullRequestsParked: deps.polls.readerCount,

    timerReadBehind: 0,
    timerOffsetBehind: 0,
    timerCongestNum: 0,
    timerEnqueueTps: '0.0',
    timerDequeueTps: '0.0',
  }
  for (const [level, next] of deps.delayOffsets.all()) {
    const end = deps.store.queue(SystemTopic.schedule, delayQueueId(level)).max
    rows[`scheduleMessageOffset_${level}`] = `${next},${end}`
  }
  const stock = Object.entries(rows).map(([key, value]) => [key, String(value)] as const)
  return new Map([...stock, ...statusRows({ ...node.status, ...latencyStatus(deps.stats) })])
}

function latencyStatus({ latencies: { send, commit, fsync } }: BrokerStats): StatusReport {
  const ofFsyncs = (quantile: number): number | null => quantileMs([...fsync.counts], quantile) ?? null
  const latency = { send: send.counts, commit: commit.counts, fsync: fsync.counts }
  return { fsyncP50Ms: ofFsyncs(0.5), fsyncP99Ms: ofFsyncs(0.99), latency }
}

/** Rates per second over 10 s, 60 s and 600 s, separated by spaces. 4.x tools read a differently spelled key. */
function rates(stats: BrokerStats): Record<string, string> {
  const text = (...names: CounterName[]): string => {
    const sums = names
      .map((name) => stats.rates(name))
      .reduce((sum, rate) => sum.map((one, at) => one + (rate[at] ?? 0)))
    return sums.map((rate) => String(rate)).join(' ')
  }
  const transferred = text('getMessages')
  return {
    putTps: text('putMessages'),
    getFoundTps: text('getFound'),
    getMissTps: text('getMissed'),
    getTotalTps: text('getFound', 'getMissed'),
    getTransferredTps: transferred,
    getTransferedTps: transferred,
  }
}

/** RocketMQ StoreStatsService.PUT_MESSAGE_ENTIRE_TIME_MAX_DESC, which counts whole milliseconds. */
const DISTRIBUTION: readonly (readonly [label: string, upToMs: number])[] = [
  ['<=0ms', 1],
  ['0~10ms', 10],
  ['10~50ms', 50],
  ['50~100ms', 100],
  ['100~200ms', 200],
  ['200~500ms', 500],
  ['500ms~1s', 1_000],
  ['1~2s', 2_000],
  ['2~3s', 3_000],
  ['3~4s', 4_000],
  ['4~5s', 5_000],
  ['5~10s', 10_000],
  ['10s~', Infinity],
]

/** In milliseconds. As in RocketMQ, maxima are since start-up, and the send distribution covers the last minute. */
function latencies({ latencies: all, recentSendCounts: recent }: BrokerStats): Record<string, string | number> {
  const { send, read } = all
  const distribution = DISTRIBUTION.map(([label, upToMs], at) => {
    const aboveMs = DISTRIBUTION[at - 1]?.[1] ?? 0
    const inRange = recent.filter((_, bucket) => {
      const boundMs = BOUNDS_MS[bucket] ?? Infinity
      return boundMs > aboveMs && boundMs <= upToMs
    })
    return `[${label}]:${inRange.reduce((sum, count) => sum + count, 0)} `
  })
  const ofSends = (quantile: number): string => Math.min(quantileMs(recent, quantile) ?? 0, send.maxMs).toFixed(2)
  return {
    putMessageEntireTimeMax: Math.ceil(send.maxMs),
    putMessageDistributeTime: distribution.join(''),
    getMessageEntireTimeMax: Math.ceil(read.maxMs),
    putLatency99: ofSends(0.99),
    putLatency999: ofSends(0.999),
  }
}

function queues(name: string, size: number, capacity: number): Record<string, number> {
  return {
    [`${name}ThreadPoolQueueSize`]: size,
    [`${name}ThreadPoolQueueCapacity`]: capacity,
    [`${name}ThreadPoolQueueHeadWaitTimeMills`]: 0,
  }
}

/** RocketMQ MixAll.humanReadableByteCount, binary. */
function bytesText(bytes: number): string {
  if (bytes < 1_024) return `${bytes} B`
  const exponent = Math.floor(Math.log(bytes) / Math.log(1_024))
  return `${(bytes / 1_024 ** exponent).toFixed(1)} ${'KMGTPE'.charAt(exponent - 1)}iB`
}

function duration(ms: number): string {
  const seconds = Math.max(0, Math.floor(ms / 1_000))
  const days = Math.floor(seconds / 86_400)
  const hours = Math.floor(seconds / 3_600) % 24
  const minutes = Math.floor(seconds / 60) % 60
  return `[ ${days} days, ${hours} hours, ${minutes} minutes, ${seconds % 60} seconds ]`
}
