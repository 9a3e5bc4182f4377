/**
 * Replies to request messages (RocketMQ ReplyMessageProcessor). A reply is pushed to the waiting producer, through whichever
 * node holds its connection, and then stored.
 */
import { parseProperties, type Properties } from '../../message/properties.ts'
import type { Clock } from '../../lib/clock.ts'
import type { Random } from '../../lib/prng.ts'
import { offsetMessageIds } from '../../message/message-id.ts'
import { encodeProperties, PropertyName } from '../../message/properties.ts'
import type { RecordDraft } from '../../message/record.ts'
import { withTransactionType } from '../../message/sys-flag.ts'
import { topicNameError, isSendForbidden } from '../../message/topic-name.ts'
import type { Handlers } from '../api/broker-api.ts'
import type { ClientSession } from '../api/context.ts'
import type { SendRequest } from '../api/shapes.ts'
import { brokerError } from '../common/errors.ts'
import type { BrokerIdentity } from '../common/identity.ts'
import type { Proposals, Stored } from '../common/ports.ts'
import type { AutoCreate } from '../metadata/auto-create.ts'
import type { TopicConfig } from '../metadata/topics.ts'
import type { Admission } from '../replication/admission.ts'
import type { ClientRelay } from '../sessions/client-relay.ts'
import type { Clients } from '../sessions/clients.ts'
import { type BrokerStats, putCountsOf } from '../stats/broker-stats.ts'
import { bornHost } from './send.ts'

export interface ReplyDeps {
  readonly autoCreate: Pick<AutoCreate, 'topicOfSend'>
  readonly clients: Pick<Clients, 'producer'>
  readonly relay: Pick<ClientRelay, 'query'>
  readonly proposals: Pick<Proposals, 'records'>
  readonly admission: Admission
  readonly stats: Pick<BrokerStats, 'put' | 'putFailed'>
  readonly identity: BrokerIdentity
  readonly random: Random
  readonly clock: Clock
  readonly options: { readonly maxMessageSize: number; readonly storeReplyMessageEnable: boolean }
}

/** RocketMQ Broker2Client.callClient. */
const PUSH_TIMEOUT_MS = 10_000

export function replyHandlers(deps: ReplyDeps): Pick<Handlers, 'sendReply'> {
  const { identity, clock, options } = deps
  const messageId = offsetMessageIds(identity.storeHost)

  return {
    async sendReply(request, { session }) {
      const topic = await checkedTopic(request)
      if (request.body.length > options.maxMessageSize) {
        throw brokerError(
          'BROKER_MESSAGE_ILLEGAL',
          `the message body exceeds maxMessageSize (${options.maxMessageSize} bytes)`,
        )
      }
      const queueId = request.queueId < 0 ? deps.random.integer(0, topic.writeQueueNums - 1) : request.queueId
      const properties = parseProperties(request.properties ?? '')
      const draft: RecordDraft = {
        topic: topic.topicName,
        queueId,
        flag: request.flag ?? 0,
        // A record marked as a half message would get no queue entry and leave a gap.
        sysFlag: withTransactionType(request.sysFlag ?? 0, 0),
        bornTimestampMs: request.bornMs,
        bornHost: bornHost(session),
        storeHost: identity.storeHost,
        reconsumeTimes: request.reconsumeTimes ?? 0,
        preparedTransactionOffset: 0,
        body: request.body,
        properties: encodeProperties(properties),
      }
      // Pushed before admission, so that an unresponsive client does not block sends.
      const deliveryError = await push(request, session, properties)
      // As in RocketMQ, only the delivery decides the outcome.
      const stored = options.storeReplyMessageEnable ? await store(draft).catch(() => undefined) : undefined
      return {
        messageId: stored === undefined ? '0' : messageId(stored.offset),
        queueId,
        queueOffset: stored?.queueOffset ?? 0,
        deliveryError,
      }
    },
  }

  /** RocketMQ msgCheck. */
  async function checkedTopic({
    topic: name,
    queueId,
    defaultTopic,
    defaultTopicQueueNums: queueNums,
  }: SendRequest): Promise<TopicConfig> {
    const problem = topicNameError(name)
    if (problem !== undefined) throw brokerError('BROKER_INVALID_PARAMETER', problem)
    const topic = await deps.autoCreate.topicOfSend({ topic: name, defaultTopic, queueNums, sysFlag: 0 })
    if (topic === undefined)
      throw brokerError('BROKER_TOPIC_NOT_EXIST', `topic[${name}] not exist, apply first please!`)
    if (isSendForbidden(name) || topic.writeQueueNums === 0) {
      throw brokerError('BROKER_NO_PERMISSION', `the topic[${name}] sending message is forbidden`)
    }
    if (queueId >= Math.max(topic.writeQueueNums, topic.readQueueNums)) {
      throw brokerError('BROKER_INVALID_PARAMETER', `request queueId[${queueId}] is illegal`)
    }
    return topic
  }

  /** Resolves with RocketMQ's error text if the producer did not receive the reply. */
  async function push(
    request: SendRequest,
    session: ClientSession,
    properties: Properties,
  ): Promise<string | undefined> {
    const clientId = properties.get(PropertyName.REPLY_TO_CLIENT)
    if (clientId === undefined) return `reply message properties[${PropertyName.REPLY_TO_CLIENT}] is null`
    const member = deps.clients.producer(clientId)
    if (member === undefined) return `push reply message fail, channel of <${clientId}> not found.`
    const storeMs = clock.nowMs()
    const pushed = new Map(properties).set(PropertyName.PUSH_REPLY_TIME, String(storeMs))
    const message = { ...request, properties: encodeProperties(pushed).toString() }
    const query = {
      kind: 'deliverReply',
      message,
      bornAddress: session.remoteAddress,
      storeAddress: identity.address,
      storeMs,
    } as const
    const reply = await deps.relay.query(member, query, PUSH_TIMEOUT_MS).catch(() => undefined)
    return reply?.status === 0 ? undefined : `push reply message to ${clientId}fail.`
  }

  function store(draft: RecordDraft): Promise<Stored | undefined> {
    return new Promise((resolve) => {
      deps.admission.enter()
      deps.proposals.records([draft], (_error, stored) => {
        deps.admission.leave()
        if (stored === undefined) deps.stats.putFailed()
        else deps.stats.put(putCountsOf(draft))
        resolve(stored?.[0])
      })
    })
  }
}
