/** Topic, consumer group and message options, included in `options-table.ts`. */
import { boolean, integer, oneOf, option } from '../../lib/options.ts'
import { topicName } from './options-values.ts'

const KiB = 1024
const MiB = 1024 * KiB

export const messageOptions = {
  maxMessageSize: integer({
    default: 4 * MiB,
    min: 1,
    max: 12 * MiB,
    scope: 'group',
    isLive: true,
    doc: 'Maximum size in bytes of a message body or a whole batch.',
  }),
  maxInFlightBytes: integer({
    default: 32 * MiB,
    min: 64 * KiB,
    doc: 'Maximum bytes of accepted requests awaiting their outcome. Above it, sends are rejected with SYSTEM_BUSY. One user gets 80%.',
  }),
  maxConnectionBufferBytes: integer({
    default: 96 * MiB,
    min: 20 * MiB,
    doc: 'Memory budget for partial frames and unsent responses across all client connections. Above half of it, large frames are delayed and pulls return less data. Above the limit, the connections using the most memory are closed.',
  }),
  packBatchMessageBytesMax: integer({
    default: 512,
    isLive: true,
    doc: 'A batch from the Node.js producer is stored as one record if its messages, with their properties, average at most this size. 0 stores every message separately, except in batch queues.',
  }),
  deduplicationMaxKeys: integer({
    default: 250_000,
    min: 1_000,
    max: 10_000_000,
    scope: 'group',
    isLive: true,
    doc: 'Maximum number of messages in the deduplication windows of all topics, at about 250 bytes of memory each. Above it, the oldest messages of the topic with the most are forgotten early.',
  }),
  brokerFastFailureEnable: boolean({
    default: true,
    doc: 'Rejects a send immediately with SYSTEM_BUSY if it is expected to wait longer than waitTimeMillsInSendQueue.',
  }),
  waitTimeMillsInSendQueue: integer({
    default: 200,
    min: 10,
    max: 60_000,
    doc: 'Maximum time a send waits to be appended to the log; a quarter of this while the log is backlogged. With brokerFastFailureEnable, sends that would wait longer are rejected with SYSTEM_BUSY.',
  }),
  proposalTimeoutMs: integer({
    default: 2500,
    min: 100,
    max: 60_000,
    doc: 'Time after which a send gets a response even if its outcome is unknown, and after which a follower stops waiting for the leader to answer a forwarded request. Keep it below the 3 s timeout of stock clients.',
  }),
  autoCreateTopicEnable: boolean({
    default: true,
    scope: 'group',
    isLive: true,
    doc: 'Creates a topic on the first send to it, using TBW102 as the template.',
  }),
  autoCreateSubscriptionGroup: boolean({
    default: true,
    scope: 'group',
    isLive: true,
    doc: 'Creates a consumer group when its first member connects or a proxy requests it.',
  }),
  defaultTopicQueueNums: integer({
    default: 8,
    min: 1,
    max: 1024,
    scope: 'group',
    doc: 'Number of queues in TBW102, which is also the maximum for automatically created topics.',
  }),
  clusterTopicEnable: boolean({
    default: true,
    scope: 'group',
    doc: 'Enables the topic named after the cluster.',
  }),
  brokerTopicEnable: boolean({
    default: true,
    scope: 'group',
    doc: 'Enables the topic named after the broker.',
  }),
  traceTopicEnable: boolean({ default: false, scope: 'group', doc: 'Creates the message trace topic.' }),
  msgTraceTopicName: topicName({
    default: 'RMQ_SYS_TRACE_TOPIC',
    scope: 'group',
    doc: 'Name of the message trace topic.',
  }),
  reviveQueueNum: integer({
    default: 8,
    min: 1,
    max: 1024,
    scope: 'group',
    doc: 'Number of queues in the topic rmq_sys_REVIVE_LOG.',
  }),
  brokerPermission: option({
    default: 6,
    allowed: '2 (write), 4 (read) or 6 (both)',
    // Bit 0 is PERM_INHERIT, which does not apply to a broker.
    parse: (text) => (/^\+?0*[2-7]$/.test(text) ? Number(text) & 6 : undefined),
    format: String,
    scope: 'group',
    isLive: true,
    doc: 'RocketMQ permission bits of this broker group: 4 allows reads and 2 allows writes.',
  }),
  enablePropertyFilter: boolean({
    default: false,
    scope: 'group',
    isLive: true,
    doc: 'Allows consumers to filter with SQL92 expressions on message properties. When disabled, such requests fail with SYSTEM_ERROR, as in RocketMQ.',
  }),
  enableScriptFilter: boolean({
    default: false,
    scope: 'group',
    isLive: true,
    doc: 'Allows consumer groups to register a JavaScript predicate that runs in a sandbox on the broker. When disabled, groups that have one receive their messages unfiltered.',
  }),
  scriptFilterTimeoutMs: integer({
    default: 100,
    min: 10,
    max: 5_000,
    scope: 'group',
    isLive: true,
    doc: 'Time limit of a script filter for one message. A message on which the filter exceeds it is delivered.',
  }),
  scriptFilterMemoryBytes: integer({
    default: 32 * MiB,
    min: 16 * MiB,
    max: 256 * MiB,
    scope: 'group',
    doc: 'Memory of one script filter, including about 6 MiB for the interpreter. Each thread keeps up to 32 filters loaded.',
  }),
  scriptFilterThreads: integer({
    default: 2,
    min: 2,
    max: 64,
    doc: 'Maximum number of threads that run script filters. Filters that exceed their limits share one of them.',
  }),
  enableRetryTopicV2: boolean({
    default: false,
    scope: 'group',
    doc: 'Always write POP retries to %RETRY%group+topic. When false they go to %RETRY%group_topic, unless another group shares that name. Both are read.',
  }),
  popInflightMessageThreshold: integer({
    default: 10_000,
    min: 1,
    scope: 'group',
    doc: 'Maximum number of unacknowledged popped messages per consumer group and queue. At the limit, POP returns no new messages.',
  }),
  popFromRetryProbability: integer({
    default: 20,
    max: 100,
    scope: 'group',
    doc: 'Percentage of POP requests that check messages due for redelivery first. The others check them last.',
  }),
  popFromRetryProbabilityForPriority: integer({
    default: 0,
    max: 100,
    scope: 'group',
    doc: 'Replaces popFromRetryProbability for POP requests that follow the priorities of a PRIORITY topic.',
  }),
  priorityOrderAsc: boolean({
    default: true,
    scope: 'group',
    doc: 'Makes 0 the lowest priority of a PRIORITY topic. When disabled, 0 is the highest.',
  }),
  useSeparateRetryQueue: boolean({
    default: false,
    scope: 'group',
    doc: 'Gives each queue its own POP retry queue, so that redeliveries keep their priority among themselves.',
  }),
  serverLoadBalancerEnable: boolean({
    default: true,
    scope: 'group',
    doc: 'Divides queues among consumers that send QUERY_ASSIGNMENT. When disabled, each gets all queues.',
  }),
  defaultMessageRequestMode: oneOf(['PULL', 'POP'], {
    default: 'PULL',
    scope: 'group',
    doc: 'Request mode of consumers that use QUERY_ASSIGNMENT, unless SET_MESSAGE_REQUEST_MODE set one for the group and topic.',
  }),
  defaultPopShareQueueNum: integer({
    default: -1,
    min: -1,
    scope: 'group',
    doc: 'In POP mode, the number of other consumers whose queues each consumer also reads. With 0 or less, every consumer reads all queues.',
  }),
  useServerSideResetOffset: boolean({
    default: true,
    scope: 'group',
    isLive: true,
    doc: 'An offset reset (INVOKE_BROKER_TO_RESET_OFFSET) updates the committed offsets on the broker, whether or not consumers are online.',
  }),
  storeReplyMessageEnable: boolean({
    default: true,
    scope: 'group',
    isLive: true,
    doc: 'Also stores request-reply responses in the topic <cluster>_REPLY_TOPIC.',
  }),
  longPollingEnable: boolean({
    default: true,
    isLive: true,
    doc: 'Holds a pull that finds no messages for as long as the consumer allows. When disabled, it is held for shortPollingTimeMills.',
  }),
  maxHeldPulls: integer({
    default: 200_000,
    min: 1,
    doc: 'Maximum number of held long-polling pulls. Further pulls are rejected with SYSTEM_BUSY, and clients retry after at least a second.',
  }),
  shortPollingTimeMills: integer({
    default: 1000,
    min: 1,
    max: 60_000,
    isLive: true,
    doc: 'How long an empty pull is held when longPollingEnable is false.',
  }),
  notifyConsumerIdsChangedEnable: boolean({
    default: true,
    isLive: true,
    doc: 'Sends NOTIFY_CONSUMER_IDS_CHANGED to consumers when a member joins or leaves their group, and after a leader change.',
  }),
  maxTransferBytesOnMessageInMemory: integer({
    default: 4 * MiB,
    min: KiB,
    // Clients accept frames of up to 16 MiB, including the header.
    max: 15 * MiB,
    isLive: true,
    doc: 'Maximum bytes in a pull response. A single message is always returned, even if it is larger.',
  }),
  maxTransferCountOnMessageInMemory: integer({
    default: 8192,
    min: 1,
    max: 65_536,
    isLive: true,
    doc: 'Maximum number of messages in a pull response, regardless of the requested batch size.',
  }),
  defaultQueryMaxNum: integer({
    default: 32,
    min: 1,
    max: 10_000,
    isLive: true,
    doc: 'Maximum number of messages returned by a query for a unique id. Values above 64 are treated as 64.',
  }),
} as const
