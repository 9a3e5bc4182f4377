/**
 * What a send becomes in the log: its topic is checked, or made first, and its messages are drafts of records (RocketMQ
 * SendMessageProcessor, AbstractSendMessageProcessor, HookUtils). One way for every request that sends.
 */
import { refusal } from '../../../broker/common/errors.ts'
import type { BrokerIdentity } from '../../../broker/common/identity.ts'
import type { AckWhen } from '../../../broker/common/ports.ts'
import type { AutoCreate } from '../../../broker/metadata/auto-create.ts'
import { checkMessageType, MESSAGE_TYPE } from '../../../broker/metadata/message-types.ts'
import type { QueueLocks } from '../../../broker/metadata/queue-locks.ts'
import { checkGroupOfRetries, groupNotThere } from '../../../broker/metadata/subscription-groups.ts'
import type { TopicConfig, Topics } from '../../../broker/metadata/topics.ts'
import { encodeRecallHandle } from '../../../broker/schedule/recall-handle.ts'
import type { ScheduledMessages } from '../../../broker/schedule/scheduled-messages.ts'
import { bornHost } from '../../../broker/sessions/born-host.ts'
import { halfDraft } from '../../../broker/transaction/half-messages.ts'
import type { Random } from '../../../lib/prng.ts'
import { type BatchDraft, batchDraft, type MessagesDraft } from '../../../message/batch-draft.ts'
import { type BatchPlace, bodyLengthInBatch } from '../../../message/batch.ts'
import { findProperty, PropertyName, parseProperties } from '../../../message/properties.ts'
import { PROPERTIES_BYTES_MAX, type RecordDraft, type RecordHead } from '../../../message/record.ts'
import { SysFlag, transactionType, withTransactionType } from '../../../message/sys-flag.ts'
import { Perm, TopicFlag } from '../../../message/topic-flags.ts'
import {
  isClosedForSend,
  isRetryTopic,
  RETRY_TOPIC_PREFIX,
  SystemTopic,
  topicFault,
} from '../../../message/topic-name.ts'
import type { SendMessageRequestHeader } from '../../../remoting/headers/send.ts'
import type { Call } from '../../../remoting/route.ts'
import { lastProperty, propertyBytes, propertyText, waitsForStore } from './property-text.ts'

type Header = SendMessageRequestHeader
/** What a send brought, and whose it is. */
export interface Sent extends Pick<Call, 'body' | 'connection'> {
  /** Where its batch lies, if that is not all of the body. */
  readonly place?: BatchPlace
}

export interface SendDraftsDeps {
  readonly topics: Topics
  readonly autoCreate: AutoCreate
  readonly locks: Pick<QueueLocks, 'isGroupLocked'>
  readonly identity: BrokerIdentity
  readonly waiting: Pick<ScheduledMessages, 'placed'>
  readonly random: Random
  /** Makes the UNIQ_KEY of a message whose producer made none. */
  readonly uniqueId: () => string
  readonly options: {
    readonly maxMessageSize: number
    readonly brokerPermission: number
    readonly rejectTransactionMessage: boolean
    readonly enableTopicMessageTypeCheck: boolean
  }
}

/** A send that may be stored. */
export interface ReadySend {
  readonly draft: MessagesDraft
  /** What the client is told: of a delayed message, the queue it will be delivered to. */
  readonly queueId: number
  readonly uniqueKey: string | undefined
  readonly recallHandle: string | undefined
  readonly ackWhen: AckWhen
}

export interface SendDrafts {
  /** The topic of the send, checked; undefined where something has to be made first. Throws what refuses the send. */
  ready(header: Header): TopicConfig | undefined
  /** Makes what is missing and resolves with the topic that the message really goes to. */
  prepare(header: Header): Promise<TopicConfig>
  /** `topic` is where the message goes: the one asked for, or the dead-letter topic it was diverted to. */
  of(header: Header, sent: Sent, topic: TopicConfig): ReadySend
}

/** Properties that make a send more than a send. */
// oxlint-disable-next-line no-control-regex -- the separators of encoded properties are control characters
const SPECIAL = /(?:^|\u0002)(?:DELAY|TRAN_MSG|POP_CK|INNER_NUM|TIMER_DELAY_SEC|TIMER_DELAY_MS|TIMER_DELIVER_MS)\u0001/
/** What says of a batch as a whole that it is to wait: RocketMQ's CommitLog takes none. */
// oxlint-disable-next-line no-control-regex -- the separators of encoded properties are control characters
const DELAYED = /(?:^|\u0002)(?:DELAY\u0001[1-9]|TIMER_(?:DELAY_SEC|DELAY_MS|DELIVER_MS)\u0001)/

export function sendDrafts(deps: SendDraftsDeps): SendDrafts {
  const { topics, autoCreate, identity, options } = deps
  const suffix = Buffer.from(
    propertyText([
      [PropertyName.MSG_REGION, identity.regionId],
      [PropertyName.TRACE_ON, String(identity.traceOn)],
      [PropertyName.CLUSTER, identity.clusterName],
    ]),
  )
  return { ready, prepare, of }

  function ready(header: Header): TopicConfig | undefined {
    const topic = topics.get(header.topic)
    if (topic === undefined || isRetryTopic(header.topic)) return undefined
    check(header, topic)
    return topic
  }

  async function prepare(header: Header): Promise<TopicConfig> {
    const fault = topicFault(header.topic)
    if (fault !== undefined) throw refusal('BROKER_INVALID_PARAMETER', fault)
    const isRetry = isRetryTopic(header.topic)
    if (isRetry) checkGroupOfRetries(header.topic)
    const sysFlag = header.unitMode === true ? (isRetry ? TopicFlag.unitSub : TopicFlag.unit) : 0
    const topic =
      (await autoCreate.topicOfSend({
        topic: header.topic,
        defaultTopic: header.defaultTopic,
        queueNums: header.defaultTopicQueueNums,
        sysFlag,
      })) ?? (isRetry ? await retryTopicOf(header, sysFlag) : undefined)
    if (topic === undefined) {
      throw refusal('BROKER_TOPIC_NOT_EXIST', `topic[${header.topic}] not exist, apply first please!`)
    }
    check(header, topic)
    return isRetry && header.batch !== true ? divertToDlq(header, topic) : topic
  }

  async function retryTopicOf(header: Header, sysFlag: number): Promise<TopicConfig | undefined> {
    const group = await autoCreate.group(header.topic.slice(RETRY_TOPIC_PREFIX.length))
    return group === undefined ? undefined : autoCreate.retryTopic({ ...group, retryQueueNums: 1 }, { sysFlag })
  }

  /** A message that was retried too often, or belongs to a group that consumes in order, ends in the group's DLQ. */
  async function divertToDlq(header: Header, topic: TopicConfig): Promise<TopicConfig> {
    const groupName = header.topic.slice(RETRY_TOPIC_PREFIX.length)
    const group = await autoCreate.group(groupName)
    if (group === undefined) throw groupNotThere(groupName)
    const maxTimes = header.maxReconsumeTimes ?? group.retryMaxTimes
    const times = header.reconsumeTimes ?? 0
    // A consumer that gives a message back names its bound; without one it was sent by hand, for a consumer to take it.
    const isGivenBack = times > 0 || header.maxReconsumeTimes !== undefined
    const isOver = times > maxTimes || (isGivenBack && deps.locks.isGroupLocked(groupName))
    return isOver ? autoCreate.dlqTopic(groupName) : topic
  }

  /**
   * RocketMQ msgCheck. A topic's write permission only shapes routes: producers keep sending to a topic that is being drained
   * until they refresh theirs.
   */
  function check(header: Header, topic: TopicConfig): void {
    if ((options.brokerPermission & Perm.write) === 0 && topic.order) {
      throw refusal('BROKER_NO_PERMISSION', `the broker[${identity.ip}] sending message is forbidden`)
    }
    if (isClosedForSend(topic.topicName)) {
      throw refusal('BROKER_NO_PERMISSION', `Sending message to topic[${topic.topicName}] is forbidden.`)
    }
    if (header.queueId >= Math.max(topic.writeQueueNums, topic.readQueueNums)) {
      const queues = `writeQueueNums=${topic.writeQueueNums}, readQueueNums=${topic.readQueueNums}`
      throw refusal(
        'BROKER_INVALID_PARAMETER',
        `request queueId[${header.queueId}] is illegal, TopicConfig [topicName=${topic.topicName}, ${queues}]`,
      )
    }
    if ((header.reconsumeTimes ?? 0) < 0) {
      throw refusal('BROKER_INVALID_PARAMETER', `reconsumeTimes ${header.reconsumeTimes} is less than none`)
    }
    if (topic.attributes[MESSAGE_TYPE] !== undefined && options.enableTopicMessageTypeCheck) {
      checkMessageType(topic, header.properties ?? '')
    }
    if (header.queueId < 0 && topic.writeQueueNums === 0) {
      throw refusal('BROKER_INVALID_PARAMETER', `topic[${topic.topicName}] has no queue to write to`)
    }
  }

  function of(header: Header, sent: Sent, topic: TopicConfig): ReadySend {
    const isDiverted = topic.topicName !== header.topic
    const queueId =
      header.queueId >= 0 && !isDiverted ? header.queueId : deps.random.integer(0, topic.writeQueueNums - 1)
    // Which step of a transaction a record is, the broker says: what a client claims is not stored.
    let sysFlag = withTransactionType(header.sysFlag, 0)
    if (topic.topicFilterType === 'MULTI_TAG') sysFlag |= SysFlag.multiTags
    return header.batch === true
      ? ofBatch(header, sent, topic, { queueId, sysFlag })
      : ofOne(header, sent, topic, { queueId, sysFlag, isDiverted })
  }

  function ofOne(
    header: Header,
    sent: Sent,
    topic: TopicConfig,
    place: { readonly queueId: number; readonly sysFlag: number; readonly isDiverted: boolean },
  ): ReadySend {
    if (sent.body.length > options.maxMessageSize) throw tooLarge()
    let properties = header.properties ?? ''
    if (properties.length > 0 && properties.charCodeAt(properties.length - 1) !== 2) properties += '\u0002'
    const isSpecial = place.isDiverted || isRetryTopic(topic.topicName) || SPECIAL.test(properties)
    if (isSpecial) properties = readSpecial(properties, topic, place)
    let uniqueKey = lastProperty(properties, PropertyName.UNIQ_KEY)
    if (uniqueKey === undefined) {
      uniqueKey = deps.uniqueId()
      properties += `${PropertyName.UNIQ_KEY}\u0001${uniqueKey}\u0002`
    }
    const encoded = propertyBytes(properties, suffix)
    if (encoded.length > PROPERTIES_BYTES_MAX) throw tooLarge()
    let draft: RecordDraft = {
      topic: topic.topicName,
      queueId: place.queueId,
      flag: header.flag,
      sysFlag: place.sysFlag,
      bornTimestampMs: header.bornTimestamp,
      bornHost: bornHost(sent.connection),
      storeHost: identity.storeHost,
      reconsumeTimes: header.reconsumeTimes ?? 0,
      preparedTransactionOffset: 0,
      body: sent.body,
      properties: encoded,
    }
    let ackWhen = ackWhenOf(properties)
    if (isSpecial) {
      const isOfTransaction = isHalf(header, properties)
      // Asked of a half, too: what cannot wait for its time could not be committed, and its producer would not hear of that.
      const placed = deps.waiting.placed(draft)
      draft = isOfTransaction ? halfDraft(draft, uniqueKey) : placed
      if (isOfTransaction) ackWhen = 'applied'
    }
    const recallHandle = recallHandleOf(header, draft, uniqueKey)
    return { draft, queueId: place.queueId, uniqueKey, recallHandle, ackWhen }
  }

  /** What RocketMQ's hooks do with properties that ask for more than storing. */
  function readSpecial(
    text: string,
    topic: TopicConfig,
    place: { readonly sysFlag: number; readonly isDiverted: boolean },
  ): string {
    const properties = parseProperties(text)
    properties.delete(PropertyName.POP_CK)
    // Only the broker assigns a record of a retry topic to another group (`pop/retry-topics.ts`).
    if (isRetryTopic(topic.topicName)) properties.delete(PropertyName.ORIGIN_GROUP)
    if (properties.has(PropertyName.INNER_NUM) && (place.sysFlag & SysFlag.innerBatch) === 0) throw tooLarge()
    if (place.isDiverted) properties.set(PropertyName.DELAY, '-1')
    return propertyText(properties)
  }

  /** Whether the message belongs to a transaction that is not over. Clients before 4.6.1 send such ones back as they are. */
  function isHalf(header: Header, text: string): boolean {
    const properties = parseProperties(text)
    if (properties.get(PropertyName.TRAN_MSG)?.toLowerCase() !== 'true') return false
    const isSentBack =
      (header.reconsumeTimes ?? 0) > 0 && Number.parseInt(properties.get(PropertyName.DELAY) ?? '0', 10) > 0
    if (isSentBack) return false
    if (options.rejectTransactionMessage) {
      throw refusal('BROKER_NO_PERMISSION', `the broker[${identity.ip}] sending transaction message is forbidden`)
    }
    return true
  }

  function ofBatch(
    header: Header,
    sent: Sent,
    topic: TopicConfig,
    place: { readonly queueId: number; readonly sysFlag: number },
  ): ReadySend {
    if (isRetryTopic(header.topic)) {
      throw refusal('BROKER_MESSAGE_ILLEGAL', `batch request does not support retry group ${header.topic}`)
    }
    if (transactionType(header.sysFlag) !== 0 || DELAYED.test(header.properties ?? '')) throw tooLarge()
    const head: RecordHead = {
      topic: topic.topicName,
      queueId: place.queueId,
      sysFlag: place.sysFlag,
      bornTimestampMs: header.bornTimestamp,
      bornHost: bornHost(sent.connection),
      storeHost: identity.storeHost,
      reconsumeTimes: header.reconsumeTimes ?? 0,
      preparedTransactionOffset: 0,
    }
    const draft = batchDraft(head, sent.body, sent.place ?? { start: 0, end: sent.body.length })
    if (sizeOf(draft, sent) > options.maxMessageSize) throw tooLarge()
    const properties = header.properties ?? ''
    const uniqueKey = lastProperty(properties, PropertyName.UNIQ_KEY)
    const ackWhen = ackWhenOf(properties)
    return { draft, queueId: place.queueId, uniqueKey, recallHandle: undefined, ackWhen }
  }

  /** RocketMQ attachRecallHandle. */
  function recallHandleOf({ topic }: Header, draft: RecordDraft, uniqueKey: string): string | undefined {
    if (draft.topic !== SystemTopic.timer || isRetryTopic(topic)) return undefined
    const timestampMs = Number(findProperty(draft.properties, PropertyName.TIMER_OUT_MS)) + 1
    return encodeRecallHandle({ topic, brokerName: identity.brokerName, timestampMs, uniqueKey })
  }

  /** RocketMQ's MESSAGE_ILLEGAL, whatever was too much. */
  function tooLarge(): Error {
    return refusal(
      'BROKER_MESSAGE_ILLEGAL',
      'the message is illegal, maybe msg body or properties length not matched. msg body length limit ' +
        `${options.maxMessageSize}B, msg properties length limit 32KB.`,
    )
  }
}

/**
 * What has to be within `maxMessageSize`: all of a batch that a client made. Of a message that only came together with others it
 * is the body.
 */
function sizeOf({ messages }: BatchDraft, { body, place }: Sent): number {
  if (place === undefined) return body.length
  return messages === 1 ? bodyLengthInBatch(body, place.start) : place.end - place.start
}

const ackWhenOf = (properties: string): AckWhen => (waitsForStore(properties) ? 'byMode' : 'written')
