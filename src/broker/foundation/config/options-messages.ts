/** Topic, consumer group and message options, included in `options-table.ts`. */
import { option } from '../../../lib/options.ts'
import { boolean, integer, oneOf, type TextType } from '../../../lib/value-types.ts'
import { RESPONSE_DEADLINE_MS } from '../../../domain/wait-limits.ts'
import { topicName } from './options-values.ts'
import { SystemTopic } from '../../../message/topic-name.ts'

const KiB = 1024
const MiB = 1024 * KiB

const permission: TextType<number> = {
  allowed: '2 (write), 4 (read) or 6 (both)',
  // Bit 0 is PERM_INHERIT, which does not apply to a broker.
  fromText: (text) => (/^\+?0*[2-7]$/.test(text) ? Number(text) & 6 : undefined),
  toText: String,
}

export const messageOptions = {
  maxMessageSize: option(integer(1, 12 * MiB), {
    default: 4 * MiB,
    scope: 'replicated',
    isLive: true,
    unit: 'bytes',
    doc: 'Maximum size in bytes of a message body or a whole batch.',
  }),
  maxInFlightBytes: option(integer(64 * KiB), {
    default: 32 * MiB,
    doc: 'Maximum bytes of accepted requests awaiting their outcome. Above it, sends are rejected with SYSTEM_BUSY. One user gets 80%.',
  }),
  maxConnectionBufferBytes: option(integer(20 * MiB), {
    default: 96 * MiB,
    doc: 'Memory for partial frames and unsent responses. Above half of it, clients are slowed. Above it, the heaviest connections are closed.',
  }),
  deduplicationMaxKeys: option(integer(1_000, 10_000_000), {
    default: 250_000,
    scope: 'replicated',
    isLive: true,
    doc: 'Maximum number of messages in the deduplication windows of all topics, at about 250 bytes of memory each. Above it, the oldest are forgotten early.',
  }),
  brokerFastFailureEnable: option(boolean, {
    default: true,
    isLive: true,
    doc: 'Rejects a send with SYSTEM_BUSY if it is unlikely to be stored within proposalTimeoutMs.',
  }),
  waitTimeMillsInSendQueue: option(integer(10, 60_000), {
    default: 200,
    isLive: true,
    doc: 'A send is never rejected for a wait shorter than this. It can only raise the built-in limits of 600 to 2,000 ms.',
  }),
  proposalTimeoutMs: option(integer(100, 60_000), {
    default: RESPONSE_DEADLINE_MS,
    doc: 'Time after which a send gets a response even if its outcome is unknown, also from a follower. The limits on waiting for the log are proportional to it. Keep it below the timeout of clients (3 s).',
  }),
  autoCreateTopicEnable: option(boolean, {
    default: true,
    scope: 'replicated',
    isLive: true,
    doc: 'Creates a topic on the first send to it, using TBW102 as the template.',
  }),
  autoCreateSubscriptionGroup: option(boolean, {
    default: true,
    scope: 'replicated',
    isLive: true,
    doc: 'Creates a consumer group when its first member connects or a proxy requests it.',
  }),
  defaultTopicQueueNums: option(integer(1, 1024), {
    default: 8,
    scope: 'group',
    doc: 'Number of queues in TBW102, which is also the maximum for automatically created topics.',
  }),
  clusterTopicEnable: option(boolean, {
    default: true,
    scope: 'group',
    doc: 'Enables the topic named after the cluster.',
  }),
  brokerTopicEnable: option(boolean, {
    default: true,
    scope: 'group',
    doc: 'Enables the topic named after the broker.',
  }),
  traceTopicEnable: option(boolean, { default: false, scope: 'group', doc: 'Creates the message trace topic.' }),
  msgTraceTopicName: option(topicName, {
    default: SystemTopic.trace,
    scope: 'group',
    doc: 'Name of the message trace topic.',
  }),
  reviveQueueNum: option(integer(1, 1024), {
    default: 8,
    scope: 'group',
    doc: 'Number of queues in the topic rmq_sys_REVIVE_LOG.',
  }),
  brokerPermission: option(permission, {
    default: 6,
    scope: 'replicated',
    isLive: true,
    doc: 'RocketMQ permission bits of this broker group: 4 allows reads and 2 allows writes.',
  }),
  enablePropertyFilter: option(boolean, {
    default: false,
    scope: 'replicated',
    isLive: true,
    doc: 'Allows consumers to filter with SQL92 expressions on message properties.',
  }),
  enableScriptFilter: option(boolean, {
    default: false,
    scope: 'replicated',
    isLive: true,
    doc: 'Allows script filters. When disabled, groups that have one receive their messages unfiltered.',
  }),
  scriptFilterTimeoutMs: option(integer(10, 5_000), {
    default: 100,
    scope: 'replicated',
    isLive: true,
    doc: 'Time limit of a script filter for one message.',
  }),
  scriptFilterMemoryBytes: option(integer(16 * MiB, 256 * MiB), {
    default: 32 * MiB,
    scope: 'replicated',
    doc: 'Memory of one script filter, including about 6 MiB for the interpreter.',
  }),
  scriptFilterThreads: option(integer(2, 64), {
    default: 2,
    doc: 'Maximum number of threads that run script filters. Filters that exceed their limits share one of them.',
  }),
  enableRetryTopicV2: option(boolean, {
    default: false,
    scope: 'replicated',
    isLive: true,
    doc: 'Always write POP retries to %RETRY%group+topic. When false they go to %RETRY%group_topic, unless another group shares that name. Both are read.',
  }),
  popInflightMessageThreshold: option(integer(1), {
    default: 10_000,
    scope: 'replicated',
    isLive: true,
    doc: 'Maximum number of unacknowledged popped messages per consumer group and queue.',
  }),
  popFromRetryProbability: option(integer(0, 100), {
    default: 20,
    scope: 'replicated',
    isLive: true,
    unit: 'percent',
    doc: 'Percentage of POP requests that check messages due for redelivery first. The others check them last.',
  }),
  popFromRetryProbabilityForPriority: option(integer(0, 100), {
    default: 0,
    scope: 'replicated',
    isLive: true,
    unit: 'percent',
    doc: 'Replaces popFromRetryProbability for POP requests that follow the priorities of a PRIORITY topic.',
  }),
  priorityOrderAsc: option(boolean, {
    default: true,
    scope: 'replicated',
    isLive: true,
    doc: 'Makes 0 the lowest priority of a PRIORITY topic. When disabled, 0 is the highest.',
  }),
  useSeparateRetryQueue: option(boolean, {
    default: false,
    scope: 'replicated',
    isLive: true,
    doc: 'Gives each queue its own POP retry queue, so that redeliveries keep their priority among themselves.',
  }),
  serverLoadBalancerEnable: option(boolean, {
    default: true,
    scope: 'replicated',
    isLive: true,
    doc: 'Divides queues among consumers that send QUERY_ASSIGNMENT. When disabled, each gets all queues.',
  }),
  defaultMessageRequestMode: option(oneOf(['PULL', 'POP']), {
    default: 'PULL',
    scope: 'replicated',
    isLive: true,
    doc: 'Whether consumers that use QUERY_ASSIGNMENT PULL or POP, unless `raftmq group mode` has chosen.',
  }),
  defaultPopShareQueueNum: option(integer(-1), {
    default: -1,
    scope: 'replicated',
    isLive: true,
    doc: 'In POP mode, the number of other consumers whose queues each consumer also reads. With 0 or less, every consumer reads all queues.',
  }),
  useServerSideResetOffset: option(boolean, {
    default: true,
    scope: 'replicated',
    isLive: true,
    doc: 'An offset reset updates the committed offsets on the broker, whether or not consumers are online.',
  }),
  storeReplyMessageEnable: option(boolean, {
    default: true,
    scope: 'replicated',
    isLive: true,
    doc: 'Also stores request-reply responses in the topic <cluster>_REPLY_TOPIC.',
  }),
  longPollingEnable: option(boolean, {
    default: true,
    isLive: true,
    doc: 'An empty pull waits for as long as the consumer allows, instead of shortPollingTimeMills.',
  }),
  maxHeldPulls: option(integer(1), {
    default: 200_000,
    doc: 'Maximum number of waiting long-polling pulls. Further ones get SYSTEM_BUSY.',
  }),
  shortPollingTimeMills: option(integer(1, 60_000), {
    default: 1000,
    isLive: true,
    doc: 'How long an empty pull waits when longPollingEnable is false.',
  }),
  notifyConsumerIdsChangedEnable: option(boolean, {
    default: true,
    isLive: true,
    doc: 'Notifies consumers when a member joins or leaves their group, and after a leader change.',
  }),
  maxTransferBytesOnMessageInMemory: option(integer(KiB, 15 * MiB), {
    // Clients accept frames of up to 16 MiB, including the header.
    default: 4 * MiB,
    isLive: true,
    doc: 'Maximum bytes in a pull response. A larger message is returned alone.',
  }),
  maxTransferCountOnMessageInMemory: option(integer(1, 65_536), {
    default: 8192,
    isLive: true,
    doc: 'Maximum number of messages in a pull response.',
  }),
  defaultQueryMaxNum: option(integer(1, 10_000), {
    default: 32,
    isLive: true,
    doc: 'Maximum number of messages returned by a query for a unique id. Values above 64 are treated as 64.',
  }),
} as const
