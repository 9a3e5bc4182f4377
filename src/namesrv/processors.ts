/** Name server request handlers (RocketMQ ClientRequestProcessor, DefaultRequestProcessor). */
import { KvTable } from '../remoting/bodies/broker.ts'
import { DataVersion, sameDataVersion } from '../remoting/bodies/data-version.ts'
import {
  bodyCrc32,
  decodeCompressed,
  noRegisterBrokerBody,
  RegisterBrokerBody,
} from '../remoting/bodies/register-broker.ts'
import { ClusterInfo, GetBrokerMemberGroupResponseBody, TopicList, TopicRouteData } from '../remoting/bodies/route.ts'
import { LeaderWatchCode, RequestCode, ResponseCode } from '../remoting/codes.ts'
import { EmptyHeader } from '../remoting/header.ts'
import {
  BrokerHeartbeatRequestHeader,
  DeleteTopicFromNamesrvRequestHeader,
  GetBrokerMemberGroupRequestHeader,
  GetKvListByNamespaceRequestHeader,
  GetRouteInfoRequestHeader,
  GetTopicsByClusterRequestHeader,
  KvConfigRequestHeader,
  PutKvConfigRequestHeader,
  QueryDataVersionRequestHeader,
  RegisterBrokerRequestHeader,
  RegisterTopicRequestHeader,
  UnregisterBrokerRequestHeader,
  WritePermOfBrokerRequestHeader,
} from '../remoting/headers/namesrv.ts'
import { type Call, type Origin, type Reply, type Route, route } from '../remoting/route.ts'
import type { Log } from '../lib/log.ts'
import type { Clock } from '../lib/clock.ts'
import { errorCode, errorMessage } from '../lib/errors.ts'
import type { AuthThrottle } from '../net/auth-throttle.ts'
import { NamesrvReport } from '../remoting/bodies/namesrv.ts'
import type { NamesrvAccess } from './access.ts'
import type { AdminCheck } from './admin-check.ts'
import type { TlsStatus } from '../net/tls/status.ts'
import type { Rejections } from './rejections.ts'
import type { KvConfig } from './kv-config.ts'
import type { LeaderWatchers } from './leader-watchers.ts'
import type { LiveOptions } from './live-options.ts'
import type { AddressView, Registration, RegistrationOutcome, RouteTable } from './route-table.ts'
import { TopicLists } from './topic-lists.ts'
import { unitTopics } from './topic-table.ts'
import { Version } from '../domain/client-versions.ts'
import { ORDER_TOPIC_CONFIG } from '../domain/rocketmq-constants.ts'

export interface ProcessorDeps {
  readonly table: RouteTable
  readonly kv: KvConfig
  readonly options: LiveOptions
  readonly clock: Clock
  readonly log: Log
  readonly access: Pick<NamesrvAccess, 'isIdentified'>
  readonly admins: Pick<AdminCheck, 'registered'>
  readonly certificates?: { readonly status: TlsStatus } | undefined
  readonly rejections: Rejections
  readonly watchers: LeaderWatchers
  readonly throttle: Pick<AuthThrottle, 'counts'>
  /** Called when a broker registers, so that its routes can be removed when the connection closes. */
  readonly registered: (origin: Origin) => void
}

/** RocketMQ MixAll.ZONE_NAME. */
const ZONE_NAME = '__ZONE_NAME'
const FAQ_SUFFIX = '\nSee https://rocketmq.apache.org/docs/faq/ for further details.'
const success: Reply = { code: ResponseCode.SUCCESS }
const disabled: Reply = { code: ResponseCode.SYSTEM_ERROR, remark: 'disable' }

/** The audit log is a table of the broker groups, so this line is the only record of a change on a name server. */
function logChange(log: Log, call: Call, details: object, summary: string): void {
  log.info({ client: call.connection.remoteAddress, ...details }, summary)
}

const viewOf = (fields: Call['fields']): AddressView => (fields.get('raftmqNodeAddrs') === 'true' ? 'nodes' : 'stock')

export function namesrvRoutes(deps: ProcessorDeps): Route<unknown>[] {
  return [
    ...routes(deps),
    ...brokers(deps),
    ...topicLists(deps),
    ...topics(deps),
    ...kvConfig(deps),
    ...configuration(deps),
  ]
}

function routes(deps: ProcessorDeps): Route<unknown>[] {
  const { table, kv, options, clock, rejections, throttle, watchers, certificates } = deps
  const startedMs = clock.monotonicMs()
  return [
    route({
      code: RequestCode.GET_ROUTEINFO_BY_TOPIC,
      request: GetRouteInfoRequestHeader,
      handle({ topic, acceptStandardJsonOnly }, { version, fields, connection }) {
        const { needWaitForService, waitSecondsForService, orderMessageEnable } = options.current
        if (needWaitForService && clock.monotonicMs() - startedMs < waitSecondsForService * 1000) {
          return { code: ResponseCode.SYSTEM_ERROR, remark: 'name server not ready' }
        }
        // Without brokers, this server cannot know that a topic does not exist. A stock client asks another one only
        // when its connection closes. RaftMQ's own callers, which send `raftmqNodeAddrs`, move on by themselves, and
        // a broker may be about to register on the same connection.
        if (table.isEmpty && viewOf(fields) === 'stock') {
          if (fields.get('raftmqNodeAddrs') === undefined) connection.drain?.()
          return { code: ResponseCode.SYSTEM_ERROR, remark: 'name server not ready: no broker has registered with it' }
        }
        const found = table.route(topic, viewOf(fields))
        if (found === undefined) {
          const remark = `No topic route info in name server for the topic: ${topic}${FAQ_SUFFIX}`
          return { code: ResponseCode.TOPIC_NOT_EXIST, remark }
        }
        const orderTopicConf =
          (orderMessageEnable ? kv.get(ORDER_TOPIC_CONFIG, topic) : undefined) ?? found.orderTopicConf
        const standard = version >= Version.V4_9_4 || acceptStandardJsonOnly === true
        return { ...success, body: TopicRouteData.encode({ ...found, orderTopicConf }, { standard }) }
      },
    }),
    route({
      code: LeaderWatchCode.WATCH_LEADERS,
      request: EmptyHeader,
      handle(_, { connection }) {
        watchers.add(connection)
        return success
      },
    }),
    route({
      code: RequestCode.GET_BROKER_CLUSTER_INFO,
      request: EmptyHeader,
      handle(_, call) {
        const body = ClusterInfo.encode(table.clusterInfo(viewOf(call.fields)))
        if (call.fields.get('raftmqReport') !== 'true') return { ...success, body }
        const report = {
          authFailures: new Map(Object.entries(throttle.counts)),
          rejected: rejections.list(),
          tls: certificates?.status,
        }
        return { ...success, body, header: { raftmqReport: NamesrvReport.encode(report).toString() } }
      },
    }),
    route({
      code: RequestCode.GET_BROKER_MEMBER_GROUP,
      request: GetBrokerMemberGroupRequestHeader,
      handle({ clusterName, brokerName }) {
        const brokerMemberGroup = { brokerAddrs: table.members(brokerName), brokerName, cluster: clusterName }
        return { ...success, body: GetBrokerMemberGroupResponseBody.encode({ brokerMemberGroup }) }
      },
    }),
  ]
}

function brokers(deps: ProcessorDeps): Route<unknown>[] {
  const { table, clock, log } = deps
  return [
    route({
      code: RequestCode.REGISTER_BROKER,
      request: RegisterBrokerRequestHeader,
      handle: (header, call) => register(deps, header, call),
    }),
    route({
      code: RequestCode.UNREGISTER_BROKER,
      request: UnregisterBrokerRequestHeader,
      handle(header) {
        table.unregister(header)
        log.info({ broker: header.brokerName, address: header.brokerAddr }, 'broker unregistered')
        return success
      },
    }),
    route({
      code: RequestCode.BROKER_HEARTBEAT,
      request: BrokerHeartbeatRequestHeader,
      handle({ clusterName, brokerAddr }) {
        table.heartbeat(clusterName, brokerAddr, clock.monotonicMs())
        return success
      },
    }),
    route({
      code: RequestCode.QUERY_DATA_VERSION,
      request: QueryDataVersionRequestHeader,
      handle(header, call) {
        const { clusterName, brokerAddr } = header
        const reported = DataVersion.decode(call.body)
        const known = table.dataVersion(clusterName, brokerAddr)
        if (known === undefined || !table.isCurrent(header, call.connection)) {
          return { ...success, header: { changed: true } }
        }
        table.heartbeat(clusterName, brokerAddr, clock.monotonicMs())
        return { ...success, header: { changed: !sameDataVersion(known, reported) }, body: DataVersion.encode(known) }
      },
    }),
    route({
      code: RequestCode.WIPE_WRITE_PERM_OF_BROKER,
      request: WritePermOfBrokerRequestHeader,
      handle({ brokerName }, call) {
        const wipeTopicCount = table.topics.wipeWrite(brokerName)
        logChange(log, call, { broker: brokerName, topics: wipeTopicCount }, 'broker write permission removed')
        return { ...success, header: { wipeTopicCount } }
      },
    }),
    route({
      code: RequestCode.ADD_WRITE_PERM_OF_BROKER,
      request: WritePermOfBrokerRequestHeader,
      handle({ brokerName }, call) {
        const addTopicCount = table.topics.addWrite(brokerName)
        logChange(log, call, { broker: brokerName, topics: addTopicCount }, 'broker write permission restored')
        return { ...success, header: { addTopicCount } }
      },
    }),
  ]
}

function register(deps: ProcessorDeps, header: RegisterBrokerRequestHeader, call: Call): Reply {
  const { table, kv, options, log, rejections } = deps
  const { clusterName, brokerName, brokerAddr, brokerId, bodyCrc32: expected = 0 } = header
  if (expected !== 0 && expected !== bodyCrc32(call.body)) {
    return { code: ResponseCode.SYSTEM_ERROR, remark: 'crc32 not match' }
  }
  const body = registerBody(header, call)
  const isNewMember = table.members(brokerName).get(brokerId) !== brokerAddr
  const { connection } = call
  const isIdentified = deps.access.isIdentified(connection)
  // Record the broker's access control state even if its registration is rejected below.
  const controlsAccess = header.raftmqControlsAccess
  if (isIdentified && controlsAccess !== undefined) {
    deps.admins.registered(connection, {
      brokerName,
      isLeader: brokerId === 0,
      controlsAccess,
    })
  }
  const { raftmqStableAddr, raftmqFollowerId: followerId = brokerId } = header
  const outcome = registerOrReport(deps, {
    clusterName,
    brokerName,
    brokerAddr,
    brokerId,
    haServerAddr: header.haServerAddr ?? '',
    directAddrs: directAddrsOf(header, connection),
    hostId: header.raftmqHostId,
    zoneName: call.fields.get(ZONE_NAME),
    heartbeatTimeoutMs: header.heartbeatTimeoutMillis,
    enableActingMaster: header.enableActingMaster,
    topics: body.topicConfigSerializeWrapper,
    filterServers: body.filterServerList,
    otherQueues: body.raftmqOtherQueues,
    channel: connection,
    logId: header.raftmqLogId,
    isComplete: header.raftmqComplete,
    page: header.raftmqPage,
    isIdentified,
    stable: raftmqStableAddr === undefined ? undefined : { address: raftmqStableAddr, followerId },
  })
  if (outcome.kind === 'unknown-broker') return { code: ResponseCode.SYSTEM_ERROR, remark: 'register broker failed' }
  const rejected = { brokerName, address: brokerAddr, isConflictingMaster: outcome.conflicting !== undefined }
  const conflict =
    outcome.conflicting && `${outcome.conflicting.address} is also a live master of ${brokerName}, with a separate log`
  const connections = [connection, ...(outcome.conflicting === undefined ? [] : [outcome.conflicting.channel])]
  if (outcome.kind === 'fenced') {
    const { stateVersion: term } = body.topicConfigSerializeWrapper.dataVersion
    const reason = conflict ?? `its term ${term} is fenced by a leader with term ${outcome.newest}`
    rejections.add({ ...rejected, reason }, ...connections)
    // RocketMQ reports success, and stock brokers expect that.
    if (header.raftmqComplete !== undefined) return { code: ResponseCode.SYSTEM_ERROR, remark: reason }
  } else {
    if (conflict === undefined) rejections.delete(brokerAddr)
    else rejections.add({ ...rejected, reason: conflict }, ...connections)
    deps.registered(connection)
    if (isNewMember && brokerId === 0) deps.watchers.leaderChanged(brokerName)
    if (isNewMember) log.info({ broker: brokerName, id: brokerId, address: brokerAddr }, 'broker registered')
  }
  const leader = outcome.kind === 'registered' ? outcome.leader : undefined
  const orders = options.current.returnOrderTopicConfigToBroker ? kv.list(ORDER_TOPIC_CONFIG) : undefined
  return {
    ...success,
    header: {
      haServerAddr: leader?.haServerAddr,
      masterAddr: leader?.address,
      raftmqDirectAddrs: leader?.directAddrs?.join(';'),
      raftmqIdentified: isIdentified || undefined,
      raftmqStableAddr,
    },
    body: orders === undefined ? undefined : KvTable.encode({ table: orders }),
  }
}

/**
 * The client port of a RaftMQ node at its `brokerIP2` and at the source of its registration, unless it advertises that.
 */
function directAddrsOf(header: RegisterBrokerRequestHeader, { remoteHost }: Origin): string[] | undefined {
  const { brokerAddr, haServerAddr = brokerAddr, raftmqComplete, raftmqListenPort } = header
  if (raftmqComplete === undefined) return undefined
  const port = raftmqListenPort ?? brokerAddr.slice(brokerAddr.lastIndexOf(':') + 1)
  const hosts = [
    haServerAddr.slice(0, haServerAddr.lastIndexOf(':')),
    remoteHost.includes(':') ? `[${remoteHost}]` : remoteHost,
  ]
  const addresses = [...new Set(hosts)].map((host) => `${host}:${port}`).filter((address) => address !== brokerAddr)
  return addresses.length === 0 ? undefined : addresses
}

function registerOrReport(
  { table, clock, rejections }: ProcessorDeps,
  registration: Registration,
): RegistrationOutcome {
  try {
    return table.register(registration, clock.monotonicMs())
  } catch (error) {
    const { brokerName, brokerAddr: address, channel } = registration
    if (errorCode(error) === 'NAMESRV_LIMIT') {
      rejections.add({ brokerName, address, isConflictingMaster: false, reason: errorMessage(error) }, channel)
    }
    throw error
  }
}

function registerBody(header: RegisterBrokerRequestHeader, call: Call): RegisterBrokerBody {
  if (call.body.length === 0) return noRegisterBrokerBody
  if (header.compressed === true) return decodeCompressed(call.body, call.version)
  return RegisterBrokerBody.decode(call.body)
}

function topicLists({ table, options, clock }: ProcessorDeps): Route<unknown>[] {
  const lists = new TopicLists(table.topics, clock)
  const list = async (key: string, isListed: (topic: string) => boolean): Promise<Reply> => ({
    ...success,
    body: await lists.body(key, isListed),
  })
  const unitList = (code: number, matches: (flags: number) => boolean): Route<unknown> =>
    route({
      code,
      request: EmptyHeader,
      handle: () =>
        options.current.enableTopicList
          ? list(String(code), (topic) => matches(table.topics.flagsOf(topic)))
          : disabled,
    })
  return [
    route({
      code: RequestCode.GET_ALL_TOPIC_LIST_FROM_NAMESERVER,
      request: EmptyHeader,
      handle: () => (options.current.enableAllTopicList ? list('all', () => true) : disabled),
    }),
    route({
      code: RequestCode.GET_TOPICS_BY_CLUSTER,
      request: GetTopicsByClusterRequestHeader,
      handle({ cluster }) {
        if (!options.current.enableTopicList) return disabled
        const groups = new Set(table.groupsOf(cluster))
        return list(JSON.stringify([...groups]), (topic) => table.topics.isOnAny(topic, groups))
      },
    }),
    route({
      code: RequestCode.GET_SYSTEM_TOPIC_LIST_FROM_NS,
      request: EmptyHeader,
      handle: () => ({ ...success, body: TopicList.encode(table.systemTopics()) }),
    }),
    unitList(RequestCode.GET_UNIT_TOPIC_LIST, unitTopics.unit),
    unitList(RequestCode.GET_HAS_UNIT_SUB_TOPIC_LIST, unitTopics.withUnitSubscription),
    unitList(RequestCode.GET_HAS_UNIT_SUB_UNUNIT_TOPIC_LIST, unitTopics.withUnitSubscriptionOnly),
  ]
}

function topics({ table, log }: ProcessorDeps): Route<unknown>[] {
  return [
    route({
      code: RequestCode.DELETE_TOPIC_IN_NAMESRV,
      request: DeleteTopicFromNamesrvRequestHeader,
      handle({ topic, clusterName = '' }, call) {
        if (clusterName === '') table.topics.delete(topic)
        else for (const brokerName of table.groupsOf(clusterName)) table.topics.deleteOf(topic, brokerName)
        logChange(log, call, { topic, cluster: clusterName }, 'topic removed from the routes')
        return success
      },
    }),
    route({
      code: RequestCode.REGISTER_TOPIC_IN_NAMESRV,
      request: RegisterTopicRequestHeader,
      handle({ topic }, call) {
        const { queueDatas } = TopicRouteData.decode(call.body)
        // As in RocketMQ RouteInfoManager.registerTopic, one unregistered broker invalidates the whole request.
        const isKnown = queueDatas.every(({ brokerName }) => table.hasGroup(brokerName))
        if (!isKnown) {
          log.warn({ topic }, 'topic registration ignored: it names an unregistered broker')
          return success
        }
        table.putTopic(topic, queueDatas)
        logChange(log, call, { topic }, 'topic added to the routes')
        return success
      },
    }),
  ]
}

function kvConfig({ kv, log }: ProcessorDeps): Route<unknown>[] {
  return [
    route({
      code: RequestCode.PUT_KV_CONFIG,
      request: PutKvConfigRequestHeader,
      handle({ namespace, key, value }, call) {
        kv.put(namespace, key, value)
        logChange(log, call, { namespace, key }, 'KV entry set')
        return success
      },
    }),
    route({
      code: RequestCode.GET_KV_CONFIG,
      request: KvConfigRequestHeader,
      handle({ namespace, key }) {
        const value = kv.get(namespace, key)
        if (value !== undefined) return { ...success, header: { value } }
        return { code: ResponseCode.QUERY_NOT_FOUND, remark: `No config item, Namespace: ${namespace} Key: ${key}` }
      },
    }),
    route({
      code: RequestCode.DELETE_KV_CONFIG,
      request: KvConfigRequestHeader,
      handle({ namespace, key }, call) {
        kv.delete(namespace, key)
        logChange(log, call, { namespace, key }, 'KV entry deleted')
        return success
      },
    }),
    route({
      code: RequestCode.GET_KVLIST_BY_NAMESPACE,
      request: GetKvListByNamespaceRequestHeader,
      handle({ namespace }) {
        const pairs = kv.list(namespace)
        if (pairs !== undefined) return { ...success, body: KvTable.encode({ table: pairs }) }
        return { code: ResponseCode.QUERY_NOT_FOUND, remark: `No config item, Namespace: ${namespace}` }
      },
    }),
  ]
}

function configuration({ options, log }: ProcessorDeps): Route<unknown>[] {
  return [
    route({
      code: RequestCode.UPDATE_NAMESRV_CONFIG,
      request: EmptyHeader,
      handle(_, call) {
        if (call.body.length > 0) options.change(call.body.toString('utf8'))
        logChange(log, call, {}, 'configuration changed')
        return success
      },
    }),
    route({
      code: RequestCode.GET_NAMESRV_CONFIG,
      request: EmptyHeader,
      handle: () => ({ ...success, body: Buffer.from(options.format()) }),
    }),
  ]
}
