/**
 * A node's Prometheus metrics: RocketMQ's (BrokerMetricsConstant, DefaultStoreMetricsConstant), whose exporter appends
 * the unit to each name, and those of its Raft group. Each value is reported by one node only, so sums over a group are
 * correct: the leader reports sends, deliveries and lag, and each node its own connections.
 */
import { languageName } from '../../../domain/client-versions.ts'
import type { BudgetUsage } from '../../../domain/contracts/usage.ts'
import { nextTurn } from '../../../lib/clock.ts'
import {
  DLQ_TOPIC_PREFIX,
  INNER_PRODUCER_GROUP,
  isDlqTopic,
  isRetryTopic,
  isSystemGroup,
  isSystemTopic,
} from '../../../message/topic-name.ts'
import type { AuthRejection } from '../../../net/auth-throttle.ts'
import { exposition, histogramSamples, type Metric, type Sample } from '../../../net/metrics/exposition.ts'
import type { StatusReport } from '../../../net/status/node-status.ts'
import { usedRatio } from '../../../store/index.ts'
import type { MetricFamily } from '../../foundation/api/feature.ts'
import type { Member } from '../../foundation/sessions/member.ts'
import type { BrokerStats, StatName } from '../../foundation/stats/broker-stats.ts'
import { type ConsumerLag, type ConsumerLagDeps, consumerLags } from './consumer-lag.ts'
import type { NodeRuntime } from './runtime-table.ts'

export interface BrokerMetricsDeps extends ConsumerLagDeps {
  readonly authFailures: Readonly<Record<AuthRejection, number>>
  readonly nodeRuntime: () => Promise<NodeRuntime>
}

interface Scrape {
  readonly deps: BrokerMetricsDeps
  readonly runtime: NodeRuntime
  readonly budgets: readonly BudgetUsage[]
  /** Empty on followers. */
  readonly lags: readonly ConsumerLag[]
}

type Family = MetricFamily<Scrape>

/** Bounds the number of series, whatever the number of users. */
const OWNERS_PER_BUDGET = 3
const STORAGE = { storage_type: 'local', storage_medium: 'disk' }

/** The metric families of a node. Features and gateways declare their own. */
export const families: readonly Family[] = [
  counter('rocketmq_messages_in_total', 'Messages stored', (scrape) => ofTopics(scrape, 'TOPIC_PUT_NUMS')),
  counter('rocketmq_throughput_in_total', 'Bytes of messages stored', (scrape) => ofTopics(scrape, 'TOPIC_PUT_SIZE')),
  counter('rocketmq_messages_out_total', 'Messages delivered to consumers', (scrape) =>
    ofGroups(scrape, 'GROUP_GET_NUMS'),
  ),
  counter('rocketmq_throughput_out_total', 'Bytes of messages delivered to consumers', (scrape) =>
    ofGroups(scrape, 'GROUP_GET_SIZE'),
  ),
  counter('rocketmq_send_to_dlq_messages_total', 'Messages sent to a dead-letter `topic`', ({ deps }) =>
    deps.stats
      .sums('TOPIC_PUT_NUMS')
      .filter(([topic]) => isDlqTopic(topic))
      .map(([topic, value]) => {
        const group = topic.slice(DLQ_TOPIC_PREFIX.length)
        return { labels: { consumer_group: group, topic, is_system: String(isSystemGroup(group)) }, value }
      }),
  ),
  ofLags(
    'lag_messages',
    'Messages not yet consumed: uncommitted, or popped and unacknowledged. Limited to the 10,000 largest, shared equally between users',
    ({ messages }) => messages,
  ),
  ofLags('ready_messages', 'Lag that no consumer has fetched', ({ ready }) => ready.messages),
  ofLags('inflight_messages', 'Lag that a consumer has fetched', ({ messages, ready }) => messages - ready.messages),
  ofLags('lag_latency_milliseconds', 'Age of the oldest unconsumed message', ageMs),
  ofLags('queueing_latency_milliseconds', 'Age of the oldest ready message', ({ ready }, nowMs) => ageMs(ready, nowMs)),
  gauge(
    'rocketmq_producer_connections',
    'Producers connected to this node. A client may connect to every node',
    ({ deps: { clients } }) => connections(clients.producerGroups().flatMap((group) => clients.producers(group) ?? [])),
  ),
  gauge(
    'rocketmq_consumer_connections',
    'Consumers connected to this node. A client may connect to every node',
    ({ deps: { clients } }) =>
      clients.consumerGroups().flatMap((group) => {
        const { members = [], consumeType = '' } = clients.consumerGroup(group) ?? {}
        const labels = { consumer_group: group, consume_mode: consumeModes.get(consumeType) ?? 'push' }
        return connections(members, { ...labels, is_system: String(isSystemGroup(group)) })
      }),
  ),
  gauge(
    'raftmq_clients',
    'On the leader: the producers and consumers (`type`) of the group, each counted once however many nodes it connects to',
    ({ deps }) => (deps.leadership.isReady ? clientCounts(deps.clients) : []),
  ),
  gauge('rocketmq_topic_number', 'Topics', ({ deps }) => one(count(deps.topics.all()))),
  gauge('rocketmq_consumer_group_number', 'Consumer groups', ({ deps }) => one(count(deps.groups.all()))),
  gauge('rocketmq_broker_permission', 'Broker permission bits: 4 read, 2 write', ({ deps }) =>
    one(deps.options.brokerPermission),
  ),
  gauge('rocketmq_storage_size_bytes', 'Bytes of the CommitLog', ({ runtime }) =>
    stored(runtime.commitLogMaxOffset - runtime.commitLogMinOffset),
  ),
  gauge(
    'rocketmq_storage_flush_behind_bytes',
    'Bytes of the CommitLog that are not yet flushed to disk',
    ({ runtime }) => stored(runtime.commitLogMaxOffset - runtime.flushedOffset),
  ),
  gauge(
    'rocketmq_storage_dispatch_behind_bytes',
    'Bytes of the CommitLog that are not yet dispatched to consume queues',
    ({ runtime }) => stored(runtime.commitLogMaxOffset - runtime.dispatchedOffset),
  ),
  gauge('rocketmq_storage_message_reserve_time_milliseconds', 'Age of the oldest message', ({ runtime }) =>
    stored(runtime.earliestMessageTimestampMs < 0 ? 0 : runtime.nowMs - runtime.earliestMessageTimestampMs),
  ),
  latency('send', 'Time from admitting a send request to its outcome, on the leader'),
  latency('commit', 'Time from proposing a log entry to its commit, on the leader'),
  latency('fsync', 'Duration of an fsync or a synchronous write of the CommitLog'),
  latency('delivery', 'Time from storing a message to delivering it to a consumer group'),
  counter(
    'raftmq_elections_total',
    'Elections in which this node was a candidate, not counting pre-votes',
    ({ deps }) => one(deps.stats.elections.campaigns),
  ),
  counter(
    'raftmq_leader_changes_total',
    'Terms in which this node has seen a leader, including the first',
    ({ deps }) => one(deps.stats.elections.leaderChanges),
  ),
  counter(
    'raftmq_rejections_total',
    'Requests that failed on this node or could not be forwarded, by error code (`reason`) and, for BROKER_BUSY, by `cause`',
    ({ deps }) => [
      ...Array.from(deps.stats.busyRejections, ([cause, value]) => ({
        labels: { reason: 'BROKER_BUSY', cause },
        value,
      })),
      ...Array.from(deps.stats.rejections, ([reason, value]) => ({ labels: { reason }, value })),
    ],
  ),
  counter('raftmq_authentication_failures_total', 'Requests rejected for missing or wrong credentials', ({ deps }) =>
    one(deps.authFailures.failed),
  ),
  counter(
    'raftmq_authentication_throttled_total',
    'Requests rejected without verification after too many failures',
    ({ deps }) => one(deps.authFailures.throttled),
  ),
  counter('raftmq_authorization_denials_total', 'Requests rejected for lack of a permission', ({ deps }) =>
    one(deps.authFailures.denied),
  ),
  gauge('raftmq_budget_used_bytes', 'Memory that is charged to a `budget`', ofBudgets('bytes')),
  gauge('raftmq_budget_max_bytes', 'Size of a `budget`', ofBudgets('maxBytes')),
  gauge('raftmq_budget_rows', 'Rows that are charged to a `budget`', ofBudgets('rows')),
  gauge(
    'raftmq_budget_owner_used_ratio',
    'What each of the three largest owners (`owner`) of a `budget` holds, as a fraction of its limit. Caches are left out',
    ({ budgets }) =>
      budgets.flatMap(({ name: budget, owners, isCache }) =>
        (isCache ? [] : owners).map(({ owner, bytes, maxBytes }) => ({
          labels: { budget, owner },
          value: bytes / Math.max(1, maxBytes),
        })),
      ),
  ),
  counter(
    'raftmq_budget_refusals_total',
    'Changes refused because their owner had no room in a `budget`',
    ofBudgets('refusals'),
  ),
  gauge('raftmq_disk_used_ratio', 'Used fraction of the disk, from 0 to 1', ({ runtime: { disks } }) =>
    Object.entries(disks).map(([disk, space]) => ({ labels: { disk }, value: usedRatio(space) })),
  ),
  gauge('raftmq_is_leader', 'Whether this node is the leader and ready for traffic', ({ deps }) =>
    one(Number(deps.leadership.isReady)),
  ),
  raft('term', 'Raft term'),
  raft('lastIndex', 'Raft index of the last log entry'),
  raft('commitIndex', 'Raft commit index'),
  raft('appliedIndex', 'Raft index of the last applied entry'),
  raft('inFlightBytes', 'Bytes proposed but not yet committed'),
  raft('unreplicatedBytes', 'Bytes acknowledged before a majority had them (async replication)'),
  raft('corruptRanges', 'Corrupt ranges of the log that have not been repaired from a peer yet', 'corrupt_ranges'),
  counter('raftmq_corrupt_messages_total', 'Corrupt messages skipped because no replica has a valid copy', (scrape) =>
    scrape.deps.stats.sums('CORRUPT_NUMS').map(([topic, value]) => ({ labels: { topic }, value })),
  ),
  raft('namesrvsRejecting', 'Name servers that are reachable and reject the registration of this node'),
  raft('diskFull', 'Whether this node rejects writes because its disk is full'),
  gauge('raftmq_follower_lag_bytes', 'Replication lag of a follower in bytes, reported by the leader', ({ runtime }) =>
    (runtime.status.followers ?? []).map(({ id, lagBytes }) => ({ labels: { follower: id }, value: lagBytes })),
  ),
  gauge(
    'raftmq_follower_last_contact_seconds',
    'Seconds since the leader last received a message from a follower',
    ({ runtime }) =>
      (runtime.status.followers ?? []).map(({ id, lastContactMs }) => ({
        labels: { follower: id },
        value: lastContactMs / 1_000,
      })),
  ),
  raft('isSynced', 'Whether this node has completed its initial sync', 'initial_sync_complete'),
  raft('trusted', '0 if the log may lack acknowledged entries', 'log_trusted'),
  gauge(
    'raftmq_loss_term',
    'Raft term of the last election that may have lost acknowledged messages (see `raftmq status`), or 0',
    ({ runtime }) => one(runtime.lossTerm),
  ),
]

const consumeModes: ReadonlyMap<string, string> = new Map([
  ['CONSUME_ACTIVELY', 'pull'],
  ['CONSUME_PASSIVELY', 'push'],
  ['CONSUME_POP', 'pop'],
])

/** Renders all metrics in the Prometheus text format, yielding to the event loop between chunks. */
export async function metricsText(deps: BrokerMetricsDeps, more: Iterable<Metric> = []): Promise<string> {
  const runtime = await deps.nodeRuntime()
  const lags = deps.leadership.isReady ? await consumerLags(deps, (key) => deps.owners.ownerOf('offsets', key)) : []
  const scrape = { deps, runtime, lags, budgets: deps.ledger.usage(OWNERS_PER_BUDGET) }
  const { brokerClusterName, brokerName, nodeId, metricsLabel } = deps.options
  const chunks = exposition(metricsOf(scrape, more), {
    ...Object.fromEntries(metricsLabel),
    cluster: brokerClusterName,
    node_type: 'broker',
    // RocketMQ uses the broker name here, which all nodes of a group share.
    node_id: brokerName,
    node: nodeId,
  })
  let text = ''
  for await (const chunk of chunks) {
    text += chunk
    await nextTurn(deps.clock)
  }
  return text
}

function* metricsOf(scrape: Scrape, more: Iterable<Metric>): Generator<Metric, void, void> {
  for (const family of families) yield { ...family, samples: family.samples(scrape) }
  yield* more
}

function counter(name: string, help: string, samples: Family['samples']): Family {
  return { name, type: 'counter', help, samples }
}

function gauge(name: string, help: string, samples: Family['samples']): Family {
  return { name, type: 'gauge', help, samples }
}

function ofLags(suffix: string, help: string, valueOf: (lag: ConsumerLag, nowMs: number) => number): Family {
  return gauge(`rocketmq_consumer_${suffix}`, help, ({ lags, runtime }) =>
    lags.map((lag) => ({ labels: groupLabels(lag), value: valueOf(lag, runtime.nowMs) })),
  )
}

function ageMs({ sinceMs }: ConsumerLag['ready'], nowMs: number): number {
  return Math.max(0, nowMs - (sinceMs ?? nowMs))
}

function latency(of: keyof BrokerStats['latencies'], help: string): Family {
  const samples: Family['samples'] = ({ deps }) => histogramSamples(deps.stats.latencies[of])
  return { name: `raftmq_${of}_latency_seconds`, type: 'histogram', help, samples }
}

/** A gauge for one row of the node's status. By default `commitIndex` becomes `raftmq_commit_index`. */
function raft(
  key: keyof StatusReport,
  help: string,
  suffix = key.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`),
): Family {
  const name = `raftmq_${suffix}`
  return gauge(name, help, ({ runtime: { status } }) => (status[key] === undefined ? [] : one(Number(status[key]))))
}

function ofBudgets(field: 'bytes' | 'maxBytes' | 'rows' | 'refusals'): Family['samples'] {
  return ({ budgets }) => budgets.map((usage) => ({ labels: { budget: usage.name }, value: usage[field] }))
}

function ofTopics({ deps }: Scrape, name: StatName): readonly Sample[] {
  return deps.stats.sums(name).map(([topic, value]) => ({
    labels: {
      topic,
      is_retry: String(isRetryTopic(topic) || isDlqTopic(topic)),
      is_system: String(isSystemTopic(topic)),
    },
    value,
  }))
}

function ofGroups({ deps }: Scrape, name: StatName): readonly Sample[] {
  return deps.stats.sums(name).map(([key, value]) => {
    const [topic = '', group = ''] = key.split('@')
    return { labels: groupLabels({ topic, group }), value }
  })
}

function groupLabels({ topic, group }: Pick<ConsumerLag, 'topic' | 'group'>): Record<string, string> {
  return {
    consumer_group: group,
    topic,
    is_retry: String(isRetryTopic(topic)),
    is_system: String(isSystemTopic(topic) || isSystemGroup(group)),
  }
}

/** Counts this node's connections by language. Connections that other nodes report to the leader are excluded. */
function connections(members: Iterable<Member>, labels: Readonly<Record<string, string>> = {}): readonly Sample[] {
  const counts = new Map<number, number>()
  for (const { location, language } of members) {
    if (location.node === undefined) counts.set(language, (counts.get(language) ?? 0) + 1)
  }
  return Array.from(counts, ([language, value]) => ({
    labels: { ...labels, language: languageName(language).toLowerCase(), protocol_type: 'remoting' },
    value,
  }))
}

/** The leader knows the clients of all nodes. Even a stock consumer registers in the inner producer group. */
function clientCounts(clients: BrokerMetricsDeps['clients']): readonly Sample[] {
  const producers = clients.producerGroups().filter((group) => group !== INNER_PRODUCER_GROUP)
  return [
    { labels: { type: 'producer' }, value: distinctClients(producers, (group) => clients.producers(group)) },
    {
      labels: { type: 'consumer' },
      value: distinctClients(clients.consumerGroups(), (group) => clients.consumerGroup(group)?.members),
    },
  ]
}

function distinctClients(
  groups: readonly string[],
  membersOf: (group: string) => Iterable<Member> | undefined,
): number {
  return groups
    .filter((group) => !isSystemGroup(group))
    .reduce((sum, group) => sum + new Set(Array.from(membersOf(group) ?? [], ({ clientId }) => clientId)).size, 0)
}

const one = (value: number): readonly Sample[] => [{ value }]
const stored = (value: number): readonly Sample[] => [{ labels: STORAGE, value }]

function count(all: Iterable<unknown>): number {
  let number = 0
  for (const _ of all) number++
  return number
}
