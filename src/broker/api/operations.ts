/**
 * The operation table: every operation of the broker, with its request and result, the node that executes it, the
 * permissions it requires and what it writes to the audit log. Gateways map their requests to these operations.
 *
 * Access is denied by default. Some operations that RocketMQ allows every user, such as listing all topics, require a permission here.
 */
import { createHash } from 'node:crypto'
import { boundsCheck } from '../../lib/bounds.ts'
import {
  type Guard,
  between,
  shape,
  isString,
  maybe,
  isNumber,
  arrayOf,
  type Guarded,
  isInteger,
  isBoolean,
  literal,
  describe,
  either,
  isCount,
} from '../../lib/guards.ts'
import { decodeSendParts } from '../../message/send-parts.ts'
import { replyTopic, SystemTopic } from '../../message/topic-name.ts'
import { brokerError } from '../common/errors.ts'
import { ClientReply } from './context.ts'
import {
  Deliveries,
  LeaseRequest,
  QueuePosition,
  secretId,
  Settlement,
  SubscriptionDefinition,
  TakeRequest,
  TRANSACTION_MESSAGES_MAX,
  TransactionRequest,
} from './destination-shapes.ts'
import * as field from './fields.ts'
import {
  MqttAction,
  mqttConnection,
  MqttEvents,
  MqttMessage,
  MqttRejection,
  MqttSessionState,
  seconds,
} from './mqtt-shapes.ts'
import {
  type Permission,
  type Action,
  onMqttTopic,
  onSomeTopic,
  onTopic,
  onGroup,
  toSend,
  toConnectMqtt,
  toConsume,
} from './permissions.ts'
import {
  int32,
  QueueRef,
  SendRequest,
  SendResult,
  SendStatus,
  bytes,
  PartResult,
  none,
  PullRequest,
  PullResult,
  PopRequest,
  PopResult,
  MessageFilter,
  Receipt,
  Heartbeat,
  strings,
  names,
  ClientInfo,
  SubscriptionInfo,
  pairs,
  OffsetTable,
  isTopicConfig,
  MetadataVersion,
  isSubscriptionGroup,
  GroupProgress,
  UserDetails,
  AclDetails,
  GatewayConnection,
} from './shapes.ts'
import { QuotaChange, QuotaEntity, QuotaRow } from './quota-shapes.ts'
import { TopicConsumer } from './topic-consumer.ts'

export interface OperationPolicy {
  /**
   * `leader`: other nodes forward it. `replica`: any node serves it from its copy of the log, and forwards it only during
   * recovery. `node`: it concerns the node that receives it. `session`: likewise, and that node informs the leader.
   */
  readonly placement: 'leader' | 'replica' | 'node' | 'session'
  /** Executing it twice has a second effect, so it is never retried once it may have reached a leader. */
  readonly isUnsafeToRetry?: true
  /** It decides the fate of a message, so a failure after an attempt that may have taken effect is an unknown outcome. */
  readonly settlesMessage?: true
  /** A gateway calls it for itself, so it has no user. Only nodes can reach it, and no client request may map to it. */
  readonly isInternal?: true
  /**
   * The nodes that may serve it from stale state. `readOnlyLeader`: a leader that cannot become ready because disks are
   * full. `isolatedSlave`: such a leader, and also a slave whose master is unreachable.
   */
  readonly staleReads?: 'readOnlyLeader' | 'isolatedSlave'
}

export interface OperationSpec<Request, Result> extends OperationPolicy {
  /** Every string, list, record and byte field needs a bound (`fields.ts`), which `boundsError` enforces. */
  readonly request: Guard<Request>
  readonly result: Guard<Result>
  /**
   * All of them are required. An empty list requires `All` on the cluster, unless `anyUser` or `checkedByHandler` is set.
   * Operations on a stored message also check its topic (`Authorizer.checkMessage`).
   */
  readonly permissions: (request: NoInfer<Request>, clusterName: string) => readonly Permission[]
  /** Why any authenticated user may make a request that lists no permission. Such a request must create no state. */
  readonly anyUser?: string
  /** What the handler requires of a request that lists no permission. */
  readonly checkedByHandler?: string
  /** The audit log entry after a success; undefined if the request changed nothing. Must not include secrets. */
  readonly audit?: (request: NoInfer<Request>) => readonly [message: string, details?: object] | undefined
}

const operation = <Request, Result>(spec: OperationSpec<Request, Result>): OperationSpec<Request, Result> => spec

type Named = { readonly topic?: string | undefined; readonly group?: string | undefined }

const unlisted = (): Permission[] => []
const forAnyUser = (reason: string) => ({ permissions: unlisted, anyUser: reason })
const byHandler = (check: string) => ({ permissions: unlisted, checkedByHandler: check })
const byLease = byHandler('a secret id, which only an authorized request obtains')
const budgetAmounts = { bytes: isCount, rows: isCount, maxBytes: isCount }
const cluster =
  (action: Action) =>
  (_request: unknown, name: string): Permission[] => [{ type: 'Cluster', name, actions: [action] }]
/** Requires the permission on the topic and the group named in the request. */
const named =
  (...anyOf: readonly Action[]) =>
  ({ topic, group }: Named): Permission[] => [
    ...(topic === undefined ? [] : onTopic(topic, ...anyOf)),
    ...(group === undefined ? [] : onGroup(group, ...anyOf)),
  ]
/** For a request that locates a stored message and need not name its topic. The handler checks the real one. */
const onMessage = (topic: string | undefined, action: Action): Permission[] =>
  topic === undefined || topic === '' ? onSomeTopic(action) : onTopic(topic, action)
/** Permissions to read a whole metadata table or one row. A user who may write a row may also read it. */
const tableOrRow =
  (onRow: typeof onTopic) =>
  ({ name = '' }: { readonly name?: string | undefined }, clusterName: string): Permission[] =>
    name === '' ? cluster('Get')(undefined, clusterName) : onRow(name, 'Get', 'Create')

const empty = shape({})
const ofTopic = shape({ topic: field.name })
const ofGroup = shape({ group: field.name })
const ofLease = shape({ lease: secretId })
const ofTemporary = shape({ lease: secretId, topic: field.name })
const queue = { topic: field.name, queueId: int32 }
const groupQueue = { group: field.name, topic: field.name, queueId: int32 }
const page = shape({ name: maybe(field.name), from: maybe(int32), count: maybe(int32) })
const statistic = shape({ sum: isNumber, tps: isNumber, avgpt: isNumber })
const lockRequest = shape({
  group: field.name,
  clientId: field.clientId,
  queues: arrayOf(QueueRef, field.ROWS_MAX),
})
const toLock = ({ group, queues }: Guarded<typeof lockRequest>): Permission[] => [
  ...onGroup(group, 'Sub'),
  ...queues.flatMap(({ topic }) => onTopic(topic, 'Sub')),
]
const requestMode = shape({ topic: field.name, group: field.name, mode: field.keyword, popShareQueueNum: isInteger })

const table = {
  // Producing

  /** Stores a message or a batch. The topic is created first if it is missing and auto-creation allows it. */
  send: operation({
    request: SendRequest,
    result: SendResult,
    placement: 'leader',
    isUnsafeToRetry: true,
    permissions: ({ topic }) => toSend(topic),
  }),
  /** Stores batches for many queues (`message/send-parts.ts`), each with its own outcome. */
  sendMany: operation({
    request: shape({
      parts: field.payload,
      defaultTopic: maybe(field.name),
      defaultTopicQueueNums: maybe(int32),
      sendId: maybe(field.shortText),
    }),
    result: shape({
      parts: arrayOf(PartResult),
      /** An offset message id is this prefix and the offset in 16 hex digits. */
      messageIdPrefix: isString,
      /** The broker may still read the request's `parts`, so their memory must not be reused. */
      retainsRequest: isBoolean,
      isIdempotent: maybe(isBoolean),
    }),
    placement: 'leader',
    isUnsafeToRetry: true,
    // Clients probe for support with an empty request.
    permissions: ({ parts }) =>
      parts.length === 0
        ? onSomeTopic('Pub')
        : [...new Set(decodeSendParts(parts).map(({ topic }) => topic))].flatMap(toSend),
  }),
  /** Delivers a reply to the producer that sent the request message, and stores it if `storeReplyMessageEnable`. */
  sendReply: operation({
    request: SendRequest,
    result: shape({ messageId: isString, queueId: isInteger, queueOffset: isInteger, deliveryError: maybe(isString) }),
    placement: 'leader',
    isUnsafeToRetry: true,
    // Any consumer may reply through the cluster's reply topic, in any namespace. Storing the reply needs `Pub` on it.
    permissions: ({ topic }, clusterName) =>
      `%${topic}`.endsWith(`%${replyTopic(clusterName)}`) ? onSomeTopic('Pub', 'Sub') : toSend(topic),
  }),
  /** Cancels a timer message that is not due yet. */
  recall: operation({
    request: shape({ topic: field.name, recallHandle: field.shortText }),
    result: shape({ uniqueKey: isString }),
    placement: 'leader',
    settlesMessage: true,
    permissions: named('Pub'),
  }),
  /** Commits or rolls back the half message at `offset`. The outcome `unknown` leaves it pending. */
  endTransaction: operation({
    request: shape({
      producerGroup: field.name,
      topic: maybe(field.name),
      offset: isInteger,
      queueOffset: isInteger,
      outcome: literal('commit', 'rollback', 'unknown'),
      isFromCheck: maybe(isBoolean),
    }),
    result: shape({ wasAlreadyEnded: isBoolean }),
    placement: 'leader',
    settlesMessage: true,
    // The reply to a transaction check names the half topic instead of the real one.
    permissions: ({ topic }) => onMessage(topic === SystemTopic.transactionHalf ? undefined : topic, 'Pub'),
  }),
  /** Resumes the checks of a half message that exceeded `transactionCheckMax`. */
  resumeTransactionCheck: operation({
    request: shape({ topic: maybe(field.name), messageId: field.shortText }),
    result: none,
    placement: 'leader',
    isUnsafeToRetry: true,
    permissions: ({ topic }) => onMessage(topic, 'Update'),
    audit: ({ topic, messageId }) => ['transaction check resumed', { topic, messageId }],
  }),

  // Pulling

  /** Reads committed messages from a queue. Never completes if the session closes while it waits. */
  pull: operation({ request: PullRequest, result: PullResult, placement: 'replica', permissions: named('Sub') }),
  /** Schedules the message at `offset` for redelivery. `delayLevel` 0 backs off; a negative one dead-letters it. */
  sendBack: operation({
    request: shape({
      group: field.name,
      offset: isInteger,
      delayLevel: int32,
      maxReconsumeTimes: maybe(int32),
      unitMode: maybe(isBoolean),
    }),
    result: none,
    placement: 'leader',
    isUnsafeToRetry: true,
    permissions: ({ group }) => onGroup(group, 'Sub'),
  }),
  /** Without a committed offset, suggests where to start unless `committedOnly`; otherwise fails with `BROKER_NOT_FOUND`. */
  getConsumerOffset: operation({
    request: shape({ ...groupQueue, committedOnly: maybe(isBoolean) }),
    result: isInteger,
    placement: 'leader',
    staleReads: 'isolatedSlave',
    permissions: named('Sub', 'Get'),
  }),
  /**
   * A page of the groups that have offsets in a topic, for a broker group that adds queues to it. Pass `next` as `after` to
   * continue; it is absent on the last page.
   */
  listTopicConsumers: operation({
    request: shape({ topic: field.name, after: maybe(field.name) }),
    result: shape({ consumers: arrayOf(TopicConsumer), next: maybe(isString) }),
    placement: 'leader',
    isInternal: true,
    staleReads: 'readOnlyLeader',
    permissions: unlisted,
  }),
  /** With `isBestEffort` it completes before the offset is replicated. `wasReset`: ignored because of an offset reset. */
  commitOffset: operation({
    request: shape({ ...groupQueue, queueOffset: isInteger, isBestEffort: maybe(isBoolean) }),
    result: shape({ wasReset: isBoolean }),
    placement: 'leader',
    permissions: named('Sub', 'Update'),
  }),
  /** The queue offset of the first (`lower`) or last (`upper`) message stored at `timestampMs`. */
  searchOffset: operation({
    request: shape({ ...queue, timestampMs: isInteger, boundary: literal('lower', 'upper') }),
    result: isInteger,
    placement: 'leader',
    staleReads: 'isolatedSlave',
    permissions: named('Get'),
  }),
  /** `max` is the queue offset that the next message gets. */
  getQueueBounds: operation({
    request: shape(queue),
    result: shape({ min: isInteger, max: isInteger }),
    placement: 'leader',
    staleReads: 'isolatedSlave',
    permissions: named('Get'),
  }),
  /** The store time of the oldest message in milliseconds, or -1. */
  getEarliestStoreTime: operation({
    request: shape(queue),
    result: isInteger,
    placement: 'leader',
    staleReads: 'isolatedSlave',
    permissions: named('Get'),
  }),
  /** Acquires or renews queue locks and returns those the client holds. No stale reads: they could grant a lock twice. */
  lockQueues: operation({ request: lockRequest, result: arrayOf(QueueRef), placement: 'leader', permissions: toLock }),
  unlockQueues: operation({ request: lockRequest, result: none, placement: 'leader', permissions: toLock }),

  // POP

  /** Takes messages and hides them for `invisibleMs`. Never completes if the session closes while it waits. */
  pop: operation({
    request: PopRequest,
    result: PopResult,
    placement: 'leader',
    isUnsafeToRetry: true,
    permissions: named('Sub'),
  }),
  /** Reads the messages that the group would get next, without taking them. */
  peek: operation({
    request: shape({ ...groupQueue, maxCount: int32 }),
    result: shape({ slices: arrayOf(bytes), remaining: isInteger, timestampMs: isInteger }),
    placement: 'leader',
    staleReads: 'readOnlyLeader',
    permissions: named('Sub'),
  }),
  /** Waits up to `waitMs` until a pop would return messages. */
  waitForMessages: operation({
    request: shape({
      ...groupQueue,
      waitMs: isInteger,
      ordered: maybe(isBoolean),
      attemptId: maybe(field.shortText),
      filter: maybe(MessageFilter),
    }),
    result: shape({ hasMessages: isBoolean, tooManyWaiters: isBoolean }),
    placement: 'leader',
    permissions: named('Sub'),
  }),
  countPopWaiters: operation({
    request: shape(groupQueue),
    result: isInteger,
    placement: 'leader',
    permissions: named('Get'),
  }),
  /** Acknowledges a popped message. A message that is no longer in flight is ignored. */
  ack: operation({
    request: shape({ ...groupQueue, queueOffset: isInteger, receipt: Receipt }),
    result: none,
    placement: 'leader',
    permissions: toConsume,
  }),
  ackBatch: operation({
    request: shape({
      acks: arrayOf(
        shape({ ...groupQueue, queueOffsets: arrayOf(isInteger, field.LIST_LENGTH_MAX), receipt: Receipt }),
        field.ROWS_MAX,
      ),
    }),
    result: none,
    placement: 'leader',
    permissions: ({ acks }) => acks.flatMap(toConsume),
  }),
  /** Hides a popped message for `invisibleMs` from now, and returns the receipt that replaces the given one. */
  changeInvisibility: operation({
    request: shape({
      ...groupQueue,
      queueOffset: isInteger,
      receipt: Receipt,
      invisibleMs: isInteger,
      /** The application has not processed the message, so its redelivery is not a retry (RocketMQ's `suspend`). */
      isUncounted: maybe(isBoolean),
    }),
    result: shape({ receipt: Receipt, /** Counted from the receipt's `popTimeMs`. */ invisibleMs: isInteger }),
    placement: 'leader',
    permissions: toConsume,
  }),
  /** The queues that a consumer should read. Absent `queues`: it should keep its current ones. */
  getAssignment: operation({
    request: shape({
      topic: field.name,
      group: field.name,
      clientId: field.clientId,
      messageModel: field.keyword,
      strategy: maybe(field.shortText),
    }),
    result: shape({ mode: literal('PULL', 'POP'), queues: maybe(arrayOf(QueueRef)) }),
    placement: 'leader',
    staleReads: 'readOnlyLeader',
    permissions: toConsume,
  }),
  /** Sets whether a group consumes a topic by `PULL` or `POP`. */
  setRequestMode: operation({
    request: requestMode,
    result: none,
    placement: 'leader',
    permissions: ({ group }) => onGroup(group, 'Update'),
    audit: (request) => ['request mode changed', request],
  }),
  listRequestModes: operation({
    request: empty,
    result: arrayOf(requestMode),
    placement: 'leader',
    permissions: cluster('Get'),
  }),

  // MQTT (`broker/mqtt`)

  /** Creates, resumes or takes over the user's session of `clientId`. `BROKER_REJECTED`: a quota is exceeded. */
  mqttConnect: operation({
    request: shape({
      ...mqttConnection,
      clientId: field.clientId,
      isClean: isBoolean,
      /** The client's Maximum Packet Size. */
      packetBytesMax: maybe(isCount),
      expirySeconds: seconds,
      will: maybe(shape({ message: MqttMessage, delaySeconds: seconds })),
    }),
    result: MqttSessionState,
    placement: 'leader',
    permissions: ({ will }) => (will === undefined ? [toConnectMqtt] : onMqttTopic(will.message.topic, 'Pub')),
  }),
  /**
   * Applies a connection's actions atomically, once for each `sequence`. Each is authorized on its own: `rejections` are by
   * position in `actions`. `starts` has the `from` of each subscription. `BROKER_NOT_FOUND`: the session was taken over.
   */
  mqttUpdate: operation({
    request: shape({ ...mqttConnection, sequence: isCount, actions: arrayOf(MqttAction, 4_096) }),
    result: shape({
      rejections: pairs(isCount, MqttRejection),
      starts: arrayOf(isCount),
      end: isCount,
      /** Under a quota: how much the next request should publish at most. */
      batchLimit: maybe(shape({ messages: isCount, bytes: isCount })),
    }),
    placement: 'leader',
    ...byHandler('a session of the connection, and the permission for each action'),
  }),
  /** Whether the user may still subscribe to all `filters`. */
  mqttAuthorize: operation({
    request: shape({ filters: arrayOf(field.mqttString, field.LIST_LENGTH_MAX) }),
    result: isBoolean,
    placement: 'node',
    ...forAnyUser("it only reports the user's own permissions"),
  }),
  mqttDisconnect: operation({
    request: shape({
      ...mqttConnection,
      discardsWill: maybe(isBoolean),
      expirySeconds: maybe(seconds),
      cursor: maybe(isCount),
    }),
    result: none,
    placement: 'leader',
    isInternal: true,
    permissions: unlisted,
  }),
  /** Renews a gateway's lease and waits for its events. The sessions in `idle` have nothing to receive before `cursor`. */
  mqttPoll: operation({
    request: shape({
      gateway: field.name,
      receipt: maybe(field.shortText),
      waitMs: isInteger,
      idle: maybe(shape({ tokens: arrayOf(isCount, 1_048_576), cursor: isCount })),
    }),
    result: MqttEvents,
    placement: 'leader',
    isInternal: true,
    permissions: unlisted,
  }),
  /** Reads the MQTT queue. At its end, waits up to `waitMs`. */
  mqttRead: operation({
    request: shape({ queueOffset: isCount, waitMs: maybe(isInteger) }),
    result: shape({ slices: arrayOf(bytes), nextQueueOffset: isCount, end: isCount }),
    placement: 'replica',
    isInternal: true,
    permissions: unlisted,
  }),
  /** The records at the first few `queueOffsets`; undefined for one that no longer exists. */
  mqttFetch: operation({
    request: shape({ queueOffsets: arrayOf(isCount, 1_024) }),
    result: shape({ records: arrayOf(maybe(bytes)) }),
    placement: 'leader',
    isInternal: true,
    permissions: unlisted,
  }),
  /** A page of the queue offsets in `[from, to)` of the retained messages that match `filter`. `next` continues it. */
  mqttListRetained: operation({
    request: shape({ filter: field.mqttString, from: isCount, to: isCount }),
    result: shape({ queueOffsets: arrayOf(isCount), next: maybe(isCount) }),
    placement: 'leader',
    isInternal: true,
    permissions: unlisted,
  }),

  // JMS destinations. The broker names their consumer groups, so only the topic needs a permission.

  /** Creates the topic of a destination if it is missing and auto-creation allows it. */
  openDestination: operation({
    request: shape({ topic: field.name, toSend: isBoolean }),
    result: shape({ writeQueueNums: isInteger, hasPriorities: isBoolean }),
    placement: 'leader',
    permissions: ({ topic, ...request }) => onTopic(topic, request.toSend ? 'Pub' : 'Sub'),
  }),
  /**
   * Opens the lease that owns a connection's consumers and temporary topics. A client id that is in use fails with
   * `BROKER_BUSY` until its holder proves to be alive, then with `BROKER_ILLEGAL_OPERATION`.
   */
  openLease: operation({
    request: LeaseRequest,
    result: none,
    placement: 'leader',
    permissions: () => onSomeTopic('Pub', 'Sub'),
  }),
  /** Every operation on a lease that has ended fails with `BROKER_CONSUMER_OFFLINE`. */
  renewLease: operation({ request: ofLease, result: none, placement: 'leader', ...byLease }),
  closeLease: operation({ request: ofLease, result: none, placement: 'leader', ...byLease }),
  createTemporary: operation({ request: ofTemporary, result: none, placement: 'leader', permissions: named('Sub') }),
  deleteTemporary: operation({ request: ofTemporary, result: none, placement: 'leader', ...byLease }),
  /** Adds a consumer to a subscription, which is created or replaced if necessary. Conflicts fail as in `openLease`. */
  openConsumer: operation({
    request: shape({
      lease: secretId,
      consumer: secretId,
      definition: SubscriptionDefinition,
      waitedMs: isInteger,
      /** A new subscription starts with the messages stored since then. By default it starts at the end. */
      sinceMs: maybe(isCount),
    }),
    result: none,
    placement: 'leader',
    permissions: ({ definition }) => onTopic(definition.topic, 'Sub'),
  }),
  /** Releases the messages that the consumer still holds. */
  closeConsumer: operation({
    request: shape({ consumer: secretId }),
    result: none,
    placement: 'leader',
    ...byLease,
  }),
  /** The durable subscription of this name. It requires the permissions of `deleteSubscription`. */
  findSubscription: operation({
    request: shape({ name: SubscriptionDefinition.fields.name }),
    result: maybe(SubscriptionDefinition),
    placement: 'leader',
    permissions: () => onSomeTopic('Sub'),
  }),
  deleteSubscription: operation({
    request: shape({ name: SubscriptionDefinition.fields.name, topic: field.name }),
    result: none,
    placement: 'leader',
    permissions: named('Sub'),
    audit: (request) => ['durable subscription deleted', request],
  }),
  /** Waits up to `waitMs` until a take is worthwhile, and returns whether it is. */
  awaitDeliveries: operation({
    request: shape({ consumer: secretId, topic: field.name, received: isInteger, waitMs: isInteger }),
    result: isBoolean,
    placement: 'leader',
    permissions: named('Sub'),
  }),
  /** Gives messages to a consumer until it settles them or closes. */
  takeDeliveries: operation({
    request: TakeRequest,
    result: Deliveries,
    placement: 'leader',
    isUnsafeToRetry: true,
    permissions: named('Sub'),
  }),
  /** Messages that their consumer no longer holds are ignored. */
  settleDeliveries: operation({
    request: shape({ settlements: arrayOf(Settlement, TRANSACTION_MESSAGES_MAX) }),
    result: none,
    placement: 'leader',
    permissions: () => onSomeTopic('Sub'),
  }),
  /** Reads a queue without consuming. Pass the returned `positions` to continue. */
  browseQueue: operation({
    request: shape({
      topic: field.name,
      selector: field.longText,
      positions: arrayOf(QueuePosition, field.ROWS_MAX),
      maxCount: TakeRequest.fields.maxCount,
    }),
    result: shape({ ...Deliveries.fields, positions: arrayOf(QueuePosition) }),
    placement: 'leader',
    permissions: named('Sub'),
  }),
  /**
   * Stores sends and settles deliveries in one log entry. Repeating it is harmless, but is left to the caller, who must
   * know that an attempt had an unknown outcome before it reports a later failure as a rollback.
   */
  commitTransaction: operation({
    request: TransactionRequest,
    result: shape({ status: SendStatus }),
    placement: 'leader',
    isUnsafeToRetry: true,
    permissions: ({ sends }) =>
      sends.length === 0 ? onSomeTopic('Pub', 'Sub') : [...new Set(sends.map(({ topic }) => topic))].flatMap(toSend),
  }),

  // Sessions

  /** Registers the session's client in its groups. Only the leader returns a result. */
  heartbeat: operation({
    request: Heartbeat,
    result: maybe(
      shape({
        /** A digest of the members of each consumer's group. */
        memberDigests: strings,
        /** Topics to which other members of a group subscribe differently. */
        mismatchedTopics: strings,
      }),
    ),
    placement: 'session',
    // Producer groups are not resources, and the Java client lists one for every consumer too.
    permissions: ({ consumers, producerGroups }) =>
      consumers.length === 0 && producerGroups.length > 0
        ? onSomeTopic('Pub', 'Sub')
        : consumers.flatMap(({ groupName, subscriptionDataSet }) => [
            ...onGroup(groupName, 'Sub'),
            ...subscriptionDataSet.flatMap(({ topic }) => onTopic(topic, 'Sub')),
          ]),
    anyUser: 'a heartbeat without groups registers nothing',
  }),
  unregisterClient: operation({
    request: shape({ clientId: field.clientId, producerGroup: maybe(field.name), consumerGroup: maybe(field.name) }),
    result: none,
    placement: 'session',
    // C++ producers send an empty consumer group.
    permissions: ({ consumerGroup = '' }) => (consumerGroup === '' ? [] : onGroup(consumerGroup, 'Sub')),
    anyUser: 'it removes only what the same user has registered',
  }),
  /** Does nothing. A proxy calls it to have a client's credentials verified. */
  ping: operation({ request: empty, result: none, placement: 'node', ...forAnyUser('it does nothing') }),
  /** Fails if the broker cannot evaluate the filter. */
  checkFilter: operation({
    request: MessageFilter,
    result: none,
    placement: 'node',
    permissions: () => onSomeTopic('Sub'),
  }),
  /** The sorted client ids of a group. The same array is returned until the members change. */
  listConsumerIds: operation({
    request: ofGroup,
    result: strings,
    placement: 'leader',
    staleReads: 'isolatedSlave',
    permissions: named('Sub', 'Get'),
  }),

  // Administration: clients

  describeConsumers: operation({
    request: ofGroup,
    result: shape({
      members: arrayOf(ClientInfo),
      consumeType: isString,
      messageModel: isString,
      consumeFromWhere: maybe(isString),
      subscriptions: arrayOf(SubscriptionInfo),
    }),
    placement: 'leader',
    staleReads: 'readOnlyLeader',
    permissions: named('Get'),
  }),
  describeProducers: operation({
    request: shape({ producerGroup: field.name }),
    result: arrayOf(ClientInfo),
    placement: 'leader',
    permissions: cluster('Get'),
  }),
  listProducers: operation({
    request: empty,
    result: pairs(isString, arrayOf(ClientInfo)),
    placement: 'leader',
    permissions: cluster('Get'),
  }),
  /** The connections to this node's optional protocol listeners whose client id contains `search`; at most 1,000. */
  listConnections: operation({
    request: shape({ search: maybe(field.shortText) }),
    result: shape({ connections: arrayOf(GatewayConnection), total: isInteger }),
    placement: 'node',
    permissions: cluster('Get'),
  }),
  /** Asks a consumer for diagnostics. `fields` and `body` are relayed to it. */
  getConsumerRunningInfo: operation({
    request: shape({ group: field.name, clientId: field.clientId, fields: field.headerFields, body: field.payload }),
    result: ClientReply,
    placement: 'leader',
    permissions: ({ group }) => onGroup(group, 'Get'),
  }),
  /** Makes a consumer process one stored message. `fields` are relayed to it. */
  consumeMessageDirectly: operation({
    request: shape({
      group: field.name,
      clientId: maybe(field.clientId),
      topic: maybe(field.name),
      messageId: field.shortText,
      fields: field.headerFields,
    }),
    result: ClientReply,
    placement: 'leader',
    permissions: named('Sub'),
  }),
  /** Asks consumers for their in-memory offsets; the result is by client id. */
  getClientOffsets: operation({
    request: shape({ topic: field.name, group: field.name, clientId: maybe(field.clientId) }),
    result: pairs(isString, OffsetTable),
    placement: 'leader',
    permissions: named('Get'),
  }),

  // Administration: topics

  /** Creates or updates topics. Their `attributes` are changes: `+name` sets an attribute and `-name` removes it. */
  updateTopics: operation({
    request: shape({ topics: arrayOf(isTopicConfig, field.ROWS_MAX) }),
    result: none,
    placement: 'leader',
    permissions: ({ topics }) => topics.flatMap(({ topicName }) => onTopic(topicName, 'Create')),
    audit({ topics }) {
      const [first] = topics
      if (first === undefined || topics.length > 1) return ['topics created or updated', { topics: topics.length }]
      const { topicName: topic, readQueueNums, writeQueueNums, perm, attributes } = first
      return ['topic created or updated', { topic, readQueueNums, writeQueueNums, perm, attributes }]
    },
  }),
  deleteTopic: operation({
    request: ofTopic,
    result: none,
    placement: 'leader',
    permissions: named('Delete'),
    audit: ({ topic }) => ['topic deleted', { topic }],
  }),
  getTopic: operation({
    request: ofTopic,
    result: isTopicConfig,
    placement: 'leader',
    staleReads: 'readOnlyLeader',
    permissions: named('Get'),
  }),
  /** The `message.type` of a topic, for any client that may use the topic or, with `toSend`, send to it. */
  getTopicType: operation({
    request: shape({ topic: field.name, toSend: isBoolean }),
    result: isString,
    placement: 'leader',
    staleReads: 'isolatedSlave',
    permissions: ({ topic, ...request }) => (request.toSend ? toSend(topic) : onTopic(topic, 'Pub', 'Sub', 'Get')),
  }),
  /** A page of the topics, sorted by name, or only the topic `name`. */
  listTopics: operation({
    request: page,
    result: shape({ topics: arrayOf(isTopicConfig), total: isInteger, version: MetadataVersion }),
    placement: 'leader',
    staleReads: 'readOnlyLeader',
    permissions: tableOrRow(onTopic),
  }),
  listSystemTopics: operation({
    request: empty,
    result: strings,
    placement: 'leader',
    ...forAnyUser('name servers give these names to anyone'),
  }),
  getTopicStats: operation({
    request: ofTopic,
    result: shape({
      topicPutTps: isNumber,
      offsetTable: pairs(
        QueueRef,
        shape({ minOffset: isInteger, maxOffset: isInteger, lastUpdateTimestamp: isInteger }),
      ),
    }),
    placement: 'leader',
    staleReads: 'readOnlyLeader',
    permissions: named('Get'),
  }),
  listGroupsOfTopic: operation({
    request: ofTopic,
    result: strings,
    placement: 'leader',
    staleReads: 'readOnlyLeader',
    permissions: named('Get'),
  }),

  // Administration: subscription groups

  /** Creates or updates groups. Their `attributes` are changes, as for topics. */
  updateGroups: operation({
    request: shape({ groups: arrayOf(isSubscriptionGroup, field.ROWS_MAX) }),
    result: none,
    placement: 'leader',
    permissions: ({ groups }) => groups.flatMap(({ groupName }) => onGroup(groupName, 'Create')),
    audit: ({ groups }) =>
      groups.length === 1
        ? ['group created or updated', { group: groups[0]?.groupName }]
        : ['groups created or updated', { groups: groups.length }],
  }),
  deleteGroup: operation({
    request: shape({ group: field.name, withOffsets: maybe(isBoolean) }),
    result: none,
    placement: 'leader',
    permissions: named('Delete'),
    audit: ({ group, withOffsets }) => ['group deleted', { group, withOffsets }],
  }),
  /**
   * Auto-creates the group, as RocketMQ does: its proxy asks for a group before the first consumer connects. A user who
   * may only read gets the default settings instead.
   */
  getGroup: operation({
    request: ofGroup,
    result: isSubscriptionGroup,
    placement: 'leader',
    staleReads: 'readOnlyLeader',
    permissions: named('Get'),
  }),
  /** Like `getGroup`, for a consumer of the group and, if given, of `topic`. */
  getConsumerSettings: operation({
    request: shape({ group: field.name, topic: maybe(field.name) }),
    result: isSubscriptionGroup,
    placement: 'leader',
    staleReads: 'isolatedSlave',
    permissions: named('Sub'),
  }),
  /** A page of the groups, sorted by name, or only the group `name`. `forbidden` is by group, then topic. */
  listGroups: operation({
    request: page,
    result: shape({
      groups: arrayOf(isSubscriptionGroup),
      total: isInteger,
      version: MetadataVersion,
      forbidden: pairs(isString, pairs(isString, isInteger)),
    }),
    placement: 'leader',
    staleReads: 'readOnlyLeader',
    permissions: tableOrRow(onGroup),
  }),
  /** Sets whether a group may read a topic, if `readable` is given, and returns the current value. */
  setGroupReadable: operation({
    request: shape({ group: field.name, topic: field.name, readable: maybe(isBoolean) }),
    result: isBoolean,
    placement: 'leader',
    permissions: ({ group }) => onGroup(group, 'Update'),
    audit: ({ group, topic, readable }) =>
      readable === undefined ? undefined : ['group read permission changed', { group, topic, readable }],
  }),
  /** Sets the JavaScript predicate that applies to every consumer of the group, which is auto-created. */
  setScriptFilter: operation({
    request: shape({ group: field.name, source: field.longText }),
    result: none,
    placement: 'leader',
    permissions: named('Update'),
    audit: ({ group, source }) => [
      'script filter set',
      { group, sha256: createHash('sha256').update(source).digest('hex') },
    ],
  }),
  /** Returns whether the group had a filter. */
  deleteScriptFilter: operation({
    request: ofGroup,
    result: isBoolean,
    placement: 'leader',
    permissions: named('Update'),
    audit: ({ group }) => ['script filter deleted', { group }],
  }),
  /** The filter of `group`, or all filters, with the leader's statistics. */
  listScriptFilters: operation({
    request: shape({ group: maybe(field.name) }),
    result: shape({
      isEnabled: isBoolean,
      filters: arrayOf(
        shape({
          group: isString,
          source: isString,
          updatedAtMs: isInteger,
          accepted: isInteger,
          rejected: isInteger,
          failed: isInteger,
          lastError: maybe(isString),
        }),
      ),
    }),
    placement: 'leader',
    staleReads: 'readOnlyLeader',
    permissions: ({ group }, clusterName) =>
      group === undefined ? cluster('Get')(undefined, clusterName) : onGroup(group, 'Get', 'Update'),
  }),
  /** Progress in `topics`, else in `topic`, else in every topic for which the group has offsets. */
  getGroupProgress: operation({
    request: shape({ group: field.name, topic: maybe(field.name), topics: names }),
    result: GroupProgress,
    placement: 'leader',
    staleReads: 'readOnlyLeader',
    permissions: (request) => [...named('Get')(request), ...request.topics.flatMap((topic) => onTopic(topic, 'Get'))],
  }),
  /** Progress by group, one entry per topic. `lag` and `inFlight` are totals, in messages. */
  listGroupProgress: operation({
    request: shape({ orderedOnly: maybe(isBoolean) }),
    result: shape({ groups: pairs(isString, arrayOf(GroupProgress)), lag: isInteger, inFlight: isInteger }),
    placement: 'leader',
    permissions: cluster('Get'),
  }),
  listTopicsOfGroup: operation({ request: ofGroup, result: strings, placement: 'leader', permissions: named('Get') }),
  getSubscription: operation({
    request: shape({ group: field.name, topic: maybe(field.name) }),
    result: maybe(SubscriptionInfo),
    placement: 'leader',
    permissions: named('Get'),
  }),

  // Administration: offsets and messages

  /** Moves a group to `timestampMs` (negative: the end), or one queue to `queueOffset`. Returns the new offsets. */
  resetOffsets: operation({
    request: shape({
      group: field.name,
      topic: field.name,
      timestampMs: isInteger,
      queueId: maybe(int32),
      queueOffset: maybe(isInteger),
      force: maybe(isBoolean),
    }),
    result: OffsetTable,
    placement: 'leader',
    permissions: named('Update'),
    audit: (request) => ['consumer offsets reset', request],
  }),
  /** Copies the offsets of `fromGroup` to `group`. Unless `offline`, topics it no longer subscribes to are skipped. */
  cloneOffsets: operation({
    request: shape({ fromGroup: field.name, group: field.name, topic: maybe(field.name), offline: maybe(isBoolean) }),
    result: none,
    placement: 'leader',
    permissions: (request) => [...named('Update')(request), ...onGroup(request.fromGroup, 'Get', 'Update')],
    audit: ({ fromGroup, group, topic }) => ['consumer offsets cloned', { fromGroup, group, topic }],
  }),
  /** Committed offsets by `topic@group`, then queue id. */
  listConsumerOffsets: operation({
    request: empty,
    result: pairs(isString, pairs(isInteger, isInteger)),
    placement: 'leader',
    staleReads: 'readOnlyLeader',
    permissions: cluster('Get'),
  }),
  /** The queue offset of the next message to deliver, by delay level. */
  listDelayOffsets: operation({
    request: empty,
    result: pairs(isInteger, isInteger),
    placement: 'leader',
    permissions: cluster('Get'),
  }),
  /** Store times of the first, last and last consumed message of each queue (RocketMQ QueueTimeSpan). */
  getConsumeTimeSpans: operation({
    request: shape({ topic: field.name, group: field.name }),
    result: arrayOf(
      shape({
        messageQueue: QueueRef,
        minTimeStamp: isInteger,
        maxTimeStamp: isInteger,
        consumeTimeStamp: isInteger,
        delayTime: isNumber,
      }),
    ),
    placement: 'leader',
    permissions: named('Get'),
  }),
  /** By queue id, the lowest offset among groups other than `excludedGroups`, unless `group` has not reached it. */
  getCorrectionOffsets: operation({
    request: shape({ topic: field.name, group: field.name, excludedGroups: names }),
    result: pairs(isInteger, isInteger),
    placement: 'leader',
    permissions: (request) => [
      ...request.excludedGroups.flatMap((group) => onGroup(group, 'Get')),
      ...named('Get')(request),
    ],
  }),
  /** Reads ConsumeQueue entries, and the subscription of `group` if it is online. */
  readConsumeQueue: operation({
    request: shape({ ...queue, queueOffset: isInteger, count: int32, group: maybe(field.name) }),
    result: shape({
      minQueueOffset: isInteger,
      maxQueueOffset: isInteger,
      subscription: maybe(SubscriptionInfo),
      entries: arrayOf(shape({ offset: isInteger, size: isInteger, tagsCode: isInteger })),
    }),
    placement: 'leader',
    permissions: named('Get'),
  }),
  /** Finds stored records by message key, unique key or tag. */
  queryMessages: operation({
    request: shape({
      topic: field.name,
      by: literal('key', 'uniqueKey', 'tag'),
      key: field.propertyValue,
      maxCount: int32,
      beginMs: isInteger,
      endMs: isInteger,
    }),
    result: shape({ records: arrayOf(bytes), lastIndexedMs: isInteger, lastIndexedOffset: isInteger }),
    placement: 'node',
    permissions: named('Sub', 'Get'),
  }),
  /** The stored record at a CommitLog offset. */
  viewMessage: operation({
    request: shape({ topic: maybe(field.name), offset: isInteger }),
    result: bytes,
    placement: 'node',
    permissions: ({ topic }) => onMessage(topic, 'Get'),
  }),
  /**
   * Scheduled messages by due time, or open transactions by start time: `atMs`. Messages that the requester may not view
   * are left out. `isTruncated`: more may exist.
   */
  listPendingMessages: operation({
    request: shape({ kind: literal('scheduled', 'transaction'), topic: maybe(field.name), maxCount: int32 }),
    result: shape({
      messages: arrayOf(shape({ record: bytes, atMs: isNumber, checks: isInteger })),
      isTruncated: isBoolean,
    }),
    placement: 'leader',
    permissions: ({ topic }, clusterName) =>
      topic === undefined ? cluster('Get')(undefined, clusterName) : onTopic(topic, 'Get'),
  }),

  // Administration: budgets

  /** The leader's budgets with their largest owners (`limits/ledger.ts`). */
  getUsage: operation({
    request: shape({ maxOwners: between(0, 100) }),
    result: arrayOf(
      shape({
        name: isString,
        ...budgetAmounts,
        isCache: isBoolean,
        ownerCount: isCount,
        refusals: isCount,
        owners: arrayOf(shape({ owner: isString, ...budgetAmounts })),
      }),
    ),
    placement: 'leader',
    staleReads: 'readOnlyLeader',
    permissions: cluster('Get'),
  }),
  /** A page of the rows that are charged to a budget, in key order. Needs `Update`, because the id of a lease is a secret. */
  listRows: operation({
    request: shape({ budget: field.keyword, owner: maybe(field.name), after: maybe(field.rowKey) }),
    result: shape({ rows: arrayOf(shape({ key: isString, owner: isString, bytes: isCount })), hasMore: isBoolean }),
    placement: 'leader',
    staleReads: 'readOnlyLeader',
    permissions: cluster('Update'),
    audit: ({ budget, owner }) => ['rows listed', { budget, owner }],
  }),
  /** Keys that do not exist are ignored. */
  deleteRows: operation({
    request: shape({ budget: field.keyword, keys: arrayOf(field.rowKey, 1_000) }),
    result: shape({ deleted: isCount, failures: arrayOf(shape({ key: isString, reason: isString })) }),
    placement: 'leader',
    permissions: cluster('Update'),
    audit: ({ budget, keys }) => ['rows deleted', { budget, count: keys.length, first: keys[0]?.slice(0, 255) }],
  }),

  // Administration: users and ACLs

  /** Changes the limits that the request names, and keeps the others. */
  setQuota: operation({
    request: QuotaChange,
    result: none,
    placement: 'leader',
    permissions: cluster('Update'),
    audit: ({ type, name, messagesPerSecond, bytesPerSecond, connections }) => [
      'quota set',
      { type, entity: name, messagesPerSecond, bytesPerSecond, connections },
    ],
  }),
  /** Returns whether there was a quota. */
  deleteQuota: operation({
    request: QuotaEntity,
    result: isBoolean,
    placement: 'leader',
    permissions: cluster('Update'),
    audit: ({ type, name }) => ['quota deleted', { type, entity: name }],
  }),
  /** A page of quotas. Pass `next` as `after` to continue; it is absent on the last page. */
  listQuotas: operation({
    request: shape({ after: maybe(field.shortText) }),
    result: shape({ quotas: arrayOf(QuotaRow), next: maybe(isString) }),
    placement: 'leader',
    staleReads: 'readOnlyLeader',
    permissions: cluster('Get'),
  }),
  createUser: operation({
    request: UserDetails,
    result: none,
    placement: 'leader',
    permissions: cluster('Update'),
    audit: ({ username }) => ['user created', { username }],
  }),
  updateUser: operation({
    request: UserDetails,
    result: none,
    placement: 'leader',
    permissions: cluster('Update'),
    audit: ({ username }) => ['user updated', { username }],
  }),
  deleteUser: operation({
    request: shape({ username: field.name }),
    result: none,
    placement: 'leader',
    permissions: cluster('Update'),
    audit: ({ username }) => ['user deleted', { username }],
  }),
  getUser: operation({
    request: shape({ username: field.name }),
    result: maybe(UserDetails),
    placement: 'leader',
    permissions: cluster('Get'),
  }),
  listUsers: operation({
    request: shape({ filter: maybe(field.shortText) }),
    result: arrayOf(UserDetails),
    placement: 'leader',
    permissions: cluster('Get'),
  }),
  /** Adds policy entries, replacing those for the same resources. */
  updateAcl: operation({
    request: AclDetails,
    result: none,
    placement: 'leader',
    permissions: cluster('Update'),
    audit: ({ subject }) => ['ACL created or updated', { subject }],
  }),
  /** Deletes the entry for `resource`, or all policies of the subject if there is none. */
  deleteAcl: operation({
    request: shape({
      subject: maybe(field.shortText),
      policyType: maybe(field.keyword),
      resource: maybe(field.mqttString),
    }),
    result: none,
    placement: 'leader',
    permissions: cluster('Update'),
    audit: ({ subject, resource }) => ['ACL deleted', { subject, resource }],
  }),
  getAcl: operation({
    request: shape({ subject: maybe(field.shortText) }),
    result: maybe(AclDetails),
    placement: 'leader',
    permissions: cluster('Get'),
  }),
  listAcls: operation({
    request: shape({ subjectFilter: maybe(field.shortText), resourceFilter: maybe(field.shortText) }),
    result: arrayOf(AclDetails),
    placement: 'leader',
    permissions: cluster('Get'),
  }),

  // Administration: nodes and the Raft group

  /** The effective configuration of this node, in properties format. */
  getConfig: operation({
    request: empty,
    result: shape({ text: isString, version: MetadataVersion }),
    placement: 'node',
    permissions: cluster('Get'),
  }),
  /** Applies settings in properties format. `saveError`: they are in effect but could not be written to the file. */
  updateConfig: operation({
    request: shape({ text: field.longText }),
    result: shape({ saveError: maybe(isString) }),
    placement: 'node',
    permissions: cluster('Update'),
    audit: ({ text }) => ['configuration changed', { to: text.trim() }],
  }),
  getRuntimeInfo: operation({
    request: empty,
    result: pairs(isString, isString),
    placement: 'node',
    permissions: cluster('Get'),
  }),
  getStatistic: operation({
    request: shape({ name: field.name, key: field.shortText }),
    result: shape({ minute: statistic, hour: statistic, day: statistic }),
    placement: 'node',
    permissions: cluster('Get'),
  }),
  /** Deletes expired segments now, regardless of `deleteWhen`. */
  deleteExpiredSegments: operation({
    request: empty,
    result: none,
    placement: 'leader',
    permissions: cluster('Update'),
    audit: () => ['deletion of expired segments requested'],
  }),
  /** Handles RocketMQ's clean-up requests as a no-op: queues are removed with their topic or segments. */
  cleanUp: operation({ request: empty, result: none, placement: 'leader', permissions: cluster('Update') }),
  /** Replicas with the same `appliedIndex` have the same `digest`. */
  getMetadataDigest: operation({
    request: empty,
    result: shape({ appliedIndex: isInteger, digest: isString }),
    placement: 'node',
    permissions: cluster('Get'),
  }),
  /** Starts a backup (`admin/backups.ts`) on this node, which must be the leader. All three require a super user. */
  openBackup: operation({
    request: empty,
    result: shape({
      id: isString,
      broker: isString,
      startIndex: isInteger,
      startTerm: isInteger,
      index: isInteger,
      snapshotBytes: isInteger,
      logBytes: isInteger,
      hasPasswords: isBoolean,
    }),
    placement: 'node',
    permissions: cluster('Update'),
    audit: () => ['backup started'],
  }),
  readBackup: operation({
    request: shape({ id: field.name, position: isNumber }),
    result: shape({ bytes }),
    placement: 'node',
    permissions: cluster('Update'),
  }),
  closeBackup: operation({
    request: shape({ id: field.name }),
    result: none,
    placement: 'node',
    permissions: cluster('Update'),
  }),
  transferLeadership: operation({
    request: shape({ to: field.name }),
    result: none,
    placement: 'leader',
    permissions: cluster('Update'),
    audit: ({ to }) => ['leadership transferred', { to }],
  }),
  /** Until a leader is elected, accepts the votes of `voters` even if their logs are untrusted. All must vote. */
  acceptUntrustedVotes: operation({
    request: shape({ voters: names }),
    result: none,
    placement: 'node',
    permissions: cluster('Update'),
    audit: ({ voters }) => [
      'votes of nodes with possibly incomplete logs are accepted until a leader is elected',
      { voters: voters.join(',') },
    ],
  }),
  listMembers: operation({
    request: empty,
    result: shape({
      broker: isString,
      term: isInteger,
      isChanging: isBoolean,
      members: arrayOf(
        shape({
          id: isString,
          role: literal('voter', 'learner', 'leaving'),
          peerAddress: either(isString, literal(null)),
          isLeader: isBoolean,
          isSynced: isBoolean,
          matchIndex: isInteger,
          lagEntries: isInteger,
          lastContactMs: (value): value is number => typeof value === 'number',
        }),
      ),
      /** The most recently removed ids. */
      removed: strings,
    }),
    placement: 'leader',
    permissions: cluster('Get'),
  }),
  /** `change` is `add` or `move` (with `peerAddress`), `promote`, `remove`, or `replace` (with `by`). Fails with `RAFT_*` codes. */
  changeMembers: operation({
    request: shape({
      change: field.keyword,
      id: field.name,
      peerAddress: maybe(field.shortText),
      by: maybe(field.name),
    }),
    result: none,
    placement: 'leader',
    permissions: cluster('Update'),
    audit: ({ change, id, peerAddress, by }) => ['membership changed', { change, id, peerAddress, by }],
  }),
  /** Adds a slave to its master's group and returns its node id. */
  joinMaster: operation({
    request: shape({ peerAddress: field.shortText, id: maybe(field.name), clusterId: maybe(field.name) }),
    result: isString,
    placement: 'leader',
    permissions: cluster('Update'),
  }),
}

export type OperationName = keyof typeof table
export type RequestOf<Name extends OperationName> = Guarded<(typeof table)[Name]['request']>
export type ResultOf<Name extends OperationName> = Guarded<(typeof table)[Name]['result']>

export const operations: { readonly [Name in OperationName]: OperationSpec<RequestOf<Name>, ResultOf<Name>> } = table

export function isOperationName(name: unknown): name is OperationName {
  return typeof name === 'string' && Object.hasOwn(operations, name)
}

const boundsChecks = new Map(Object.entries(table).map(([name, { request }]) => [name, boundsCheck(describe(request))]))

/** `BROKER_INVALID_PARAMETER` if a field of the request is longer than the table allows. */
export function boundsError(name: OperationName, request: unknown): Error | undefined {
  const excess = boundsChecks.get(name)?.(request)
  if (excess === undefined) return undefined
  const { path, length, unit, max } = excess
  return brokerError('BROKER_INVALID_PARAMETER', `${path.slice(1)} has ${length} ${unit}; the maximum is ${max}`)
}

export interface LeadershipState {
  readonly isReady: boolean
  /** A slave whose master is unreachable. */
  readonly isAlone: boolean
  /** A leader that cannot become ready because disks are full. */
  readonly isReadOnly: boolean
}

/** Decides how a node that has finished recovery handles an operation. */
export function dispositionOf(
  { placement, staleReads }: OperationPolicy,
  leadership: LeadershipState,
): 'execute' | 'forward' | 'diskFull' {
  if (leadership.isReady || placement !== 'leader') return 'execute'
  if (leadership.isAlone && staleReads === 'isolatedSlave') return 'execute'
  if (!leadership.isReadOnly) return 'forward'
  return staleReads === undefined ? 'diskFull' : 'execute'
}

export function isForwardedDuringRecovery({ placement }: OperationPolicy): boolean {
  return placement === 'leader' || placement === 'replica'
}
