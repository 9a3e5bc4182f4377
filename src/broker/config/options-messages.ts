/** Options of topics, groups and messages; a part of `options-table.ts`. */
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
    doc: 'Bytes of a message body, or of a whole batch, at most.',
  }),
  maxInFlightBytes: integer({
    default: 32 * MiB,
    min: 64 * KiB,
    doc: 'Bytes of requests taken and not yet decided; above it sends are answered "system busy".',
  }),
  maxConnectionBufferBytes: integer({
    default: 96 * MiB,
    min: 20 * MiB,
    doc: 'Memory for incomplete frames and unsent responses over all client connections. Above half of it large frames wait and pulls return less; above all of it the most demanding connections are closed.',
  }),
  maxUnauthenticatedBufferBytes: integer({
    default: 32 * MiB,
    min: MiB,
    doc: 'With authentication enabled: a separate budget for connections that have not yet sent a correctly signed request. It must exceed the largest first request of a client.',
  }),
  maxWaitingSends: integer({
    default: 200_000,
    min: 1,
    doc: 'Sends that wait for the log; more are answered "system busy".',
  }),
  brokerFastFailureEnable: boolean({
    default: true,
    doc: 'Whether a send that cannot expect to be stored soon is answered "system busy" at once.',
  }),
  waitTimeMillsInSendQueue: integer({
    default: 200,
    min: 10,
    max: 60_000,
    doc: 'How long a send may wait before the log takes it; a quarter of that while the log is behind. Who would wait longer is answered "system busy" (brokerFastFailureEnable). At 66 or less, few sends do not wait for more to share an entry with.',
  }),
  decideWithinMs: integer({
    default: 2500,
    min: 100,
    max: 60_000,
    doc: 'After so long a send is answered, decided or not. Below the 3 s after which stock clients give up.',
  }),
  forwardWithinMs: integer({
    default: 2500,
    min: 100,
    max: 60_000,
    doc: 'How long a follower looks for the leader and waits for its answer when it forwards a request.',
  }),
  forwardMaxInFlight: integer({ default: 10_000, min: 1, doc: 'Requests being forwarded; more are answered busy.' }),
  forwardMaxInFlightBytes: integer({
    default: 16 * MiB,
    min: 64 * KiB,
    doc: 'The same in bytes; one request always goes.',
  }),
  autoCreateTopicEnable: boolean({
    default: true,
    scope: 'group',
    isLive: true,
    doc: 'A send to a topic that does not exist makes it, after the pattern of TBW102.',
  }),
  autoCreateSubscriptionGroup: boolean({
    default: true,
    scope: 'group',
    isLive: true,
    doc: 'A consumer group is made when its first member appears, or a proxy asks for it.',
  }),
  defaultTopicQueueNums: integer({
    default: 8,
    min: 1,
    max: 1024,
    scope: 'group',
    doc: 'Queues of TBW102, and so at most those of a topic made by a send.',
  }),
  clusterTopicEnable: boolean({
    default: true,
    scope: 'group',
    doc: 'Whether the topic named as the cluster can be used.',
  }),
  brokerTopicEnable: boolean({
    default: true,
    scope: 'group',
    doc: 'Whether the topic named as the broker can be used.',
  }),
  traceTopicEnable: boolean({ default: false, scope: 'group', doc: 'Whether the topic of message traces is made.' }),
  msgTraceTopicName: topicName({ default: 'RMQ_SYS_TRACE_TOPIC', scope: 'group', doc: 'Its name.' }),
  reviveQueueNum: integer({
    default: 8,
    min: 1,
    max: 1024,
    scope: 'group',
    doc: 'Queues of the topic rmq_sys_REVIVE_LOG.',
  }),
  brokerPermission: option({
    default: 6,
    allowed: '2 (write), 4 (read) or 6 (both)',
    // Bit 0 is PERM_INHERIT, which means nothing for a broker.
    parse: (text) => (/^\+?0*[2-7]$/.test(text) ? Number(text) & 6 : undefined),
    format: String,
    scope: 'group',
    isLive: true,
    doc: 'What this broker group allows, as RocketMQ writes permissions: 4 read, 2 write.',
  }),
  enablePropertyFilter: boolean({
    default: false,
    scope: 'group',
    isLive: true,
    doc: 'Consumers may filter by SQL92 expressions over properties; without it they are refused (code 1), as in RocketMQ.',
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
    doc: 'Messages of a queue that a group may have popped and not acknowledged; more are not popped.',
  }),
  popFromRetryProbability: integer({
    default: 20,
    max: 100,
    scope: 'group',
    doc: 'In so many of a hundred pops messages that come again are looked for first; in the others last.',
  }),
  serverLoadBalancerEnable: boolean({
    default: true,
    scope: 'group',
    doc: 'Consumers that ask the broker for their queues (400) are given a share; without it all of them.',
  }),
  defaultMessageRequestMode: oneOf(['PULL', 'POP'], {
    default: 'PULL',
    scope: 'group',
    doc: 'How those consumers get their messages where nothing else was set for their group and topic (401).',
  }),
  defaultPopShareQueueNum: integer({
    default: -1,
    min: -1,
    scope: 'group',
    doc: 'With POP there, how many others share the queues of each; 0 or below: all share all.',
  }),
  useServerSideResetOffset: boolean({
    default: true,
    scope: 'group',
    isLive: true,
    doc: 'Resetting a group (222) sets its committed offsets, whether consumers are online or not.',
  }),
  storeReplyMessageEnable: boolean({
    default: true,
    scope: 'group',
    isLive: true,
    doc: 'Replies to requests are also stored, in the topic <cluster>_REPLY_TOPIC.',
  }),
  longPollingEnable: boolean({
    default: true,
    isLive: true,
    doc: 'A pull that finds nothing waits as long as its consumer allows; otherwise for shortPollingTimeMills.',
  }),
  maxParkedPulls: integer({
    default: 200_000,
    min: 1,
    doc: 'Pulls that wait for messages; more are answered "system busy", and come again after a second or more.',
  }),
  shortPollingTimeMills: integer({
    default: 1000,
    min: 1,
    max: 60_000,
    isLive: true,
    doc: 'That shorter wait, in milliseconds.',
  }),
  notifyConsumerIdsChangedEnable: boolean({
    default: true,
    isLive: true,
    doc: 'Consumers are told (code 40) when a member of their group comes or goes, and when another node leads.',
  }),
  maxTransferBytesOnMessageInMemory: integer({
    default: 256 * KiB,
    min: KiB,
    // Clients take frames of 16 MiB, with all that stands before the messages.
    max: 15 * MiB,
    isLive: true,
    doc: 'Bytes of one answer to a pull; one message always goes.',
  }),
  maxTransferCountOnMessageInMemory: integer({
    default: 1024,
    min: 1,
    max: 65_536,
    isLive: true,
    doc: 'Messages of one answer to a pull, whatever the consumer asks for.',
  }),
  defaultQueryMaxNum: integer({
    default: 32,
    min: 1,
    max: 10_000,
    isLive: true,
    doc: 'Messages that a query by a unique id finds at most; above 64 it counts as 64.',
  }),
} as const
