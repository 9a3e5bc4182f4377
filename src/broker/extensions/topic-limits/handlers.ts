/** Purges and reports, and what limits change in the operations of other features. */
import type { TopicStorage } from '../../../domain/contracts/retention.ts'
import { commandWord } from '../../../lib/command-word.ts'
import { pace } from '../../../lib/pacing.ts'
import { parseRemoteProperties } from '../../../lib/properties.ts'
import { findProperty, PropertyName } from '../../../message/properties.ts'
import { realDestination } from '../../../message/real-destination.ts'
import { decodeRecord, recordQueueId, recordQueueOffset, recordTopic } from '../../../message/record.ts'
import { isSendForbidden, SystemTopic } from '../../../message/topic-name.ts'
import { adminOperations } from '../../management/admin/operations.ts'
import { callAsync, promised } from '../../foundation/api/broker-api.ts'
import { AGE_KEY, inFileSyntax } from '../../foundation/config/built-in-age.ts'
import type { RequestContext, Ticket } from '../../foundation/api/context.ts'
import { type Handlers, intercept, type Interceptor, invoke, type RequestOf } from '../../foundation/api/operation.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { consumeOperations } from '../../messaging/consume/operations.ts'
import { retriesOfTopic, retryReaders } from '../../messaging/consume/retry-topics.ts'
import { hoursOf } from '../../foundation/metadata/topic-limits.ts'
import { queuesOf } from '../../foundation/metadata/topics.ts'
import type { StaticTopics } from '../static-topics/static-topics.ts'
import type { LimitBase } from './contents.ts'
import type { Span } from '../../foundation/progress/subscription-matches.ts'
import { largestCounts } from './deletions.ts'
import type { LogGuard } from './log-guard.ts'
import type { topicLimitOperations } from './operations.ts'
import { READ_UNITS } from '../../foundation/progress/consumer-progress.ts'
import type { Leading } from '../../foundation/tasks/terms.ts'
import { countUnconsumed } from './unconsumed.ts'
import type { Remover } from './remover.ts'
import type { Reports } from './reports.ts'

export interface TopicLimitHandlersDeps extends LimitBase {
  readonly staticTopics: StaticTopics
  readonly remover: Leading<Remover>
  readonly logGuard: LogGuard
  readonly reports: Reports
}

type Purge = RequestOf<typeof topicLimitOperations.purgeTopic> & { readonly ticket: Ticket | undefined }

const invalid = (message: string): Error => brokerError('BROKER_INVALID_PARAMETER', message)

export function topicLimitHandlers(deps: TopicLimitHandlersDeps): Handlers<typeof topicLimitOperations> {
  const { topics, contents, progress, remover, reports, leadership, store, clock } = deps
  return {
    async purgeTopic(purged, { ticket }) {
      const request = { ...purged, ticket }
      const { topic, queueId, queueOffset, beforeMs } = request
      if (queueOffset !== undefined && (queueId === undefined || beforeMs !== undefined)) {
        throw invalid('a purge up to a queue offset needs a queue id, and no time')
      }
      if (isSendForbidden(topic) && topic !== SystemTopic.transactionCheckMax) {
        throw invalid(`${topic} holds the pending messages of other topics, and cannot be purged`)
      }
      await leadership.readBarrier()
      const { messages, unconsumed } = await purge(request)
      const byGroup = new Map(unconsumed.map(([, group, count]) => [group, count]))
      let retries = 0
      // Purge the retries by the same time. A retry is stored after its original, so every retry from before that time
      // is a copy of a purged message.
      for (const retry of queueId === undefined ? await retriesOfTopic(deps, topic, clock) : []) {
        const ofRetries = { ...request, topic: retry }
        // The group is named, because it has no offsets in the retry topic until it has popped from it.
        const query = { basis: 'reported', groups: retryReaders(deps, retry), spans: await select(ofRetries) } as const
        for await (const waiting of progress.backlogs(retry, query)) {
          retries += waiting.messages
          byGroup.set(waiting.group, (byGroup.get(waiting.group) ?? 0) + waiting.messages)
        }
        if (request.isDryRun !== true) await purge(ofRetries)
      }
      const counts = largestCounts(Array.from(byGroup, ([group, count]) => [topic, group, count]))
      return { messages, retries, unconsumed: counts.map(([, group, count]) => ({ group, messages: count })) }
    },

    async getTopicStorage({ topics: names }) {
      await leadership.readBarrier()
      const found: TopicStorage[] = []
      for (const name of new Set(names)) {
        await pace(clock, READ_UNITS)
        const topic = topics.get(name)
        if (topic !== undefined) found.push(await reports.storageOf(topic))
      }
      return found
    },

    countExpiredRetries: ({ counts }) => remover.require().count('age', counts),

    getRetentionReport: () => reports.report(),
  }

  async function purge(request: Purge) {
    const { topic } = request
    if (request.isDryRun === true) {
      const spans = await select(request)
      return { messages: contents.messagesIn(topic, spans), unconsumed: await countUnconsumed(deps, topic, spans) }
    }
    const { spans, raise } = await remover.require().purge(topic, () => select(request))
    return {
      messages: contents.messagesIn(topic, spans),
      unconsumed: raise?.counts.flatMap(([, counts]) => counts) ?? [],
    }
  }

  async function select({ topic, queueId, queueOffset, beforeMs, ticket }: Purge): Promise<readonly Span[]> {
    const config = topics.get(topic)
    if (config === undefined) throw brokerError('BROKER_TOPIC_NOT_EXIST', `topic[${topic}] not exist`)
    // Each group purges the queues that it serves, so a queue between two groups would be missed by both.
    const moving = deps.staticTopics
      .queuesOf(topic)
      .findIndex((one, id) => one?.target !== '' && (queueId ?? id) === id)
    if (moving >= 0) {
      throw brokerError('BROKER_BUSY', `queue ${moving} of topic ${topic} is moving; purge it when it has arrived`)
    }
    if (queueId !== undefined && !deps.isQueueClosed(topic, queueId)) {
      const queues = queuesOf(config)
      if (queueId >= queues) throw invalid(`topic ${topic} has ${queues} queues, so it has no queue ${queueId}`)
      const { max } = store.queue(topic, queueId)
      if ((queueOffset ?? 0) > max) {
        throw invalid(`queue ${queueId} of topic ${topic} ends at offset ${max}, before ${queueOffset}`)
      }
    }
    const spans: Span[] = []
    for (const span of contents.spans(topic).filter((one) => (queueId ?? one.queueId) === one.queueId)) {
      // What was stored after the ticket may have been sent after the caller gave up.
      const max = ticket === undefined ? span.max : await store.queueOffsetAt(topic, span.queueId, ticket.logEnd, span)
      if (span.min < max) spans.push({ ...span, max })
      await pace(clock, READ_UNITS)
    }
    if (beforeMs !== undefined) return remover.require().before(topic, spans, beforeMs)
    return spans.flatMap((span) =>
      span.min < (queueOffset ?? span.max) ? { ...span, max: Math.min(queueOffset ?? span.max, span.max) } : [],
    )
  }
}

export function topicLimitInterceptors(deps: TopicLimitHandlersDeps): Interceptor[] {
  const { logGuard, store, options } = deps

  /**
   * The id of a delayed or transactional message refers to the record in which it waited, in a system topic without
   * floors. This checks whether its delivered copy has been removed.
   */
  async function isDeliveredAndRemoved(record: Buffer): Promise<boolean> {
    const message = decodeRecord(record, 0)
    const topic = isSendForbidden(message.topic) ? realDestination(message)?.topic : undefined
    const key = findProperty(message.properties, PropertyName.UNIQ_KEY)
    if (topic === undefined || key === undefined) return false
    const range = { beginMs: 0, endMs: Number.MAX_SAFE_INTEGER, fromOffset: message.offset }
    const { records } = await store.byKey({ topic, key, maxCount: 1, accept: () => true, ...range })
    return records.some((copy) => !store.isVisible(copy))
  }

  /**
   * Whether a record of a queue that has moved away has been removed since. This log still has the record, but only the
   * queue's new home knows its floor.
   */
  async function isMovedAndRemoved(record: Buffer, context: RequestContext): Promise<boolean> {
    const queue = { topic: recordTopic(record, 0), queueId: recordQueueId(record, 0) }
    if (!deps.isQueueClosed(queue.topic, queue.queueId)) return false
    const { min } = await callAsync(deps.broker, consumeOperations.getQueueBounds, context, queue)
    return recordQueueOffset(record, 0) < min
  }

  return [
    intercept(adminOperations.viewMessage, (next) => async (request, context) => {
      const record = await promised<Buffer>((done) => invoke(next, request, context, done))
      if ((await isDeliveredAndRemoved(record)) || (await isMovedAndRemoved(record, context))) {
        throw brokerError('BROKER_REJECTED', `can not find message by the offset, ${request.offset}`)
      }
      return record
    }),

    intercept(adminOperations.updateConfig, (next) => (request, context, done) => {
      const hours = requestedHours(request.text)
      const broken = hours < options.fileReservedTime ? logGuard.olderThan(hours * 3_600_000) : []
      const [longest] = broken
      if (longest === undefined) return next(request, context, done)
      const others = broken.length > 1 ? `, and ${broken.length - 1} other topics need more than ${hours} too` : ''
      throw invalid(
        `fileReservedTime=${hours} is too short: topic ${longest.topic} keeps its messages for ${hoursOf(longest.maxAgeMs)} hours${others}; ` +
          `shorten its retention first: raftmq topic set ${commandWord(longest.topic)} --max-age ${hours > 0 ? `${hours}h` : 'none'}`,
      )
    }),
  ]
}

/** NaN if the text does not set `fileReservedTime`, or is invalid, which the handler reports. */
function requestedHours(text: string): number {
  try {
    const value = parseRemoteProperties(text, 'request').entries.findLast(({ key }) => key === AGE_KEY)?.value
    return Number.parseInt(inFileSyntax(AGE_KEY, value ?? ''), 10)
  } catch {
    return Number.NaN
  }
}
