/**
 * Redelivers a message that a consumer failed to process (RocketMQ AbstractSendMessageProcessor.consumerSendMsgBack).
 * It goes to the group's retry topic with a growing delay, and to the dead-letter topic once the retries are exhausted.
 */
import { pace } from '../../../lib/pacing.ts'
import { FIRST_RETRY_LEVEL } from '../../../domain/rocketmq-constants.ts'
import { Perm, TopicFlag } from '../../../domain/topic-flags.ts'
import { isNamedBy } from '../../../message/message-id.ts'
import { findProperty, PropertyName, removeProperty } from '../../../message/properties.ts'
import { copyUnits, draftFrom } from '../../../message/real-destination.ts'
import { incrementReconsumeTimes } from '../../../message/reconsume-times.ts'
import { decodeRecord, type StoredMessage, type RecordDraft } from '../../../message/record.ts'
import type { RequestOf } from '../../foundation/api/operation.ts'
import { toConsume, onTopic } from '../../foundation/api/permissions.ts'
import { consumedTopic } from '../../foundation/auth/authorizer.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { deadLetterOf, deadLetterTopic, failureProperties } from '../delivery/dead-letters.ts'
import { withAge } from '../delivery/retry-ages.ts'
import { retryTopicConfig } from '../../foundation/metadata/auto-create.ts'
import { groupNotFound, type SubscriptionGroup } from '../../foundation/metadata/subscription-groups.ts'
import { isWritable, type TopicConfig } from '../../foundation/metadata/topics.ts'
import { type DelayLevels, delayedIfFits } from '../schedule/delay-levels.ts'
import type { PoppedBatches } from '../pop/popped-batches.ts'
import { isDlqTopic, retryTopic } from '../../../message/topic-name.ts'
import type { Requester } from '../../foundation/api/context.ts'
import { type ProduceHandlers, produceOperations } from './operations.ts'
import type { SendDeps } from './send.ts'
import { ownerOf } from '../../foundation/limits/owner.ts'

export interface SendBackDeps extends SendDeps {
  readonly poppedBatches: PoppedBatches
  readonly delayLevels: DelayLevels
}

export function sendBackHandlers(deps: SendBackDeps): Pick<ProduceHandlers, 'sendBack'> {
  const { autoCreate, topics, identity, options } = deps
  return {
    async sendBack(request, context) {
      const owner = ownerOf(context)
      const group = autoCreate.groupOrDefault(request.group)
      if (group === undefined) throw groupNotFound(request.group)
      if ((options.brokerPermission & Perm.write) === 0) {
        throw brokerError('BROKER_NO_PERMISSION', `the broker[${identity.ip}] sending message is forbidden`)
      }
      if (group.retryQueueNums <= 0) return
      const flags = { sysFlag: request.unitMode === true ? TopicFlag.unitSub : 0 }
      const planned = topics.get(retryTopic(group.groupName)) ?? retryTopicConfig(group, flags)
      if (!isWritable(planned)) {
        throw brokerError('BROKER_NO_PERMISSION', `the topic[${planned.topicName}] sending message is forbidden`)
      }
      const record = await deps.store.anyRecordAt(request.offset, owner)
      const original = record && decodeRecord(record, 0)
      if (record === undefined || original === undefined || !isNamedBy(original, request.messageId, request.topic)) {
        throw brokerError('BROKER_REJECTED', `look message by offset failed, ${request.offset}`)
      }
      deps.authorizer.checkMessage(produceOperations.sendBack, context, record, (stored) =>
        toConsume({ topic: consumedTopic(stored), group: request.group }),
      )
      // A removed message gets no retry. The request still succeeds, because after an error the consumer would send its
      // own copy to the retry topic.
      if (!deps.store.isVisible(record)) return
      const consumed = asConsumed(original, context)
      const reconsumeTimes = Math.max(consumed.reconsumeTimes, request.reconsumeTimes ?? consumed.reconsumeTimes)
      const message = { ...consumed, reconsumeTimes }
      const exists = deps.groups.has(group.groupName) && topics.get(planned.topicName) !== undefined
      if (!exists) await autoCreate.all({ groups: [group], topics: [planned] }, owner)
      const retries = topics.get(planned.topicName) ?? planned
      await deps.writePath.writeCopy(context, await retryDraft(request, message, group, retries, owner))
      deps.stats.sentBack(
        findProperty(message.properties, PropertyName.RETRY_TOPIC) ?? message.topic,
        request.group,
        context,
      )
    },
  }

  /**
   * Removes the origin of a dead letter if the consumer may not read that topic. The retry then names the dead-letter
   * topic as its origin.
   */
  function asConsumed(message: StoredMessage, requester: Requester): StoredMessage {
    const origin = isDlqTopic(message.topic) ? findProperty(message.properties, PropertyName.RETRY_TOPIC) : undefined
    if (origin === undefined || deps.authorizer.allows(produceOperations.sendBack, requester, onTopic(origin, 'Sub'))) {
      return message
    }
    return { ...message, properties: removeProperty(message.properties, PropertyName.RETRY_TOPIC) }
  }

  async function retryDraft(
    request: RequestOf<typeof produceOperations.sendBack>,
    message: StoredMessage,
    group: SubscriptionGroup,
    retries: TopicConfig,
    owner: string,
  ): Promise<RecordDraft> {
    const isExhausted =
      message.reconsumeTimes >= (request.maxReconsumeTimes ?? group.retryMaxTimes) || request.delayLevel < 0
    // The copy is paced after the topic is created: all requests that have waited for a new group or topic continue in
    // the same turn, even if their reads were paced.
    if (isExhausted) await deadLetterTopic(autoCreate, request.group, owner)
    await pace(deps.clock, copyUnits(message), owner)
    const source = { topic: message.topic, group: request.group, queueId: message.queueId }
    const popTimeMs = deps.poppedBatches.popTimeOf(source, message.queueOffset)
    const reconsumeTimes = incrementReconsumeTimes(message.reconsumeTimes)
    const { storeHost } = identity
    if (isExhausted) {
      return {
        ...(await deadLetterOf(autoCreate, message, { group: request.group, owner, reconsumeTimes, popTimeMs })),
        storeHost,
      }
    }
    const requestedLevel = request.delayLevel === 0 ? FIRST_RETRY_LEVEL + message.reconsumeTimes : request.delayLevel
    const delayLevel = Math.min(requestedLevel, deps.delayLevels.max)
    // A retry topic that a send created may have more queues than the group is configured with.
    const queues = Math.min(retries.writeQueueNums, group.retryQueueNums)
    const draft = draftFrom(message, {
      topic: retries.topicName,
      queueId: deps.random.integer(0, Math.max(0, queues - 1)),
      storeHost,
      reconsumeTimes,
      preparedTransactionOffset: 0,
      properties: withAge(failureProperties(message, delayLevel, popTimeMs), message, topics).toBuffer(),
    })
    return delayLevel > 0 ? delayedIfFits(draft, delayLevel) : draft
  }
}
