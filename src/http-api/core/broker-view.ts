/** Derives the state and chart points of a broker group from the statuses of its nodes. */
import { compareText } from '../../client/core/message-queue.ts'
import { describeLoss, lossFactsOf, lossText } from '../../domain/loss-description.ts'
import type { TierReport } from '../../domain/tier-report.ts'
import { countsSince, quantileMs } from '../../lib/histogram.ts'
import {
  DEPOSED,
  groupView,
  hasStatus,
  isResponding,
  type Reading,
  SILENT_AFTER_MS,
} from '../../net/status/group-view.ts'
import type { FollowerStatus, NodeStatus } from '../../net/status/node-status.ts'
import { type Broker, type ClusterNode, Mode, type SeriesPoint } from '../api/schemas.ts'

export interface NodeReading extends Reading {
  readonly address: string
  /** The ID that the node last reported. */
  readonly id: string | undefined
  readonly error: string | undefined
  /** Monotonic time of `status`. */
  readonly readAtMs: number
}

/** A node that came back at another address replaces its old one. */
export function withoutMoved(readings: readonly NodeReading[]): NodeReading[] {
  const responding = new Set(readings.filter(isResponding).flatMap(({ id }) => id ?? []))
  return readings.filter((node) => node.id === undefined || !responding.has(node.id) || isResponding(node))
}

/** What the nodes of a group report. `cluster-view.ts` adds what the rest of the cluster knows about it. */
export type BrokerView = Pick<Broker, 'broker' | 'cluster' | 'health' | 'leader' | 'term' | 'mode' | 'nodes' | 'losses'>

export function brokerView(name: Pick<Broker, 'broker' | 'cluster'>, readings: readonly NodeReading[]): BrokerView {
  const { leader, source, members, roleOf } = groupView(readings)
  // An unregistered node that is no longer a member was removed.
  const current = readings.filter(
    ({ brokerId, id }) => brokerId !== undefined || source === undefined || members.includes(id ?? ''),
  )
  const unseen = members.filter((id) => !current.some((node) => node.id === id))
  // A node that never responded has no ID and may be one of the unseen members. Omit it, so that it is not listed
  // twice.
  const known = unseen.length > 0 ? current.filter(({ id }) => id !== undefined) : current
  const nodes = [...known, ...unseen.map((id) => ({ id }))]
    .map((node) => {
      const progress = leader?.status.followers.find(({ id }) => id === node.id)
      return nodeView(node, progress, 'address' in node && hasStatus(node) ? roleOf(node) : 'down')
    })
    .sort((a, b) => compareText(a.id ?? a.address ?? '', b.id ?? b.address ?? ''))
  const isHealthy = nodes.every(
    ({ up, role, silentMs, conditions, lastContactMs }) =>
      up && role !== DEPOSED && silentMs === null && conditions.length === 0 && (lastContactMs ?? 0) < SILENT_AFTER_MS,
  )
  const saverOf = (node: string) => readings.find(({ id }) => id === node)?.status
  return {
    ...name,
    health: leader === undefined ? 'unavailable' : isHealthy ? 'healthy' : 'degraded',
    leader: leader === undefined ? null : (leader.id ?? leader.address),
    term: source?.status.isStock === false ? source.status.term : null,
    mode: modeOf(source?.status),
    nodes,
    losses: (source?.status.losses ?? []).map((loss) => {
      const facts = lossFactsOf(loss, saverOf)
      const description = describeLoss(facts)
      const id = `${source?.status.clusterId}/${loss.term}`
      return { id, severity: description.severity, description: lossText(description), ...facts }
    }),
  }
}

/** Null for a stock broker, and until a new group has recorded its mode. */
export const modeOf = (status: NodeStatus | undefined): Mode | null => Mode.safeParse(status?.mode).data ?? null

/** `progress` is the leader's view of the node. */
function nodeView(
  node: NodeReading | { readonly id: string },
  progress: FollowerStatus | undefined,
  role: string,
): ClusterNode {
  const reading = 'address' in node ? node : undefined
  const status = reading?.status
  const raft = status?.isStock === false ? status : undefined
  const conditions = status && [
    status.diskFull && ('diskFull' as const),
    (!status.isSynced || progress?.state === 'initialSync') && ('initialSync' as const),
    !status.trusted && ('untrustedLog' as const),
    status.corruptRanges > 0 && ('corruptRanges' as const),
  ]
  return {
    id: node.id ?? null,
    address: reading?.address ?? null,
    role,
    up: status !== undefined,
    silentMs: status === undefined ? null : (reading?.silentMs ?? null),
    error: reading === undefined ? 'not registered with a name server' : (reading.error ?? null),
    version: raft?.version ?? (status?.brokerVersionDesc || null),
    pid: raft?.pid ?? null,
    startedAtMs: status?.bootTimestamp ?? null,
    term: raft?.term ?? null,
    lastIndex: raft?.lastIndex ?? null,
    commitIndex: raft?.commitIndex ?? null,
    lagEntries: progress?.lagEntries ?? null,
    lagBytes: progress?.lagBytes ?? null,
    lastContactMs: progress?.lastContactMs ?? null,
    bytesOnDisk: raft?.bytesOnDisk ?? null,
    diskUsedRatio: status?.commitLogDiskRatio ?? null,
    oldestMessageAtMs: Math.max(0, status?.earliestMessageTimeStamp ?? 0) || null,
    tier: status?.tier === undefined ? null : tierView(status.tier),
    conditions: conditions?.filter((condition) => condition !== false) ?? [],
  }
}

function tierView(report: TierReport): ClusterNode['tier'] {
  const { state, url = null, problem, failures, topics, objects, storedBytes, pendingBytes } = report
  const { missingObjects = 0 } = report
  const missing = missingObjects > 0 ? `missing objects: ${missingObjects}` : []
  const problems = [problem ?? [], missing, failures.map(({ activity, reason }) => `${activity}: ${reason}`)].flat()
  return { state, url, problems, topics, objects, storedBytes, pendingBytes }
}

/** Rates and latencies between two readings of the leader. */
export function seriesPoint(atMs: number, broker: BrokerView, now?: NodeReading, before?: NodeReading): SeriesPoint {
  const seconds = ((now?.readAtMs ?? 0) - (before?.readAtMs ?? 0)) / 1_000
  const is = now?.status
  const was = before?.status
  const isComparable = is !== undefined && was !== undefined && is.bootTimestamp === was.bootTimestamp && seconds > 0
  const rate = (key: 'putMessageTimesTotal' | 'msgGetTotalTodayNow' | 'putMessageSizeTotal'): number | null =>
    isComparable ? Math.max(0, Math.round((is[key] - was[key]) / seconds)) : null
  const latency = (name: keyof NodeStatus['latency'], quantile: number): number | null => {
    const ms = isComparable ? quantileMs(countsSince(is.latency[name], was.latency[name]), quantile) : undefined
    return ms === undefined ? null : Math.round(ms * 100) / 100
  }
  const highest = (key: 'lagBytes' | 'diskUsedRatio'): number | null => {
    const values = broker.nodes.flatMap((node) => node[key] ?? [])
    return values.length === 0 ? null : Math.max(...values)
  }
  return {
    atMs,
    messagesInPerSecond: rate('putMessageTimesTotal'),
    messagesOutPerSecond: rate('msgGetTotalTodayNow'),
    bytesInPerSecond: rate('putMessageSizeTotal'),
    sendP50Ms: latency('send', 0.5),
    sendP99Ms: latency('send', 0.99),
    commitP99Ms: latency('commit', 0.99),
    fsyncP99Ms: latency('fsync', 0.99),
    maxLagBytes: highest('lagBytes'),
    diskUsedRatio: highest('diskUsedRatio'),
  }
}
