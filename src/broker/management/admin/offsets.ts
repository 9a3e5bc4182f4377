/** Resets, copies and inspects consumer offsets (RocketMQ AdminBrokerProcessor, Broker2Client.resetOffset). */
import type { Ticket } from '../../foundation/api/context.ts'
import { admitListing, collectPaced, workMeter } from '../../../lib/pacing.ts'
import { isLightQueue, parseLiteQueueName } from '../../../message/logical-queues.ts'
import { isRetryTopic } from '../../../message/topic-name.ts'
import type { RequestOf } from '../../foundation/api/operation.ts'
import { onTopic } from '../../foundation/api/permissions.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { chargedTo } from '../../foundation/common/ports.ts'
import { offsetTableOf, type QueueOffsets } from '../../messaging/consume/offset-reset-notifier.ts'
import { offsetCommands, type OffsetCommit } from '../../foundation/metadata/consumer-offsets.ts'
import { consumableTopic, topicConfig, type TopicConfig } from '../../foundation/metadata/topics.ts'
import type { Messaging } from '../../messaging/messaging.ts'
import { ownerOf } from '../../foundation/limits/owner.ts'
import { QUEUE_UNITS } from './listing.ts'
import { type AdminHandlers, adminOperations } from './operations.ts'

type Reset = RequestOf<typeof adminOperations.resetOffsets> & { readonly ticket: Ticket | undefined }

/** Represents Java's Long.MAX_VALUE. */
const NOTHING_TO_CORRECT = Number.MAX_SAFE_INTEGER

/** Applying an entry takes time in proportion to its offsets, so a large clone is divided between entries. */
const OFFSETS_PER_ENTRY = 8_192

function partsOf(topics: readonly string[], offsetsOf: (topic: string) => number): Set<string>[] {
  const parts: Set<string>[] = []
  let count = Infinity
  for (const topic of topics) {
    count += offsetsOf(topic)
    if (count > OFFSETS_PER_ENTRY) {
      parts.push(new Set())
      count = offsetsOf(topic)
    }
    parts.at(-1)?.add(topic)
  }
  return parts
}

export function offsetResetHandlers(deps: Messaging) {
  const { topics, groups, offsets, clients, store, leadership, identity, positions, options } = deps
  const reset = (rows: readonly OffsetCommit[], owner: string): Promise<void> =>
    positions.reset(rows, (command) => deps.proposals.command(chargedTo(owner, command)))

  return {
    async resetOffsets(request, context) {
      await leadership.readBarrier()
      const { topic, group } = request
      const isKey = topics.has(parseLiteQueueName(topic)?.parent ?? '')
      const config = isKey
        ? topicConfig(topic, { readQueueNums: 1, writeQueueNums: 1 })
        : consumableTopic(topics, topic)
      if (config === undefined) throw brokerError('BROKER_TOPIC_NOT_EXIST', `Topic ${topic} does not exist`)
      if (!groups.has(group)) throw brokerError('BROKER_GROUP_NOT_EXIST', `Group ${group} does not exist`)
      const targets = await targetOffsets({ ...request, ticket: context.ticket }, config)
      context.ticket?.check()
      // The offset in a lite topic is always reset on the broker, because its consumers do not know their position.
      if (options.useServerSideResetOffset || isKey) {
        await reset([{ topic, group, offsets: targets }], ownerOf(context))
        if (!isKey && positions.notifier.isNeededBy(topic, group)) positions.notifier.notify(request, targets)
      } else if (clients.consumers(group).length > 0) {
        for (const queueId of targets.keys()) deps.deliveryHistory.interrupt({ topic, group, queueId })
        positions.notifier.notify(request, targets)
      } else {
        throw brokerError(
          'BROKER_CONSUMER_OFFLINE',
          `Consumer not online, so can not reset offset, Group: ${group} Topic: ${topic} Timestamp: ${request.timestampMs}`,
        )
      }
      return offsetTableOf(identity.brokerName, topic, targets)
    },

    async cloneOffsets({ fromGroup, group, topic: only = '', offline }, context) {
      await leadership.readBarrier()
      const subscribed = clients.consumerGroup(fromGroup)?.subscriptions
      const names = (only.trim() === '' ? offsets.topicsOfGroup(fromGroup) : [only]).filter((topic) => {
        if (!(topics.has(topic) || isLightQueue(topic)) || offsets.ofTopic(topic, fromGroup).size === 0) return false
        const isUnsubscribed = subscribed !== undefined && subscribed.size > 0 && !subscribed.has(topic)
        return offline === true || !isUnsubscribed
      })
      if (names.length === 0) return
      const required = names.filter((topic) => !isRetryTopic(topic)).flatMap((topic) => onTopic(topic, 'Update'))
      deps.authorizer.require(adminOperations.cloneOffsets, context, required)
      const owner = ownerOf(context)
      const row = deps.autoCreate.groupOrDefault(group)
      if (row === undefined) throw brokerError('BROKER_GROUP_NOT_EXIST', `Group ${group} does not exist`)
      const copyOf = (part: Iterable<string>): OffsetCommit[] =>
        Array.from(part, (topic) => ({ topic, group, offsets: offsets.ofTopic(topic, fromGroup) })).filter(
          (copy) => copy.offsets.size > 0,
        )
      await deps.autoCreate.all({ groups: [row], topics: [] }, owner, [offsetCommands.reset(copyOf(names))])
      for (const part of partsOf(names, (topic) => offsets.ofTopic(topic, fromGroup).size)) {
        context.ticket?.check()
        await reset(copyOf(part), owner)
      }
    },
  } satisfies Partial<AdminHandlers>

  async function targetOffsets(request: Reset, config: TopicConfig): Promise<QueueOffsets> {
    const { topic, queueId = -1 } = request
    if (queueId < 0) {
      const targets = new Map<number, number>()
      const count = options.useServerSideResetOffset ? config.readQueueNums : config.writeQueueNums
      for (let id = 0; id < count; id++) {
        if (!deps.isQueueClosed(topic, id)) targets.set(id, await offsetAtTime(request, id))
      }
      return targets
    }
    if (queueId >= config.readQueueNums) {
      throw brokerError('BROKER_REJECTED', `${topic} has no readable queue ${queueId}`)
    }
    const queueOffset = store.queue(topic, queueId).resolve(request.queueOffset ?? -1)
    if (queueOffset === -1) return new Map([[queueId, await offsetAtTime(request, queueId)]])
    const { min, max } = store.queue(topic, queueId)
    if (queueOffset < min || queueOffset > max + 1) {
      throw brokerError('BROKER_REJECTED', `Target offset ${queueOffset} not in consume queue range [${min}-${max}]`)
    }
    return new Map([[queueId, queueOffset]])
  }

  async function offsetAtTime({ topic, group, timestampMs, force, ticket }: Reset, queueId: number): Promise<number> {
    let target =
      timestampMs < 0
        ? store.queue(topic, queueId).max
        : await store.queueOffsetByTime(topic, queueId, timestampMs, 'lower')
    // What was stored after the ticket may have been sent after the caller gave up.
    const min = store.queue(topic, queueId).min
    if (ticket !== undefined) target = await store.queueOffsetAt(topic, queueId, ticket.logEnd, { min, max: target })
    if (options.useServerSideResetOffset) return target
    const consumed = deps.commits.pending(topic, group, queueId) ?? offsets.get(topic, group, queueId)
    if (consumed === undefined) throw brokerError('BROKER_REJECTED', `THe consumer group <${group}> not exist`)
    return force === true ? target : Math.min(target, consumed)
  }
}

export function offsetReportHandlers(deps: Messaging) {
  const { topics, offsets, store, leadership, identity } = deps
  return {
    listConsumerOffsets: () =>
      admitListing(deps.clock, offsets.size, () =>
        collectPaced(deps.clock, offsets.all(), ([key, byQueue]) => [key, [...byQueue]] as const, 2),
      ),

    listDelayOffsets: () => [...deps.delayOffsets.all()],

    async getConsumeTimeSpans({ topic, group }) {
      await leadership.reportBarrier()
      const config = consumableTopic(topics, topic)
      if (config === undefined) throw brokerError('BROKER_TOPIC_NOT_EXIST', `topic[${topic}] not exist`)
      const spans = []
      const spend = workMeter(deps.clock)
      for (let queueId = 0; queueId < config.writeQueueNums; queueId++) {
        if (deps.isQueueClosed(topic, queueId)) continue
        spans.push(await timeSpan(topic, group, queueId))
        await spend(QUEUE_UNITS)
      }
      return spans
    },

    async getCorrectionOffsets({ topic, group: compared, excludedGroups }) {
      const excluded = new Set(excludedGroups)
      const spend = workMeter(deps.clock)
      const lowest = new Map<number, number>()
      for (const group of offsets.groupsOfTopic(topic)) {
        await spend(1 + offsets.ofTopic(topic, group).size / 4)
        if (excluded.has(group)) continue
        for (const [queueId, queueOffset] of offsets.ofTopic(topic, group)) {
          if (queueOffset < store.queue(topic, queueId).min) continue
          lowest.set(queueId, Math.min(queueOffset, lowest.get(queueId) ?? queueOffset))
        }
      }
      for (const [queueId, queueOffset] of offsets.ofTopic(topic, compared)) {
        if ((lowest.get(queueId) ?? queueOffset) > queueOffset) lowest.set(queueId, NOTHING_TO_CORRECT)
      }
      return [...lowest]
    },
  } satisfies Partial<AdminHandlers>

  async function timeSpan(topic: string, group: string, queueId: number) {
    const timeOf = async (queueOffset: number): Promise<number> =>
      (await store.timeOfQueueOffset(topic, queueId, queueOffset, true)) ?? -1
    const { min, max } = store.queue(topic, queueId)
    const consumed = offsets.get(topic, group, queueId) ?? -1
    const minTimeStamp = await timeOf(min)
    return {
      messageQueue: { brokerName: identity.brokerName, queueId, topic },
      minTimeStamp,
      maxTimeStamp: await timeOf(max - 1),
      consumeTimeStamp: consumed > 0 ? await timeOf(store.queue(topic, queueId).advance(consumed, -1)) : minTimeStamp,
      delayTime: consumed < max ? deps.clock.nowMs() - (await timeOf(consumed)) : 0,
    }
  }
}
