/** Topic administration (RocketMQ AdminBrokerProcessor). */
import { workMeter } from '../../../lib/pacing.ts'
import { reservedNameError } from '../../../message/logical-queues.ts'
import {
  isBuiltInTopic,
  SYSTEM_TOPIC_PREFIX,
  SystemTopic,
  topicNameError,
  topicsNamedAfter,
} from '../../../message/topic-name.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { chargedTo } from '../../foundation/common/ports.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import { retriesOfTopic } from '../../messaging/consume/retry-topics.ts'
import { alterAttributes, checkAttributeChanges, topicAttributes } from '../../foundation/metadata/attributes.ts'
import { checkQueueCount, consumableTopic, type TopicConfig } from '../../foundation/metadata/topics.ts'
import { dropExcessDependents } from '../../foundation/limits/dependents.ts'
import { ownerOf } from '../../foundation/limits/owner.ts'
import type { Messaging } from '../../messaging/messaging.ts'
import { pageOf, dataVersion, QUEUE_UNITS } from './listing.ts'
import type { AdminHandlers } from './operations.ts'
import { MESSAGE_TYPE } from '../../../domain/topic-flags.ts'

/** Deletes a topic and its POP retry topics in this group. `check` may throw at the last moment. */
export async function deleteLocalTopic(
  deps: Messaging,
  topic: string,
  owner: string,
  check?: () => void,
): Promise<void> {
  const { proposals, positions } = deps
  await dropExcessDependents(deps, ['topic', topic], owner)
  check?.()
  await proposals.command(chargedTo(owner, positions.deletionCommand(topic)))
  // Retry topics are deleted afterwards, when no message can be revived into them.
  const retries = await retriesOfTopic(deps, topic, deps.clock)
  await Promise.all(retries.map((name) => proposals.command(positions.deletionCommand(name))))
}

export function topicChangeHandlers(deps: Messaging) {
  const { topics, proposals, identity, options } = deps
  function requireUnneeded(topic: string, rule: string): void {
    const reason = deps.topicDependents.ask('whyNeeded', topic)
    if (reason !== undefined) throw brokerError('BROKER_ILLEGAL_OPERATION', `topic ${topic} ${rule} ${reason}`)
  }

  return {
    async updateTopics({ topics: updates }, context) {
      // When queues are added, only the consumer groups that already have offsets start at the beginning of them.
      // Pending commits must therefore be applied first.
      if (updates.some(addsQueues)) await deps.commits.flushed()
      context.ticket?.check()
      for (const update of updates) validate(update)
      if (updates.length === 0) return
      const rows = updates.map((update) => ({ ...update, attributes: {} }))
      await proposals.command(
        chargedTo(
          ownerOf(context),
          topics.commands.update({ rows, changes: updates.map(({ attributes }) => attributes) }),
        ),
      )
    },

    async deleteTopic({ topic }, context) {
      if (topic.trim() === '') throw brokerError('BROKER_INVALID_PARAMETER', 'The specified topic is blank.')
      rejectSystemTopic(topic)
      await deleteLocalTopic(deps, topic, ownerOf(context), () => {
        context.ticket?.check()
        requireUnneeded(topic, 'cannot be deleted')
      })
    },

    checkTopicUpdate: ({ topic }) => validate(topic),

    checkTopicDeletion({ topic }) {
      rejectSystemTopic(topic)
      requireUnneeded(topic, 'cannot be deleted')
    },
  } satisfies Partial<AdminHandlers>

  function addsQueues({ topicName, readQueueNums }: TopicConfig): boolean {
    return readQueueNums > (topics.get(topicName)?.readQueueNums ?? Infinity)
  }

  function validate({ topicName, readQueueNums, writeQueueNums, attributes: changes }: TopicConfig): void {
    const problem = topicNameError(topicName) ?? reservedNameError(topicName)
    if (problem !== undefined) throw brokerError('BROKER_INVALID_PARAMETER', problem)
    rejectSystemTopic(topicName)
    checkQueueCount('readQueueNums', readQueueNums)
    checkQueueCount('writeQueueNums', writeQueueNums)
    if (changes[`+${MESSAGE_TYPE}`] === 'MIXED' && !options.enableMixedMessageType) {
      throw brokerError('BROKER_INVALID_PARAMETER', 'MIXED message type is not supported.')
    }
    const previous = topics.get(topicName)
    checkAttributeChanges(topicAttributes, previous?.attributes, changes)
    deps.retentionPolicy.check(
      { topicName, attributes: alterAttributes(previous?.attributes ?? {}, changes) },
      previous,
    )
    if (readQueueNums !== 1 || writeQueueNums !== 1) requireUnneeded(topicName, 'must keep its single queue')
  }

  function rejectSystemTopic(topic: string): void {
    if (isBuiltInTopic(topic, identity)) {
      throw brokerError('BROKER_INVALID_PARAMETER', `The topic[${topic}] is conflict with system topic.`)
    }
  }
}

export function topicReportHandlers(deps: Foundation) {
  const { topics, offsets, clients, leadership, store, stats, identity } = deps
  return {
    async getTopic({ topic }) {
      await leadership.reportBarrier()
      const config = topics.get(topic)
      if (config === undefined) throw brokerError('BROKER_TOPIC_NOT_EXIST', `No topic in this broker. topic: ${topic}`)
      const { brokerName } = identity
      const epoch = deps.queueLocations.mappingOf(topic)?.epoch
      // Take the queues from the cluster-wide table. mqadmin refuses to work unless each queue is in exactly one group,
      // and during a move only that table guarantees it; this group's own rows do not.
      const queueIds = deps.queueLocations
        .staticQueuesOf(topic)
        .flatMap((queue, queueId) => (queue?.home === brokerName ? queueId : []))
      return { config, mapping: epoch === undefined ? undefined : { brokerName, epoch, queueIds } }
    },

    getTopicType({ topic }) {
      const config = topics.get(topic)
      if (config === undefined) throw brokerError('BROKER_TOPIC_NOT_EXIST', `No topic in this broker. topic: ${topic}`)
      return config.attributes[MESSAGE_TYPE] ?? 'NORMAL'
    },

    async listTopics(request) {
      const version = dataVersion(topics.version, leadership.term)
      const { rows, total } = await pageOf(topics, request, deps.clock)
      return { topics: rows, total, version }
    },

    listSystemTopics() {
      const named = topicsNamedAfter(identity).filter((name) => topics.has(name))
      return [
        ...new Set([...Object.values(SystemTopic), ...named, ...topics.namesWithPrefix(SYSTEM_TOPIC_PREFIX)]),
      ].sort()
    },

    async getTopicStats({ topic, ranges = [] }) {
      await leadership.reportBarrier()
      const config = consumableTopic(topics, topic)
      if (config === undefined) throw brokerError('BROKER_TOPIC_NOT_EXIST', `topic[${topic}] not exist`)
      const spend = workMeter(deps.clock)
      const rangeOf = new Map(ranges.map((range) => [range.queueId, range]))
      const offsetTable = []
      for (let queueId = 0; queueId < Math.max(config.writeQueueNums, config.readQueueNums); queueId++) {
        const { min, max } = store.queue(topic, queueId)
        const { from, to } = rangeOf.get(queueId) ?? { from: min, to: max }
        const count = store.queue(topic, queueId).count(from, to)
        const messages = from + count === to ? undefined : count
        const lastMs = max === 0 ? 0 : await store.timeOfQueueOffset(topic, queueId, max - 1, true)
        offsetTable.push([
          { brokerName: identity.brokerName, queueId, topic },
          { lastUpdateTimestamp: lastMs ?? 0, maxOffset: max, messages, minOffset: min },
        ] as const)
        await spend(QUEUE_UNITS)
      }
      return { offsetTable, topicPutTps: stats.tps('TOPIC_PUT_NUMS', topic) }
    },

    listGroupsOfTopic: ({ topic }) =>
      [...new Set([...clients.consumerGroups(topic), ...offsets.groupsOfTopic(topic)])].sort(),
  } satisfies Partial<AdminHandlers>
}
