/**
 * Validates client messages and turns them into record drafts (RocketMQ SendMessageProcessor,
 * AbstractSendMessageProcessor, HookUtils). Error messages are RocketMQ's, because clients and tools match on them.
 */
import { Buffer } from 'node:buffer'
import { createHash } from 'node:crypto'
import { Perm } from '../../../domain/topic-flags.ts'
import type { BatchRange } from '../../../message/batch.ts'
import {
  parseProperties,
  type Properties,
  PropertyName,
  findProperty,
  nameSet,
  propertyText,
} from '../../../message/properties.ts'
import {
  type RecordHead,
  PROPERTIES_BYTES_MAX,
  SENT_PROPERTIES_BYTES_MAX,
  type RecordDraft,
  type Host,
} from '../../../message/record.ts'
import { SysFlag } from '../../../message/sys-flag.ts'
import {
  isDlqTopic,
  isRetryTopic,
  isSendForbidden,
  MQTT_TOPIC,
  sendBackGroupOf,
  SystemTopic,
} from '../../../message/topic-name.ts'
import type { SendRequest } from '../../foundation/api/shapes.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { messageKey } from '../deduplication/message-key.ts'
import { markDiverted } from '../delivery/dead-letters.ts'
import { checkMessageType } from '../../foundation/metadata/message-types.ts'
import { isBatchQueue, isCompacted, isLiteTopic, type TopicConfig } from '../../foundation/metadata/topics.ts'
import { type ScheduledMessages, TIMER_PROPERTIES } from '../schedule/scheduled-messages.ts'
import { halfDraft } from '../transaction/half-messages.ts'
import { BROKER_SYS_FLAGS, propertiesFrom, removeUntrusted, type Sender } from '../../../message/trust.ts'
import { JmsProperty } from '../../../message/jms-properties.ts'
import { acceptListings } from './listings.ts'
import { isReturn } from './returned-messages.ts'
import { decompressed } from './batch-work.ts'
import type { PreparedSend } from './prepared-send.ts'
import { keepsPriority, queueOfPriority } from './priorities.ts'
import { checksType, illegalMessage, leavesNoRoom, requireKey, windowOf } from './message-rules.ts'
import { lastProperty, propertyBytes, waitsForSlaves } from './sent-properties.ts'
import { BATCH_BODY_FLAGS, BatchValidator, isBatchRecord, mayPack } from './batch-validator.ts'
import { TopicResolver, type TopicResolverDeps } from './topic-resolver.ts'

export interface SendValidatorDeps extends TopicResolverDeps {
  readonly scheduledMessages: ScheduledMessages
}

const anyOf = (names: readonly string[]): RegExp => new RegExp(`(?:^|\u0002)(?:${names.join('|')})\u0001`)

/** Properties that need more than plain storage. */
const SPECIAL_NAMES = propertiesFrom('request', 'returned', 'mqtt', 'broker')
const SPECIAL = anyOf(SPECIAL_NAMES)
const SPECIAL_FROM_MQTT = anyOf(propertiesFrom('request', 'returned', 'broker'))

/** Its methods throw `BROKER_*` errors for sends that must be rejected. */
export class SendValidator {
  readonly #deps: SendValidatorDeps
  /** The properties that the broker appends to every single message. */
  readonly #suffix: Buffer
  readonly #resolver: TopicResolver
  readonly #batches: BatchValidator

  constructor(deps: SendValidatorDeps) {
    this.#deps = deps
    this.#resolver = new TopicResolver(deps, {
      check: (request, topic) => this.#check(request, topic),
      prepare: (request, from, topic, range) => this.prepare(request, from, topic, range),
    })
    this.#batches = new BatchValidator(deps.options, {
      specialNames: nameSet(SPECIAL_NAMES),
      sanitize: (properties, topic) => this.#sanitize(properties, topic, 'producer'),
      hasAddedProperty: (properties) => properties.has(JmsProperty.expiresAtMs),
    })
    const { regionId, traceOn, clusterName } = deps.identity
    this.#suffix = Buffer.from(
      propertyText([
        [PropertyName.MSG_REGION, regionId],
        [PropertyName.TRACE_ON, String(traceOn)],
        [PropertyName.CLUSTER, clusterName],
      ]),
    )
  }

  /** The synchronous fast path. Undefined if the send needs `resolveTopic`. */
  existingTopic(request: SendRequest): TopicConfig | undefined {
    const refusal = this.#deps.queueLocations.writeRefusal(request.topic)
    if (refusal !== undefined) throw refusal
    return this.localTopic(request)
  }

  /** `existingTopic`, for a caller that knows that the message belongs in this group. */
  localTopic(request: SendRequest): TopicConfig | undefined {
    const topic = this.#deps.topics.get(request.topic)
    if (topic === undefined || isRetryTopic(request.topic)) return undefined
    this.#check(request, topic)
    return topic
  }

  /** See `TopicResolver.resolve`. */
  resolveTopic(request: SendRequest, owner: string, range?: BatchRange): Promise<TopicConfig> {
    return this.#resolver.resolve(request, owner, range)
  }

  /** See `TopicResolver.preview`. */
  preview(request: SendRequest, range?: BatchRange): Promise<PreparedSend> {
    return this.#resolver.preview(request, range)
  }

  /** `from` is the sender. `range` and `part` locate a batch that is only a part of the request's body. */
  prepare(request: SendRequest, from: Host, topic: TopicConfig, range?: BatchRange, part = 0): PreparedSend {
    const head = this.#head(request, from, topic)
    const isBatch = request.isBatch === true || isBatchRecord(request, topic)
    return isBatch
      ? this.#batches.prepare(request, head, topic, range, part)
      : this.#prepareSingle(request, head, topic)
  }

  /** `prepare` for a message of an MQTT connection, which is marked as such. */
  prepareMqtt(request: SendRequest, from: Host, topic: TopicConfig): PreparedSend {
    return this.#prepareSingle(request, this.#head(request, from, topic, SysFlag.fromMqtt), topic)
  }

  #head(request: SendRequest, from: Host, topic: TopicConfig, marks = 0): RecordHead {
    const { random, identity } = this.#deps
    const isRedirected = topic.topicName !== request.topic
    let sysFlag = ((request.sysFlag ?? 0) & ~BROKER_SYS_FLAGS) | marks
    if (topic.topicFilterType === 'MULTI_TAG') sysFlag |= SysFlag.multiTags
    const isInnerBatch = (sysFlag & SysFlag.innerBatch) !== 0
    if (isInnerBatch && !isBatchQueue(topic)) throw illegalMessage(this.#deps.options)
    if (isBatchRecord(request, topic) || mayPack(request)) sysFlag &= ~BATCH_BODY_FLAGS
    return {
      topic: topic.topicName,
      queueId: request.queueId >= 0 && !isRedirected ? request.queueId : random.integer(0, topic.writeQueueNums - 1),
      sysFlag,
      bornTimestampMs: request.bornMs,
      bornHost: from,
      storeHost: identity.storeHost,
      reconsumeTimes: request.reconsumeTimes ?? 0,
      preparedTransactionOffset: 0,
    }
  }

  /**
   * RocketMQ msgCheck. A topic's write permission only affects routes: producers keep sending to a topic that is being
   * drained until they refresh their route.
   */
  #check(request: SendRequest, topic: TopicConfig): void {
    const { options, identity } = this.#deps
    if ((options.brokerPermission & Perm.write) === 0 && topic.order) {
      throw brokerError('BROKER_NO_PERMISSION', `the broker[${identity.ip}] sending message is forbidden`)
    }
    const refusal = this.#deps.writeGuards.refusal('refusal', topic.topicName)
    if (refusal !== undefined) throw refusal
    if (isSendForbidden(topic.topicName)) {
      throw brokerError('BROKER_NO_PERMISSION', `Sending message to topic[${topic.topicName}] is forbidden.`)
    }
    if (request.queueId >= Math.max(topic.writeQueueNums, topic.readQueueNums)) {
      const queues = `writeQueueNums=${topic.writeQueueNums}, readQueueNums=${topic.readQueueNums}`
      throw brokerError(
        'BROKER_INVALID_PARAMETER',
        `request queueId[${request.queueId}] is illegal, TopicConfig [topicName=${topic.topicName}, ${queues}]`,
      )
    }
    if ((request.reconsumeTimes ?? 0) < 0) {
      throw brokerError(
        'BROKER_INVALID_PARAMETER',
        `reconsumeTimes must be non-negative, got ${request.reconsumeTimes}`,
      )
    }
    if (request.isBatch !== true && checksType(topic, this.#deps.options)) {
      checkMessageType(topic, request.properties ?? '')
    }
    if (request.queueId < 0 && topic.writeQueueNums === 0) {
      throw brokerError('BROKER_INVALID_PARAMETER', `topic[${topic.topicName}] has no queue to write to`)
    }
  }

  #prepareSingle(request: SendRequest, head: RecordHead, topic: TopicConfig): PreparedSend {
    const { options, uniqueId, scheduledMessages } = this.#deps
    if (request.body.length > options.maxMessageSize) throw illegalMessage(this.#deps.options)
    // MQTT has no dead letters, so a body that its subscribers cannot be given would be lost.
    if (head.topic === MQTT_TOPIC) decompressed(request, this.#deps.options.maxMessageSize, 'the body')
    let properties = request.properties ?? ''
    if (properties.length > 0 && properties.charCodeAt(properties.length - 1) !== 2) properties += '\u0002'
    const isMqtt = (head.sysFlag & SysFlag.fromMqtt) !== 0
    const isSpecial =
      isRetryTopic(request.topic) || (isMqtt ? SPECIAL_FROM_MQTT : SPECIAL).test(properties) || isLiteTopic(topic)
    let names: string[] | undefined
    const sanitized = isSpecial ? parseProperties(properties) : undefined
    if (sanitized !== undefined) {
      const listed = this.#sanitize(sanitized, topic, isMqtt ? 'mqtt' : isReturn(request) ? 'consumer' : 'producer')
      if (head.topic !== request.topic && isDlqTopic(head.topic)) markDiverted(sanitized)
      else if (head.topic !== request.topic) sanitized.set(PropertyName.ORIGIN_GROUP, sendBackGroupOf(request.topic))
      // A dead letter that is resent must not expire at once.
      if (isDlqTopic(head.topic)) sanitized.delete(PropertyName.FIRST_STORE_MS)
      if (!keepsPriority(sanitized, topic)) sanitized.delete(PropertyName.PRIORITY)
      if (listed.length > 0) names = listed
      properties = propertyText(sanitized)
    }
    // As in RocketMQ, a priority selects the queue whatever the type of the topic.
    const queueId = (sanitized && queueOfPriority(sanitized, topic)) ?? head.queueId
    let uniqueKey = lastProperty(properties, PropertyName.UNIQ_KEY)
    if (uniqueKey === undefined) {
      uniqueKey = request.sendId === undefined ? uniqueId() : uniqueKeyOfSend(request.sendId)
      properties += `${PropertyName.UNIQ_KEY}\u0001${uniqueKey}\u0002`
    }
    const encoded = propertyBytes(properties, this.#suffix)
    if (encoded.length > PROPERTIES_BYTES_MAX) throw illegalMessage(this.#deps.options)
    if (encoded.length > SENT_PROPERTIES_BYTES_MAX && !isReturn(request)) throw leavesNoRoom(encoded.length)
    if (isCompacted(topic)) requireKey(encoded)
    // Listed one by one, because an object spread is slow on this path.
    let draft: RecordDraft = {
      topic: head.topic,
      queueId,
      flag: request.flag ?? 0,
      sysFlag: names === undefined ? head.sysFlag : head.sysFlag | SysFlag.listed,
      bornTimestampMs: head.bornTimestampMs,
      bornHost: head.bornHost,
      storeHost: head.storeHost,
      reconsumeTimes: head.reconsumeTimes,
      preparedTransactionOffset: 0,
      body: request.body,
      properties: encoded,
    }
    const isHalf = sanitized !== undefined && this.#isHalfMessage(request, sanitized)
    if (sanitized !== undefined) {
      // Also validates the delay of a half message: an error at commit time would never reach its producer.
      const scheduled = scheduledMessages.schedule(draft, sanitized)
      draft = isHalf ? halfDraft(draft, uniqueKey) : scheduled
    }
    const timerMs =
      draft.topic === SystemTopic.timer ? Number(findProperty(draft.properties, PropertyName.TIMER_OUT_MS)) || 0 : 0
    const window = windowOf(request, topic, () => [
      messageKey(
        { flag: request.flag ?? 0, sysFlag: head.sysFlag, body: request.body, properties: request.properties ?? '' },
        { uniqueKey, isHalf, isTimer: timerMs > 0 },
      ),
    ])
    const ackWhen = isHalf ? 'applied' : 'byMode'
    const skipsSlaves = !isHalf && !waitsForSlaves(properties)
    return { draft, topic, part: 0, queueId, timerMs, window, uniqueKey, ackWhen, skipsSlaves, names }
  }

  /**
   * Leaves in `properties` only what `sender` may set (`message/trust.ts`), and returns the message's logical queues.
   */
  #sanitize(properties: Map<string, string>, topic: TopicConfig, sender: Sender): string[] {
    const { clock, queueLocations } = this.#deps
    if (properties.has(PropertyName.INNER_NUM)) throw illegalMessage(this.#deps.options)
    // A timer message that a consumer passes on has already waited.
    if (properties.has(PropertyName.TIMER_OUT_MS)) for (const name of TIMER_PROPERTIES) properties.delete(name)
    if (properties.has(PropertyName.TIMER_DEL_UNIQKEY) && TIMER_PROPERTIES.some((name) => properties.has(name))) {
      throw brokerError(
        'BROKER_UNSUPPORTED',
        'TIMER_DEL_UNIQKEY is not supported; recall the message with its recall handle (RECALL_MESSAGE)',
      )
    }
    const isPassedOn = properties.has(PropertyName.INNER_MULTI_QUEUE_OFFSET)
    removeUntrusted(properties, sender)
    const timeToLiveMs = properties.get(JmsProperty.timeToLiveMs) ?? ''
    if (/^\d{1,15}$/.test(timeToLiveMs)) {
      properties.set(JmsProperty.expiresAtMs, String(Math.floor(clock.nowMs()) + Number(timeToLiveMs)))
    }
    return acceptListings(topic, properties, isPassedOn, queueLocations)
  }

  #isHalfMessage(request: SendRequest, properties: Properties): boolean {
    const { options, identity } = this.#deps
    if (properties.get(PropertyName.TRAN_MSG)?.toLowerCase() !== 'true') return false
    // Clients before 4.6.1 keep the transaction marker on a message that they return for a retry.
    if ((request.reconsumeTimes ?? 0) > 0 && Number.parseInt(properties.get(PropertyName.DELAY) ?? '0', 10) > 0) {
      return false
    }
    if (options.rejectTransactionMessage) {
      throw brokerError('BROKER_NO_PERMISSION', `the broker[${identity.ip}] sending transaction message is forbidden`)
    }
    return true
  }
}

/** The id for a message that has none. Every attempt must get the same one, because the result contains it. */
function uniqueKeyOfSend(sendId: string): string {
  const send = sendId.slice(0, sendId.lastIndexOf(':'))
  return createHash('sha256').update(send).digest().toString('hex', 0, 16).toUpperCase()
}
