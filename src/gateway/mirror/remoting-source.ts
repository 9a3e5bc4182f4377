/** The source of a mirror, as a client of the remoting protocol. It works with RocketMQ 4.9, 5.x and RaftMQ. */
import type { SourceAccess } from '../../domain/contracts/mirrors.ts'
import type { Request } from '../../remoting/route.ts'
import type { Operation } from '../../broker/foundation/api/operation.ts'
import { brokerError, type BrokerErrorCode } from '../../broker/foundation/common/errors.ts'
import type { SubscriptionGroup } from '../../broker/foundation/metadata/subscription-groups.ts'
import type { TopicConfig } from '../../broker/foundation/metadata/topics.ts'
import { mirrorOperations } from '../../broker/extensions/mirror/operations.ts'
import {
  MIRROR_GROUP,
  type MirrorSource,
  type SourceOffsets,
  type SourcePage,
  type SourceTopics,
  type StockBroker,
} from '../../broker/extensions/mirror/source.ts'
import { busy } from '../../broker/foundation/replication/proposal-outcomes.ts'
import type { Queue } from '../../broker/foundation/replication/queue-copier.ts'
import type { Clock } from '../../lib/clock.ts'
import { errorCode, errorMessage, toError } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import { parseRemoteProperties } from '../../lib/properties.ts'
import { decodeRecord, type StoredMessage } from '../../message/record.ts'
import { stockMessagesOf } from '../../message/stock-state.ts'
import { SysFlag, takesQueueOffset } from '../../message/sys-flag.ts'
import { SystemTopic, topicsNamedAfter } from '../../message/topic-name.ts'
import { remotingErrors } from '../../net/errors.ts'
import type { DamagedFrames } from '../../net/frame-checksum.ts'
import type { Sockets } from '../../net/sockets.ts'
import { createTlsDialer, fixedContext } from '../../net/tls/dialer.ts'
import { certificateOf } from '../../net/tls/pem.ts'
import { AclInfoList, UserInfoList } from '../../remoting/bodies/auth.ts'
import { KvTable, QueryConsumeQueueResponseBody } from '../../remoting/bodies/broker.ts'
import { type DataVersion, sameDataVersion } from '../../remoting/bodies/data-version.ts'
import { SubscriptionGroupWrapper } from '../../remoting/bodies/group.ts'
import {
  ConsumerOffsetSerializeWrapper,
  DelayOffsetSerializeWrapper,
  MessageRequestModeSerializeWrapper,
} from '../../remoting/bodies/queue.ts'
import { ClusterInfo, TopicList } from '../../remoting/bodies/route.ts'
import { TopicConfigWrapper } from '../../remoting/bodies/topic.ts'
import { RemotingClient } from '../../remoting/client.ts'
import { PullFlag, RaftmqCode, RequestCode, ResponseCode, responseCodeName } from '../../remoting/codes.ts'
import type { RemotingCommand } from '../../remoting/command.ts'
import { OffsetResponseHeader } from '../../remoting/headers/offset.ts'
import { PullMessageResponseHeader } from '../../remoting/headers/pull.ts'
import { STALE } from '../../remoting/stale-reads.ts'
import { groupFromBody, topicFromBody } from '../remoting/bindings/admin.ts'
import { LEADER_ID } from '../../domain/rocketmq-constants.ts'

export interface RemotingSourceDeps {
  /** Without TLS. */
  readonly sockets: Sockets
  readonly damagedFrames: DamagedFrames
  readonly clock: Clock
  readonly log: Log
}

const TIMEOUT_MS = 3_000
/** For pages of messages and whole tables, which may cross a slow link together. */
const TRANSFER_TIMEOUT_MS = 30_000
const WAIT_MS = 20_000
/** A broker stops reading from a connection that has too many requests in flight, so waits are spread over several. */
const WAITS_PER_CONNECTION = 8_000
const WAIT_CONNECTIONS_MAX = 16
const PAGE = { maxCount: 4_096, maxBytes: 1024 * 1024 }
/** A stock broker returns 32 messages at a time, or 8 from disk, so one read sends up to this many pulls at once. */
const PULLS_MAX = 32
const VIEWS_MAX = 512
const TABLE_PAGE_ROWS = 5_000
const TABLE_ROWS_MAX = 1_000_000
/** A stock broker sends its tables in one frame. */
const FRAME_BYTES_MAX = 64 * 1024 * 1024
/**
 * An invalid attribute for `checkTopicUpdate`. RocketMQ quotes it in its error, and no topic can have this name, so
 * that error is recognizable.
 */
const MALFORMED_ATTRIBUTE = 'raftmq.dry.run'

/** The topic's configuration forbids the pull. A stock 4.9 broker reports an illegal queue id as SYSTEM_ERROR. */
const GAP_ENTRIES_MAX = 10_000
const NOT_PULLABLE: ReadonlySet<number> = new Set([
  ResponseCode.NO_PERMISSION,
  ResponseCode.TOPIC_NOT_EXIST,
  ResponseCode.INVALID_PARAMETER,
  ResponseCode.SYSTEM_ERROR,
])
const PULLED: ReadonlySet<number> = new Set([
  ResponseCode.SUCCESS,
  ResponseCode.PULL_NOT_FOUND,
  ResponseCode.PULL_RETRY_IMMEDIATELY,
  ResponseCode.PULL_OFFSET_MOVED,
])
const ERROR_CODES: Readonly<Record<number, BrokerErrorCode>> = {
  [ResponseCode.NO_PERMISSION]: 'BROKER_NO_PERMISSION',
  [ResponseCode.INVALID_PARAMETER]: 'BROKER_ILLEGAL_OPERATION',
  [ResponseCode.ILLEGAL_OPERATION]: 'BROKER_ILLEGAL_OPERATION',
  [ResponseCode.REQUEST_CODE_NOT_SUPPORTED]: 'BROKER_UNSUPPORTED',
}

export class RemotingSource implements MirrorSource, StockBroker {
  epoch = 0
  respondedMs = -Infinity
  clusterName = ''
  readonly stock = this
  readonly #clock: Clock
  readonly #brokerName: string
  readonly #newClient: () => RemotingClient
  readonly #client: RemotingClient
  readonly #waiters: { readonly client: RemotingClient; count: number }[] = []
  /** The name server that responded most recently comes first. */
  #namesrvs: readonly string[]
  #brokers: ClusterInfo['brokerAddrTable'] = new Map()
  #master: string | undefined
  #isClosed = false

  /** @throws `BROKER_INVALID_PARAMETER` if the TLS settings are invalid. */
  constructor(deps: RemotingSourceDeps, { namesrvs, credentials, tls }: SourceAccess, brokerName: string) {
    const sockets = tls === undefined ? deps.sockets : { ...deps.sockets, connect: dialerOf(tls) }
    const serverAt = (address: string) => (namesrvs.includes(address) ? 'namesrv' : 'broker')
    const checksums = { serverAt, damagedFrames: deps.damagedFrames } as const
    this.#newClient = () =>
      new RemotingClient({ ...deps, sockets, credentials, checksums, limits: { frameBytesMax: FRAME_BYTES_MAX } })
    this.#client = this.#newClient()
    this.#clock = deps.clock
    this.#namesrvs = namesrvs
    this.#brokerName = brokerName
  }

  async locate(): Promise<void> {
    // The master may well respond while the name servers are down.
    const failure = await this.#listBrokers().catch(toError)
    const broker = this.#brokers.get(this.#brokerName)
    const master = broker?.brokerAddrs.get(LEADER_ID) ?? this.#master
    if (master === undefined) throw failure ?? this.#noMaster(this.#brokerName)
    if (master !== this.#master) {
      this.#disconnect('the master has changed')
      this.epoch++
    }
    this.#master = master
    this.clusterName = broker?.cluster ?? this.clusterName
    try {
      await this.#succeed(
        { code: RequestCode.GET_MAX_OFFSET, header: { topic: SystemTopic.selfTest, queueId: 0 } },
        TIMEOUT_MS,
      )
    } catch (error) {
      // If the link drops packets, the requests that wait for messages would otherwise never end.
      if (this.#client.isUnresponsive(master, TIMEOUT_MS)) this.#disconnect('the source does not respond')
      throw error
    }
  }

  async brokerNames(): Promise<string[]> {
    await this.#listBrokers()
    const isListed = ({ cluster }: { readonly cluster: string }): boolean =>
      this.clusterName === '' || cluster === this.clusterName
    return [...this.#brokers].flatMap(([name, broker]) => (isListed(broker) ? name : [])).sort()
  }

  async topics(brokerName = this.#brokerName): Promise<SourceTopics> {
    const broker = this.#brokers.get(brokerName)
    const address = brokerName === this.#brokerName ? this.#master : broker?.brokerAddrs.get(LEADER_ID)
    if (address === undefined) throw this.#noMaster(brokerName)
    const cluster = broker?.cluster ?? this.clusterName
    const configs = new Map<string, TopicConfig>()
    const staticTopics = new Set<string>()
    await this.#readTable(address, topicsRequest, 'totalTopicNum', (body) => {
      const { topicConfigTable, topicQueueMappingDetailMap, dataVersion } = TopicConfigWrapper.decode(body)
      for (const config of topicConfigTable.values()) configs.set(config.topicName, topicFromBody(config))
      for (const topic of topicQueueMappingDetailMap.keys()) staticTopics.add(topic)
      return { rows: topicConfigTable.size, dataVersion }
    })
    for (const own of topicsNamedAfter({ brokerName, clusterName: cluster })) configs.delete(own)
    const described = await this.call(mirrorOperations.describeMirrorSource, {}, address).catch(unlessUnsupported)
    // RocketMQ's system topics depend on its version and its settings, and it lets nobody fence them.
    if (described === undefined) for (const topic of await this.#systemTopics(address)) configs.delete(topic)
    const reducedTopics =
      described?.reducedTopics && new Map(described.reducedTopics.map((one) => [one.topic, one.queues]))
    return { configs, staticTopics: new Set([...staticTopics, ...(described?.staticTopics ?? [])]), reducedTopics }
  }

  async groups(): Promise<ReadonlyMap<string, SubscriptionGroup>> {
    const groups = new Map<string, SubscriptionGroup>()
    const code = RequestCode.GET_ALL_SUBSCRIPTIONGROUP_CONFIG
    const request = (groupSeq: number) => ({ code, header: { groupSeq, maxGroupNum: TABLE_PAGE_ROWS } })
    await this.#readTable(this.#address, request, 'totalGroupNum', (body) => {
      const { subscriptionGroupTable, dataVersion } = SubscriptionGroupWrapper.decode(body)
      for (const group of subscriptionGroupTable.values()) groups.set(group.groupName, groupFromBody(group))
      return { rows: subscriptionGroupTable.size, dataVersion }
    })
    return groups
  }

  async requestModes(): ReturnType<MirrorSource['requestModes']> {
    const response = await this.#succeed({ code: RequestCode.GET_ALL_MESSAGE_REQUEST_MODE }).catch(unlessUnsupported)
    if (response === undefined || response.body.length === 0) return []
    return [...MessageRequestModeSerializeWrapper.decode(response.body).messageRequestModeMap.values()].flatMap(
      (byGroup) =>
        Array.from(byGroup.values(), ({ topic, consumerGroup: group, mode, popShareQueueNum }) => {
          return { topic, group, mode: mode === 'POP' ? 'POP' : 'PULL', popShareQueueNum } as const
        }),
    )
  }

  async offsets(): Promise<SourceOffsets> {
    const { body } = await this.#succeed({ code: RequestCode.GET_ALL_CONSUMER_OFFSET })
    return ConsumerOffsetSerializeWrapper.decode(body).offsetTable
  }

  async users(): ReturnType<MirrorSource['users']> {
    const { body } = await this.#succeed({ code: RequestCode.AUTH_LIST_USER })
    return (body.length === 0 ? [] : UserInfoList.decode(body)).map(({ username = '', ...user }) => ({
      username,
      ...user,
    }))
  }

  async acls(): ReturnType<MirrorSource['acls']> {
    const { body } = await this.#succeed({ code: RequestCode.AUTH_LIST_ACL })
    return body.length === 0 ? [] : AclInfoList.decode(body)
  }

  async end({ topic, queueId }: Queue): Promise<number> {
    const { fields } = await this.#succeed({ code: RequestCode.GET_MAX_OFFSET, header: { topic, queueId } })
    return count(OffsetResponseHeader.decode(fields).offset)
  }

  async read(queue: Queue, queueOffset: number, maxCount = PAGE.maxCount): Promise<SourcePage> {
    const first = await this.#pull(queue, queueOffset, maxCount)
    if (first === undefined) return this.#view(queue, queueOffset, maxCount)
    const step = first.next - queueOffset
    if (first.messages.length === 0 || first.messages.length >= maxCount) return first
    const bytes = first.messages.reduce((sum, { size }) => sum + size, 0)
    const pulls = Math.min(
      PULLS_MAX,
      Math.ceil((first.max - first.next) / step),
      Math.floor(Math.min(PAGE.maxBytes / bytes, maxCount / step)) - 1,
    )
    const starts = Array.from({ length: Math.max(0, pulls) }, (_, at) => first.next + at * step)
    const pages = await Promise.all(starts.map((start) => this.#pull(queue, start, step)))
    const messages = [...first.messages]
    let { next, max } = first
    for (const [at, page] of pages.entries()) {
      if (page === undefined || (starts[at] ?? 0) > next || page.min > next || page.next <= next) break
      messages.push(...page.messages.filter((message) => message.queueOffset >= next))
      ;({ next, max } = page)
    }
    return { min: first.min, max, next, messages }
  }

  async wait(queue: Queue, queueOffset: number): Promise<number | undefined> {
    let waiter = this.#waiters.find((one) => one.count < WAITS_PER_CONNECTION)
    if (waiter === undefined && (this.#isClosed || this.#waiters.length === WAIT_CONNECTIONS_MAX)) return undefined
    if (waiter === undefined) {
      waiter = { client: this.#newClient(), count: 0 }
      this.#waiters.push(waiter)
    }
    waiter.count++
    try {
      const startMs = this.#clock.monotonicMs()
      const request = pullRequest(queue, queueOffset, 1, WAIT_MS)
      const { code, fields } = await waiter.client.invoke(this.#address, request, WAIT_MS + TRANSFER_TIMEOUT_MS)
      if (!PULLED.has(code)) return undefined
      const end = count(PullMessageResponseHeader.decode(fields).maxOffset)
      // Report no result if the wait ended early without a message. The broker may not support long polling, and the
      // caller must not ask it again at once.
      return end <= queueOffset && this.#clock.monotonicMs() - startMs < WAIT_MS / 2 ? undefined : end
    } finally {
      waiter.count--
    }
  }

  async call<Input, Result>(
    operation: Operation<Input, Result>,
    request: Input,
    address = this.#address,
  ): Promise<Result> {
    const header = { operation: operation.name }
    const { body } = await this.#succeed(
      { code: RaftmqCode.CALL_OPERATION, header, body: Buffer.from(JSON.stringify(request)) },
      TRANSFER_TIMEOUT_MS,
      address,
    )
    const result: unknown = JSON.parse(body.toString()) ?? undefined
    if (!operation.result(result)) throw malformed(`the result of ${operation.name}`)
    return result
  }

  async updateTopic(config: TopicConfig): Promise<void> {
    const request = updateRequest(config)
    const master = this.#address
    const slaves = [...(this.#brokers.get(this.#brokerName)?.brokerAddrs.values() ?? [])].filter(
      (address) => address !== master,
    )
    await this.#succeed(request)
    await Promise.allSettled(slaves.map((address) => this.#succeed(request, 1_000, address)))
  }

  /**
   * RocketMQ 5.x parses the attributes after it has checked the user and the topic, and before it changes anything, so
   * a malformed one makes the request a dry run. 4.9 has no attributes, and stores the configuration that it already
   * has.
   */
  async checkTopicUpdate(config: TopicConfig): Promise<void> {
    const address = this.#address
    const response = await this.#client.invoke(address, updateRequest(config, MALFORMED_ATTRIBUTE), TRANSFER_TIMEOUT_MS)
    if (response.code !== ResponseCode.SUCCESS && response.remark?.includes(MALFORMED_ATTRIBUTE) !== true) {
      throw failureOf(address, response)
    }
  }

  async settings(): Promise<ReadonlyMap<string, string>> {
    const { body } = await this.#succeed({ code: RequestCode.GET_BROKER_CONFIG })
    const { entries } = parseRemoteProperties(body.toString(), 'the configuration of the source')
    return new Map(entries.map(({ key, value }) => [key, value]))
  }

  async runtime(): Promise<ReadonlyMap<string, string>> {
    return KvTable.decode((await this.#succeed({ code: RequestCode.GET_BROKER_RUNTIME_INFO })).body).table
  }

  async delayOffsets(): Promise<ReadonlyMap<number, number>> {
    return DelayOffsetSerializeWrapper.decode((await this.#succeed({ code: RequestCode.GET_ALL_DELAY_OFFSET })).body)
      .offsetTable
  }

  /** The layout is that of RocketMQ TimerCheckpoint.encode. */
  async timerProgress(): ReturnType<StockBroker['timerProgress']> {
    if ((await this.settings()).get('timerWheelEnable') !== 'true') return undefined
    const { body } = await this.#succeed({ code: RequestCode.GET_TIMER_CHECK_POINT })
    if (body.length < 24) throw malformed('the timer checkpoint')
    return { readTimeMs: Number(body.readBigInt64BE(0)), queueOffset: Number(body.readBigInt64BE(16)) }
  }

  close(): void {
    this.#isClosed = true
    for (const client of this.#clients) client.close()
  }

  get #clients(): RemotingClient[] {
    return [this.#client, ...this.#waiters.map(({ client }) => client)]
  }

  get #address(): string {
    if (this.#master === undefined) throw this.#noMaster(this.#brokerName)
    return this.#master
  }

  #noMaster(brokerName: string): Error {
    return remotingErrors.create(
      'REMOTING_CONNECT_FAILED',
      `the name servers of the source list no master of broker ${brokerName}`,
    )
  }

  #disconnect(reason: string): void {
    for (const client of this.#clients) if (this.#master !== undefined) client.disconnect(this.#master, reason)
  }

  async #listBrokers(): Promise<undefined> {
    let failure: unknown
    let hasResponse = false
    for (const address of this.#namesrvs) {
      try {
        const { body } = await this.#succeed({ code: RequestCode.GET_BROKER_CLUSTER_INFO }, TIMEOUT_MS, address)
        this.#brokers = ClusterInfo.decode(body).brokerAddrTable
        hasResponse = true
        // Another name server may know the brokers that have not registered with this one.
        if (this.#brokers.size === 0) continue
        this.#namesrvs = [address, ...this.#namesrvs.filter((other) => other !== address)]
        return undefined
      } catch (error) {
        this.#client.closeIfUnresponsive(address, TIMEOUT_MS)
        failure = error
      }
    }
    if (hasResponse) return undefined
    throw toError(failure)
  }

  async #systemTopics(address: string): Promise<Iterable<string>> {
    const { body } = await this.#succeed(
      { code: RequestCode.GET_SYSTEM_TOPIC_LIST_FROM_BROKER },
      TRANSFER_TIMEOUT_MS,
      address,
    )
    return TopicList.decode(body).topicList
  }

  async #succeed(request: Request, timeoutMs = TRANSFER_TIMEOUT_MS, address = this.#address): Promise<RemotingCommand> {
    const response = await this.#client.invoke(address, request, timeoutMs)
    if (response.fields.get(STALE) === 'true') throw new Error(`${address} has no leader, so its response may be stale`)
    if (response.code !== ResponseCode.SUCCESS) throw failureOf(address, response)
    if (address === this.#master) this.respondedMs = this.#clock.monotonicMs()
    return response
  }

  /** A broker without paging returns the whole table. `add` returns the size and version of a page. */
  async #readTable(
    address: string,
    request: (from: number) => Request,
    totalField: string,
    add: (body: Buffer) => { readonly rows: number; readonly dataVersion: DataVersion },
  ): Promise<void> {
    let version: DataVersion | undefined
    for (let from = 0, total = 1; from < total;) {
      const { body, fields } = await this.#succeed(request(from), TRANSFER_TIMEOUT_MS, address)
      const { rows, dataVersion } = add(body)
      // If the table changes between pages, rows could be skipped, and the mirror would take them for deleted.
      if (!sameDataVersion((version ??= dataVersion), dataVersion)) {
        throw busy('a table of the source changed while it was read')
      }
      total = rows === 0 ? 0 : Math.min(TABLE_ROWS_MAX, Number(fields.get(totalField) ?? 0))
      from += rows
    }
  }

  /** Undefined if the topic cannot be pulled. */
  async #pull(queue: Queue, queueOffset: number, maxCount: number): Promise<SourcePage | undefined> {
    const response = await this.#client.invoke(
      this.#address,
      pullRequest(queue, queueOffset, maxCount, 0),
      TRANSFER_TIMEOUT_MS,
    )
    if (NOT_PULLABLE.has(response.code)) return undefined
    if (!PULLED.has(response.code)) throw failureOf(this.#address, response)
    const { minOffset, maxOffset, nextBeginOffset } = PullMessageResponseHeader.decode(response.fields)
    const min = count(minOffset)
    const max = count(maxOffset)
    const messages = messagesOf(queue, response.body, queueOffset)
    // Only these responses have examined the messages up to `nextBeginOffset`. Any other redirects the pull, and says
    // nothing about the messages in between.
    const hasRead = response.code === ResponseCode.SUCCESS || response.remark === 'NO_MATCHED_MESSAGE'
    const next = Math.max(hasRead ? count(nextBeginOffset) : queueOffset, (messages.at(-1)?.queueOffset ?? -1) + 1)
    return { min, max: hasRead ? Math.max(max, next) : max, next, messages }
  }

  /** Reads messages by their offsets in the log, which works whatever the configuration of their topic. */
  async #view(queue: Queue, queueOffset: number, maxCount: number): Promise<SourcePage> {
    const { topic, queueId } = queue
    const max = await this.end(queue)
    const { fields } = await this.#succeed({ code: RequestCode.GET_MIN_OFFSET, header: { topic, queueId } })
    const min = count(OffsetResponseHeader.decode(fields).offset)
    if (queueOffset < min || queueOffset >= max) return { min, max, next: queueOffset, messages: [] }
    const entriesOf = async (limit: number) => {
      const header = { topic, queueId, index: queueOffset, count: Math.min(limit, max - queueOffset) }
      const { body } = await this.#succeed({ code: RequestCode.QUERY_CONSUME_QUEUE, header })
      return body.length === 0 ? [] : QueryConsumeQueueResponseBody.decode(body).queueData.slice(0, limit)
    }
    // RaftMQ reports each queue offset in a gap as an entry of size 0.
    let entries = await entriesOf(Math.min(maxCount, VIEWS_MAX))
    if (entries[0]?.physicSize === 0) entries = await entriesOf(GAP_ENTRIES_MAX)
    const units: (typeof entries)[number][] = []
    let bytes = 0
    let examined = 0
    for (const entry of entries) {
      bytes += entry.physicSize
      if (units.length >= Math.min(maxCount, VIEWS_MAX) || (bytes > PAGE.maxBytes && units.length > 0)) break
      if (entry.physicSize > 0) units.push(entry)
      examined++
    }
    const records = await Promise.all(
      units.map(
        async ({ physicOffset: offset }) =>
          (await this.#succeed({ code: RequestCode.VIEW_MESSAGE_BY_ID, header: { topic, offset } })).body,
      ),
    )
    const messages = messagesOf(queue, Buffer.concat(records), queueOffset)
    const gapEnd = examined > units.length ? queueOffset + examined : queueOffset
    const next = Math.max(gapEnd, (messages.at(-1)?.queueOffset ?? -1) + 1)
    return { min, max: Math.max(max, next), next, messages }
  }
}

function updateRequest(config: TopicConfig, attributes?: string): Request {
  const { topicName: topic, attributes: _attributes, peakQueueNums: _peak, ...fields } = config
  const header = { topic, defaultTopic: SystemTopic.autoCreate, ...fields, attributes }
  return { code: RequestCode.UPDATE_AND_CREATE_TOPIC, header }
}

function pullRequest({ topic, queueId }: Queue, queueOffset: number, maxMsgNums: number, waitMs: number): Request {
  const sysFlag = PullFlag.subscription | (waitMs > 0 ? PullFlag.suspend : 0)
  const filter = { subscription: '*', expressionType: 'TAG', subVersion: 0 }
  const position = { consumerGroup: MIRROR_GROUP, topic, queueId, queueOffset, commitOffset: 0 }
  const header = {
    ...position,
    ...filter,
    sysFlag,
    maxMsgNums,
    maxMsgBytes: PAGE.maxBytes,
    suspendTimeoutMillis: waitMs,
  }
  return { code: RequestCode.PULL_MESSAGE, header }
}

/**
 * The messages of a response from `from` on, with inner batches unpacked. Throws unless they are of `queue` and in
 * order.
 */
function messagesOf(queue: Queue, records: Buffer, from: number): StoredMessage[] {
  const messages: StoredMessage[] = []
  for (let at = 0; at < records.length;) {
    const record = decodeRecord(records, at)
    const isBatch = (record.sysFlag & SysFlag.innerBatch) !== 0
    const members = isBatch
      ? stockMessagesOf(records.subarray(at, at + record.size)).map((one) => decodeRecord(one, 0))
      : [record]
    at += record.size
    for (const message of members) {
      if (message.queueOffset < from) continue
      const isInOrder =
        message.queueOffset > (messages.at(-1)?.queueOffset ?? -1) &&
        takesQueueOffset(message.sysFlag & ~SysFlag.survivor)
      if (message.topic !== queue.topic || message.queueId !== queue.queueId || !isInOrder) {
        throw malformed(`a message of queue ${queue.queueId} of ${queue.topic}`)
      }
      messages.push(message)
    }
  }
  return messages
}

function count(value: number): number {
  if (!Number.isSafeInteger(value)) throw malformed(`the queue offset ${value}`)
  // RocketMQ reports -1 for a queue that has never had a message.
  return Math.max(0, value)
}

const malformed = (what: string): Error => brokerError('BROKER_REJECTED', `the source has sent invalid data: ${what}`)

function failureOf(address: string, { code, remark = '' }: RemotingCommand): Error {
  const message = `${address} responded with ${responseCodeName(code)}: ${remark.slice(0, 300)}`
  return brokerError(ERROR_CODES[code] ?? 'BROKER_REJECTED', message)
}

function unlessUnsupported(error: unknown): undefined {
  if (errorCode(error) !== 'BROKER_UNSUPPORTED') throw error
  return undefined
}

function dialerOf({
  servername,
  rejectUnauthorized = true,
  ca,
  cert,
  key,
}: NonNullable<SourceAccess['tls']>): Sockets['connect'] {
  try {
    if ((cert === undefined) !== (key === undefined)) throw new Error('a certificate and its key must be set together')
    if (ca !== undefined) certificateOf(ca)
    const context = fixedContext({
      ...(ca !== undefined && { ca }),
      ...(cert !== undefined && key !== undefined && { cert, key }),
    })
    return createTlsDialer({
      context,
      tlsOptions: { rejectUnauthorized, ...(servername !== undefined && { servername }) },
    })
  } catch (error) {
    throw brokerError('BROKER_INVALID_PARAMETER', `the TLS settings of the source are invalid: ${errorMessage(error)}`)
  }
}

const topicsRequest = (topicSeq: number) => ({
  code: RequestCode.GET_ALL_TOPIC_CONFIG,
  header: { topicSeq, maxTopicNum: TABLE_PAGE_ROWS },
})
