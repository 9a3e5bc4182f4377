/** A single-node broker without Raft, disk or sockets: the real routes, handlers and tables on an in-memory store. */
import { type Log, silentLog } from '../../../../src/lib/log.ts'
import { seededRandom } from '../../../../src/lib/prng.ts'
import { RateLimitedLogger } from '../../../../src/lib/rate-limited-logger.ts'
import { Fields } from '../../../../src/remoting/fields.ts'
import { type Call, type Origin, type Reply, Router } from '../../../../src/remoting/route.ts'
import { Admission } from '../../../../src/broker/replication/admission.ts'
import type { SlaveAcks } from '../../../../src/broker/replication/slave-acks.ts'
import { AutoCreate } from '../../../../src/broker/metadata/auto-create.ts'
import { Clients } from '../../../../src/broker/sessions/clients.ts'
import { ClientServices } from '../../../../src/broker/consume/client-services.ts'
import { CorruptMessages } from '../../../../src/broker/maintenance/corrupt-messages.ts'
import { GroupReader } from '../../../../src/broker/consume/group-reader.ts'
import { ThreadSandbox } from '../../../../src/filter/script/thread-sandbox.ts'
import { PopServices } from '../../../../src/broker/pop/pop-services.ts'
import { TopicQueues } from '../../../../src/broker/consume/topic-queues.ts'
import type { BrokerIdentity } from '../../../../src/broker/common/identity.ts'
import type { Proposals } from '../../../../src/broker/common/ports.ts'
import { QueueLocks } from '../../../../src/broker/metadata/queue-locks.ts'
import { systemGroups } from '../../../../src/broker/metadata/subscription-groups.ts'
import { systemTopics } from '../../../../src/broker/metadata/topics.ts'
import { ScheduleServices } from '../../../../src/broker/schedule/schedule-services.ts'
import { TimerRemovals } from '../../../../src/broker/schedule/timer-removals.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { registryBudgets } from '../../../../src/broker/limits/registries.ts'
import { FakeOrigin, FakeRelay } from './fakes.ts'
import { MemoryLog } from './memory-log.ts'
import { MemoryStore } from './memory-store.ts'
import { MemoryTimers } from './memory-timers.ts'
import { LanguageCode } from '../../../../src/lib/client-versions.ts'
import { BrokerStats } from '../../../../src/broker/stats/broker-stats.ts'
import { NodeTables } from '../../../../src/server/node-tables.ts'
import { brokerRoutes } from '../../../../src/gateway/remoting/routes.ts'
import { AuthThrottle } from '../../../../src/net/auth-throttle.ts'
import { WritePath } from '../../../../src/broker/produce/write-path.ts'
import { Deduplicator } from '../../../../src/broker/deduplication/deduplicator.ts'
import { Backups } from '../../../../src/broker/admin/backups.ts'
import { brokerError } from '../../../../src/broker/common/errors.ts'
import type { MqttHandlers } from '../../../../src/broker/mqtt/mqtt-services.ts'
import { LocalBroker } from '../../../../src/broker/local-broker.ts'
import { Authorizer } from '../../../../src/broker/auth/authorizer.ts'
import { handlerDeps } from '../../../../src/server/handler-deps.ts'
import { errorReplies } from '../../../../src/gateway/remoting/bindings/response-codes.ts'
import type { BrokerApi } from '../../../../src/broker/api/broker-api.ts'
import { boundsError, operations } from '../../../../src/broker/api/operations.ts'
import { assert } from '../../../../src/lib/assert.ts'
import { defaultLimits } from '../../../support/limits.ts'
import { DeliveryThrottle } from '../../../../src/broker/quotas/delivery-throttle.ts'
import { Meters } from '../../../../src/broker/quotas/meters.ts'
import { WriteThrottle } from '../../../../src/broker/quotas/write-throttle.ts'

export { FakeOrigin } from './fakes.ts'
export { pullHeader, sendHeader } from './request-headers.ts'

/** RocketMQ's messageDelayLevel. */
export const DELAYS_MS = [1, 5, 10, 30, 60, 120, 180, 240, 300, 360, 420, 480, 540, 600, 1200, 1800, 3600, 7200].map(
  (seconds) => seconds * 1_000,
)

export const identity: BrokerIdentity = {
  clusterName: 'DefaultCluster',
  brokerName: 'broker-a',
  address: '127.0.0.1:10911',
  ip: '127.0.0.1',
  storeHost: { ip: Uint8Array.of(127, 0, 0, 1), port: 10911 },
  regionId: 'DefaultRegion',
  traceOn: true,
}

export interface TestReply extends Reply {
  readonly fields: Readonly<Record<string, unknown>>
  readonly bytes: Buffer
}

export interface CallOptions {
  readonly release?: () => void
  /** A LanguageCode. Defaults to Java. */
  readonly language?: number
  readonly version?: number
  readonly oneway?: boolean
  readonly origin?: Origin
}

export type Harness = ReturnType<typeof createHarness>

export function createHarness(
  overrides: {
    readonly autoCreate?: boolean
    readonly maxSends?: number
    readonly slaveAcks?: Pick<SlaveAcks, 'confirm'>
    readonly options?: Readonly<Record<string, boolean | number | string>>
    readonly clock?: ManualClock
    /** Overrides the proposal pipeline. By default, proposals are applied synchronously. */
    readonly proposals?: (log: MemoryLog) => Proposals
    readonly beforeRead?: () => Promise<void> | undefined
    /** Receives unexpected errors and send failure warnings. */
    readonly log?: Log
  } = {},
) {
  const clock = overrides.clock ?? new ManualClock()
  const log = new MemoryLog(clock)
  const proposals = overrides.proposals?.(log) ?? log
  const store = new MemoryStore(log, overrides.beforeRead)
  const leadership = {
    isReady: true,
    isAlone: false,
    isReadOnly: false,
    isServing: true,
    term: 1,
    view: { role: 'leader' },
    onChange: () => undefined,
    readBarrier: () => Promise.resolve(),
  }
  const timerIndex = new MemoryTimers()
  const tables = new NodeTables({
    options: defaultLimits,
    locks: new QueueLocks({ proposals, clock, leaseMs: 60_000 }),
    timers: new TimerRemovals(() => timerIndex),
    beforeTopicDeleted: (topic) => clientServices.beforeTopicDeleted(topic),
    topicDeleted: () => undefined,
  })
  for (const [name, table] of tables.byName) log.tables.set(name, table)
  const { topics, groups, offsets, delayOffsets, halfMessages, requestModes, checkpoints, locks, access } = tables
  const autoCreateTopicEnable = overrides.autoCreate ?? true
  const system = systemTopics({
    clusterName: identity.clusterName,
    brokerName: identity.brokerName,
    autoCreateTopicEnable,
    defaultTopicQueueNums: 8,
    clusterTopicEnable: true,
    brokerTopicEnable: true,
    traceTopicEnable: false,
    msgTraceTopicName: 'RMQ_SYS_TRACE_TOPIC',
    reviveQueueNum: 8,
  })
  topics.apply('initialize', [system], { timestampMs: clock.nowMs() })
  groups.apply('initialize', [systemGroups()], { timestampMs: clock.nowMs() })
  const random = seededRandom(1)
  const budgets = registryBudgets(tables.ledger, { maxHeldPulls: 0 })
  const stats = new BrokerStats({ clock, clusterName: identity.clusterName, budget: budgets.statistics })
  const clients = new Clients({ clock, budget: budgets.clients, options: { expireMs: 120_000 } })
  const relay = new FakeRelay(clients)
  const autoCreate = new AutoCreate({
    checkRoom: () => {},
    topics,
    groups,
    proposals,
    options: { autoCreateTopicEnable, autoCreateSubscriptionGroup: true },
  })
  const dropped: number[] = []
  const admission = new Admission({ max: overrides.maxSends ?? 1_000, label: 'sends' })
  const options = {
    authorizationEnabled: false,
    authenticationEnabled: false,
    aclEnable: false,
    exposeUserPasswords: false,
    authorizationWhitelist: [],
    brokerPermission: 6,
    packBatchMessageBytesMax: 512,
    maxMessageSize: 4_194_304,
    proposalTimeoutMs: 2_500,
    enablePropertyFilter: true,
    enableScriptFilter: false,
    scriptFilterTimeoutMs: 100,
    scriptFilterMemoryBytes: 2 ** 25,
    scriptFilterThreads: 2,
    longPollingEnable: true,
    shortPollingTimeMills: 1_000,
    maxTransferBytesOnMessageInMemory: 262_144,
    maxTransferCountOnMessageInMemory: 32,
    slaveReadEnable: false,
    maxHeldPulls: 3,
    notifyConsumerIdsChangedEnable: true,
    channelExpiredTimeout: 120_000,
    slowPullBytes: 300,
    defaultQueryMaxNum: 32,
    storeReplyMessageEnable: true,
    useServerSideResetOffset: true,
    enableTopicMessageTypeCheck: false,
    enableMixedMessageType: false,
    messageDelayLevel: DELAYS_MS,
    timerWheelEnable: true,
    timerMaxDelaySec: 31_622_400,
    recallMessageEnable: true,
    enableRetryTopicV2: false,
    popFromRetryProbability: 20,
    popFromRetryProbabilityForPriority: 0,
    priorityOrderAsc: true,
    useSeparateRetryQueue: false,
    serverLoadBalancerEnable: true,
    defaultMessageRequestMode: 'PULL' as const,
    defaultPopShareQueueNum: -1,
    popInflightMessageThreshold: 10,
    rejectTransactionMessage: false,
    transactionTimeOut: 6_000,
    transactionCheckInterval: 30_000,
    transactionCheckMax: 15,
    fileReservedTime: 72,
    ...overrides.options,
  }
  /** Other nodes that have a replica of the log. */
  const peers: string[] = []
  const corrupt = new CorruptMessages({ isOnlyCopy: () => peers.length === 0, store, stats, clock, log: silentLog })
  const shared = { clock, random, log: silentLog, tables, store, corruptMessages: corrupt, stats }
  const authThrottle = new AuthThrottle({ clock, log: silentLog })
  const authorizer = new Authorizer({
    ...access,
    authThrottle,
    options: { authenticationWhitelist: [], ...options, brokerClusterName: identity.clusterName },
  })
  const responses = { isBackedUp: false }
  const createSandbox = () => new ThreadSandbox(clock)
  const reader = new GroupReader({ ...shared, scriptFilters: tables.scriptFilters, createSandbox, options })
  const common = { ...shared, budgets, authorizer, reader, proposals, leadership, autoCreate, options, responses }
  const clientServices = new ClientServices({ ...common, clients, relay, identity, isElectedUncleanly: () => true })
  const { hold, commits, truncatedQueues, sessions } = clientServices
  // Not started: tests start and stop the scheduled jobs individually.
  const schedule = new ScheduleServices({
    ...common,
    timers: timerIndex,
    network: { clients, relay },
    identity,
  })
  log.onStored = (draft, { queueOffset, offset }) => {
    timerIndex.stored(draft, offset)
    hold.arrived(draft.topic, draft.queueId, queueOffset + 1)
    pop.popHold.arrived(draft.topic, draft.queueId)
  }
  // There are no other broker groups.
  const inheritance = { complete: () => Promise.resolve() }
  const pop = new PopServices({ ...common, inheritance })
  let unique = 0
  const configuration = {
    text: 'a=b\n',
    version: { counter: 1, stateVersion: 0, timestamp: 2 },
    update: () => ({}),
  }
  const runtime = {
    bootTimestampMs: clock.nowMs() - 90_061_000,
    nowMs: clock.nowMs(),
    commitLogMinOffset: 0,
    commitLogMaxOffset: 5_000,
    flushedOffset: 1_000,
    dispatchedOffset: 4_000,
    earliestMessageTimestampMs: -1,
    disks: {
      log: { totalBytes: 4 * 1_024 ** 3, freeBytes: 3 * 1_024 ** 3 },
      data: { totalBytes: 1_024 ** 3, freeBytes: 1_024 ** 3 / 2 },
    },
    followers: [],
    lossTerm: 0,
    more: { 'raftmq.nodeId': 'n0' },
  }
  const warnings = new RateLimitedLogger({ clock, log: overrides.log ?? silentLog })
  const deduplicator = new Deduplicator({
    table: tables.sends,
    halfMessages,
    isSupported: () => false,
    leadership,
    clock,
    options: { deduplicationMaxKeys: 1_000 },
  })
  const meters = new Meters(tables.quotas)
  const throttle = new WriteThrottle({ quotas: tables.quotas, meters, clock })
  const noPeers = { ids: [], handle: () => undefined, sendRequest: unsupported }
  const writePath = new WritePath({
    throttle,
    ...common,
    topics,
    groups,
    locks,
    scheduledMessages: schedule.scheduled,
    admission,
    deduplicator,
    slaveAcks: overrides.slaveAcks,
    appliedIndex: () => 0,
    supportsBatchRecords: () => true,
    uniqueId: () => `GENERATED_${unique++}`,
    identity,
    warnings,
  })
  const broker = new LocalBroker({
    masterHost: () => Promise.resolve(identity.storeHost),
    timerIndex,
    budgets,
    deliveryThrottle: new DeliveryThrottle({ meters, peers: noPeers, clock }),
    authorizer,
    inheritance,
    mqtt: { handlers: noMqtt, endSession: noMqttState, endShare: noMqttState, deleteRetained: noMqttState },
    ...handlerDeps({ tables, clients: clientServices, schedule, pop }),
    metadataDigest: () => tables.digest(clock),
    stats,
    reader,
    clients,
    autoCreate,
    admission,
    topicQueues: new TopicQueues({
      lookUpRoute: () => Promise.resolve(undefined),
      topics,
      brokerName: identity.brokerName,
      clock,
    }),
    deleteExpiredSegments: () => Promise.resolve(void dropped.push(clock.nowMs())),
    proposals,
    leadership,
    responses,
    store,
    identity,
    random,
    clock,
    log: overrides.log ?? silentLog,
    relay,
    configuration,
    nodeRuntime: () => Promise.resolve(runtime),
    changeMode: () => Promise.resolve(),
    transferLeadership: () => Promise.reject(new Error('not supported in a single-node group')),
    acceptUntrustedVotes: () => {},
    members: {
      list: () => ({ term: 1, isChanging: false, members: [], removed: [] }),
      change: () => Promise.reject(new Error('not supported in a single-node group')),
      followerFor: (brokerId) => brokerId,
    },
    slaves: { join: () => Promise.reject(new Error('slaves are not supported in this harness')) },
    backups: new Backups({
      openBackup: () => Promise.reject(brokerError('BROKER_UNSUPPORTED', 'this harness has no log files')),
      access,
      leadership,
      identity,
      clock,
      options,
    }),
    writePath,
    deduplicator,
    options,
  })
  const routes = brokerRoutes({
    broker: checkingShapes(broker),
    identity,
    recover: () => false,
    clock,
    log: overrides.log ?? silentLog,
    options,
  })
  const router = new Router({ routes, errors: errorReplies, log: overrides.log ?? silentLog })
  const origin = new FakeOrigin()

  /** Sends a request. The returned array receives the response. */
  function send(
    code: number,
    fields: Readonly<Record<string, string | number | boolean | undefined>> = {},
    body: Buffer | string = '',
    callOptions: CallOptions = {},
  ): TestReply[] {
    const replies: TestReply[] = []
    const texts: Record<string, string> = {}
    for (const [name, value] of Object.entries(fields)) if (value !== undefined) texts[name] = String(value)
    const call: Call = {
      code,
      version: callOptions.version ?? 479,
      language: callOptions.language ?? LanguageCode.JAVA,
      fields: Fields.ofRecord(texts),
      body: Buffer.isBuffer(body) ? body : Buffer.from(body),
      oneway: callOptions.oneway ?? false,
      connection: callOptions.origin ?? origin,
      hold: () => undefined,
      release: () => callOptions.release?.(),
      respond(reply) {
        if (replies.length > 0) throw new Error('responded twice')
        const parts = reply.body === undefined ? [] : Buffer.isBuffer(reply.body) ? [reply.body] : [...reply.body]
        replies.push({ ...reply, fields: reply.header ?? {}, bytes: Buffer.concat(parts) })
      },
    }
    router.dispatch(call)
    return replies
  }

  async function sendRequest(...args: Parameters<typeof send>): Promise<TestReply> {
    const replies = send(...args)
    for (let turns = 0; turns < 50 && replies.length === 0; turns++) await turn()
    const reply = replies[0]
    if (reply === undefined) throw new Error(`no response to request ${args[0]}`)
    return reply
  }

  /** Runs `times` event loop turns. */
  async function turn(times = 1): Promise<void> {
    for (let turns = 0; turns < times; turns++) {
      await new Promise<void>((resolve) => setImmediate(resolve))
      clock.advance(0)
    }
  }

  return {
    broker,
    budgets,
    authorizer,
    clock,
    log,
    access,
    truncatedQueues,
    proposals,
    checkpoints,
    reader,
    requestModes,
    pop,
    dropped,
    store,
    leadership,
    responses,
    offsets,
    locks,
    topics,
    groups,
    commits,
    hold,
    stats,
    peers,
    corruptMessages: corrupt,
    clients,
    relay,
    sessions,
    admission,
    meters,
    throttle,
    autoCreate,
    delayLevels: schedule.levels,
    delayOffsets,
    halfMessages,
    timerIndex,
    schedule,
    timers: schedule.timers,
    claims: schedule.claims,
    transactions: schedule.transactions,
    options,
    routes,
    origin,
    send,
    sendRequest,
    turn,
    /** Simulates a leadership change on this node. */
    elected: () => clientServices.roleChanged(),
  }
}

/** Makes every test also verify that its requests and results would pass validation if they were forwarded. */
function checkingShapes(broker: BrokerApi): BrokerApi {
  return {
    call(operation, context, args, done) {
      const spec = operations[operation]
      assert(
        spec.request(args) || boundsError(operation, args) !== undefined,
        'the request of % has its declared shape',
        operation,
      )
      broker.call(operation, context, args, (...outcome) => {
        assert(outcome[0] !== undefined || spec.result(outcome[1]), 'the result of % has its declared shape', operation)
        done(...outcome)
      })
    },
  }
}

function unsupported(): never {
  throw brokerError('BROKER_UNSUPPORTED', 'no remoting request maps to an MQTT operation')
}

const noMqttState = (): Promise<void> => Promise.resolve()
const noMqtt: MqttHandlers = {
  mqttConnect: unsupported,
  mqttUpdate: unsupported,
  mqttAuthorize: unsupported,
  mqttDisconnect: unsupported,
  mqttPoll: unsupported,
  mqttRead: unsupported,
  mqttFetch: unsupported,
  mqttListRetained: unsupported,
}
