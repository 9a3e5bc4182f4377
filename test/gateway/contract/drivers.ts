/** The ways to reach a broker that the contract suite covers. A new gateway adds a driver here. */
import { type BrokerErrorCode, brokerError } from '../../../src/broker/foundation/common/errors.ts'
import type { Receipt, ConsumerInfo } from '../../../src/broker/foundation/api/shapes.ts'
import { type StoredMessage, decodeRecords } from '../../../src/message/record.ts'
import type {
  ClientSession,
  ClientEvent,
  ClientQuery,
  ClientReply,
} from '../../../src/broker/foundation/api/context.ts'
import { ConsumerGroupRequestHeader } from '../../../src/remoting/headers/client.ts'
import type { RunningBroker } from '../../../src/server/running-broker.ts'
import { callAsync, type OperationName, type RequestOf } from '../../../testkit/operations.ts'
import { topicConfig } from '../../../src/broker/foundation/metadata/topics.ts'
import { subscriptionGroup } from '../../../src/broker/foundation/metadata/subscription-groups.ts'
import { ResponseCode, RequestCode, PullFlag } from '../../../src/remoting/codes.ts'
import { route, Router, type Request } from '../../../src/remoting/route.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { RemotingClient } from '../../../src/remoting/client.ts'
import { systemClock } from '../../../src/lib/clock.ts'
import type { RemotingCommand } from '../../../src/remoting/command.ts'
import { LockBatchResponseBody } from '../../../src/remoting/bodies/queue.ts'
import { GetConsumerListByGroupResponseBody } from '../../../src/remoting/bodies/client.ts'

export interface Queue {
  readonly topic: string
  readonly group: string
}

export interface Delivery {
  readonly bodies: readonly string[]
  readonly receipt: Receipt
}

/** One client connection. Every method uses queue 0 and rejects with a `BROKER_*` code. */
export interface Driver {
  createTopic(topic: string): Promise<unknown>
  createGroup(group: string): Promise<unknown>
  send(
    topic: string,
    body: string,
    properties?: string,
  ): Promise<{ readonly queueOffset: number; readonly messageId: string }>
  endTransaction(
    half: { readonly offset: number; readonly queueOffset: number },
    outcome: 'commit' | 'rollback',
  ): Promise<unknown>
  pull(
    queue: Queue,
    queueOffset: number,
    options?: { readonly waitMs?: number; readonly tags?: string },
  ): Promise<StoredMessage[]>
  deadLetter(group: string, offset: number): Promise<unknown>
  commitOffset(queue: Queue, queueOffset: number): Promise<unknown>
  committedOffset(queue: Queue): Promise<number>
  pop(queue: Queue, invisibleMs: number): Promise<Delivery>
  ack(queue: Queue, queueOffset: number, receipt: Receipt): Promise<unknown>
  changeInvisibility(queue: Queue, queueOffset: number, receipt: Receipt, invisibleMs: number): Promise<unknown>
  /** Resolves with whether the client holds the lock. */
  lock(queue: Queue, clientId: string): Promise<boolean>
  join(queue: Queue, clientId: string): Promise<unknown>
  consumerIds(group: string): Promise<readonly string[]>
  /** The groups of the rebalance notifications received so far; undefined if the protocol has none. */
  readonly rebalances: readonly string[] | undefined
  close(): void | Promise<void>
}

export const PASSWORD = 'secret'
export const BROKER_NAME = 'broker-a'
const PRODUCER_GROUP = 'producers'

const bodiesOf = (records: Buffer): string[] => decodeRecords(records).map(({ body }) => body.toString())

function consumerInfo({ topic, group }: Queue): ConsumerInfo {
  const subscription = {
    topic,
    expressionType: 'TAG',
    subString: '*',
    subVersion: 1,
    tagsSet: [],
    codeSet: [],
    classFilterMode: false,
  }
  return {
    groupName: group,
    consumeType: 'CONSUME_PASSIVELY',
    messageModel: 'CLUSTERING',
    subscriptionDataSet: [subscription],
    unitMode: false,
  }
}

export class TestSession implements ClientSession {
  readonly remoteHost = '10.1.2.3'
  readonly remotePort = 4567
  readonly remoteAddress = '10.1.2.3:4567'
  readonly isForwarded = false
  readonly rebalances: string[] = []
  readonly #listeners: (() => void)[] = []
  closed = false

  onClose(listener: () => void): void {
    this.#listeners.push(listener)
  }

  notify(event: ClientEvent): void {
    if (event.kind === 'rebalance') this.rebalances.push(event.group)
  }

  /** Echoes the kind of the query. */
  query({ kind }: ClientQuery): Promise<ClientReply> {
    return Promise.resolve({ status: 0, fields: {}, body: Buffer.from(kind) })
  }

  close(): void {
    this.closed = true
    for (const listener of this.#listeners.splice(0)) listener()
  }
}

export function apiDriver({ api }: RunningBroker, username: string): Driver {
  const session = new TestSession()
  const call = <Name extends OperationName>(operation: Name, request: RequestOf<Name>) =>
    callAsync(api, operation, { principal: { username }, session }, request)
  const queueId = 0
  return {
    createTopic: (topic) =>
      call('updateTopics', { topics: [topicConfig(topic, { readQueueNums: 1, writeQueueNums: 1, perm: 6 })] }),
    createGroup: (group) => call('updateGroups', { groups: [subscriptionGroup(group)] }),
    send: (topic, body, properties) =>
      call('send', { topic, queueId, body: Buffer.from(body), properties, bornMs: Date.now() }),
    endTransaction: (half, outcome) => call('endTransaction', { ...half, producerGroup: PRODUCER_GROUP, outcome }),
    async pull(queue, queueOffset, { waitMs, tags = '*' } = {}) {
      const { slices } = await call('pull', {
        ...queue,
        queueId,
        queueOffset,
        maxCount: 32,
        waitMs,
        filter: { expression: tags },
      })
      return decodeRecords(Buffer.concat(slices))
    },
    deadLetter: (group, offset) => call('sendBack', { group, offset, delayLevel: -1 }),
    commitOffset: (queue, queueOffset) => call('commitOffset', { ...queue, queueId, queueOffset }),
    committedOffset: (queue) => call('getConsumerOffset', { ...queue, queueId, committedOnly: true }),
    async pop(queue, invisibleMs) {
      const { slices, queues, popTimeMs } = await call('pop', { ...queue, queueId: -1, maxCount: 32, invisibleMs })
      return {
        bodies: bodiesOf(Buffer.concat(slices)),
        receipt: { start: queues[0]?.start ?? 0, popTimeMs, ordered: false },
      }
    },
    ack: (queue, queueOffset, receipt) => call('ack', { ...queue, queueId, queueOffset, receipt }),
    changeInvisibility: (queue, queueOffset, receipt, invisibleMs) =>
      call('changeInvisibility', { ...queue, queueId, queueOffset, receipt, invisibleMs }),
    lock: async ({ topic, group }, clientId) =>
      (await call('lockQueues', { group, clientId, queues: [{ brokerName: BROKER_NAME, topic, queueId }] })).length > 0,
    join: (queue, clientId) =>
      call('heartbeat', {
        clientId,
        language: 0,
        version: 479,
        address: session.remoteAddress,
        producerGroups: [],
        consumers: [consumerInfo(queue)],
        withoutSubscriptions: false,
      }),
    consumerIds: (group) => call('listConsumerIds', { group }),
    rebalances: session.rebalances,
    close: () => session.close(),
  }
}

const ERROR_CODES: ReadonlyMap<number, BrokerErrorCode> = new Map([
  [ResponseCode.NO_PERMISSION, 'BROKER_NO_PERMISSION'],
  [ResponseCode.TOPIC_NOT_EXIST, 'BROKER_TOPIC_NOT_EXIST'],
  [ResponseCode.SYSTEM_BUSY, 'BROKER_BUSY'],
  [ResponseCode.QUERY_NOT_FOUND, 'BROKER_NOT_FOUND'],
  [ResponseCode.MESSAGE_ILLEGAL, 'BROKER_MESSAGE_ILLEGAL'],
])
const NOT_ERRORS: ReadonlySet<number> = new Set([
  ResponseCode.SUCCESS,
  ResponseCode.PULL_NOT_FOUND,
  ResponseCode.POLLING_TIMEOUT,
])

const of = ({ topic, group }: Queue) => ({ topic, consumerGroup: group, queueId: 0 })

const extraInfo = ({ start, popTimeMs }: Receipt): string => `${start} ${popTimeMs} 0 0 0 ${BROKER_NAME} 0`

export function remotingDriver({ listenAddress }: RunningBroker, accessKey: string): Driver {
  const rebalances: string[] = []
  const onRebalance = route({
    code: RequestCode.NOTIFY_CONSUMER_IDS_CHANGED,
    request: ConsumerGroupRequestHeader,
    handle: ({ consumerGroup }) => void rebalances.push(consumerGroup),
  })
  const router = new Router({ routes: [onRebalance], log: silentLog })
  const client = new RemotingClient({
    clock: systemClock,
    log: silentLog,
    router,
    credentials: { accessKey, secretKey: PASSWORD },
  })
  async function invoke(code: number, header: Request['header'], body: string | object = ''): Promise<RemotingCommand> {
    const request = { code, header, body: Buffer.from(typeof body === 'string' ? body : JSON.stringify(body)) }
    const response = await client.invoke(`127.0.0.1:${listenAddress.port}`, request, 60_000)
    if (NOT_ERRORS.has(response.code)) return response
    throw brokerError(ERROR_CODES.get(response.code) ?? 'BROKER_REJECTED', response.remark ?? '')
  }
  return {
    createTopic: (topic) =>
      invoke(RequestCode.UPDATE_AND_CREATE_TOPIC, { topic, readQueueNums: 1, writeQueueNums: 1, perm: 6 }),
    createGroup: (groupName) => invoke(RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP, {}, { groupName }),
    async send(topic, body, properties) {
      const { fields } = await invoke(
        RequestCode.SEND_MESSAGE,
        { topic, queueId: 0, sysFlag: 0, flag: 0, bornTimestamp: Date.now(), properties },
        body,
      )
      return { queueOffset: Number(fields.get('queueOffset')), messageId: fields.get('msgId') ?? '' }
    },
    endTransaction: ({ offset, queueOffset }, outcome) =>
      invoke(RequestCode.END_TRANSACTION, {
        producerGroup: PRODUCER_GROUP,
        commitLogOffset: offset,
        tranStateTableOffset: queueOffset,
        commitOrRollback: outcome === 'commit' ? 8 : 12,
      }),
    async pull(queue, queueOffset, { waitMs = 0, tags = '*' } = {}) {
      const sysFlag = PullFlag.subscription | (waitMs > 0 ? PullFlag.suspend : 0)
      const header = {
        queueOffset,
        maxMsgNums: 32,
        sysFlag,
        commitOffset: 0,
        suspendTimeoutMillis: waitMs,
        subscription: tags,
        subVersion: 0,
      }
      return decodeRecords((await invoke(RequestCode.PULL_MESSAGE, { ...of(queue), ...header })).body)
    },
    deadLetter: (group, offset) => invoke(RequestCode.CONSUMER_SEND_MSG_BACK, { group, offset, delayLevel: -1 }),
    commitOffset: (queue, commitOffset) => invoke(RequestCode.UPDATE_CONSUMER_OFFSET, { ...of(queue), commitOffset }),
    committedOffset: async (queue) =>
      Number(
        (await invoke(RequestCode.QUERY_CONSUMER_OFFSET, { ...of(queue), setZeroIfNotFound: false })).fields.get(
          'offset',
        ),
      ),
    async pop(queue, invisibleTime) {
      const header = {
        ...of(queue),
        queueId: -1,
        maxMsgNums: 32,
        invisibleTime,
        pollTime: 0,
        bornTime: Date.now(),
        initMode: 0,
      }
      const { body, fields } = await invoke(RequestCode.POP_MESSAGE, header)
      const start = Number(fields.get('startOffsetInfo')?.split(/[ ;]/)[2])
      return { bodies: bodiesOf(body), receipt: { start, popTimeMs: Number(fields.get('popTime')), ordered: false } }
    },
    ack: (queue, offset, receipt) =>
      invoke(RequestCode.ACK_MESSAGE, { ...of(queue), offset, extraInfo: extraInfo(receipt) }),
    changeInvisibility: (queue, offset, receipt, invisibleTime) =>
      invoke(RequestCode.CHANGE_MESSAGE_INVISIBLETIME, {
        ...of(queue),
        offset,
        extraInfo: extraInfo(receipt),
        invisibleTime,
      }),
    async lock({ topic, group }, clientId) {
      const { body } = await invoke(
        RequestCode.LOCK_BATCH_MQ,
        {},
        { consumerGroup: group, clientId, mqSet: [{ brokerName: BROKER_NAME, topic, queueId: 0 }] },
      )
      return LockBatchResponseBody.decode(body).lockOKMQSet.length > 0
    },
    join: (queue, clientID) => invoke(RequestCode.HEART_BEAT, {}, { clientID, consumerDataSet: [consumerInfo(queue)] }),
    consumerIds: async (consumerGroup) =>
      GetConsumerListByGroupResponseBody.decode(
        (await invoke(RequestCode.GET_CONSUMER_LIST_BY_GROUP, { consumerGroup })).body,
      ).consumerIdList,
    rebalances,
    close: () => client.close(),
  }
}

export const drivers: Readonly<Record<string, (node: RunningBroker, username: string) => Driver>> = {
  BrokerApi: apiDriver,
  remoting: remotingDriver,
}
