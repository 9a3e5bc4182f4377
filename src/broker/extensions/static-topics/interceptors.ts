/** What static topics change in the operations of other features. `routing.ts` finds the home of a queue. */
import { commandWord } from '../../../lib/command-word.ts'
import { present } from '../../../lib/assert.ts'
import { errorCode, errorMessage } from '../../../lib/errors.ts'
import { recordQueueId, recordQueueOffset } from '../../../message/record.ts'
import { decodeSendParts } from '../../../message/send-parts.ts'
import { adminOperations } from '../../management/admin/operations.ts'
import type { RequestContext } from '../../foundation/api/context.ts'
import type { PullRequest } from '../../foundation/api/shapes.ts'
import { consumeOperations } from '../../messaging/consume/operations.ts'
import { drainOperations } from '../drain/operations.ts'
import { ownerOf } from '../../foundation/limits/owner.ts'
import { keyParts } from '../../foundation/metadata/table-rows.ts'
import { ACKS_MAX } from '../../messaging/pop/ack.ts'
import { popOperations } from '../../messaging/pop/operations.ts'
import { produceOperations } from '../../messaging/produce/operations.ts'
import { sendEach } from '../../messaging/produce/send-many.ts'
import { busy } from '../../foundation/replication/proposal-outcomes.ts'
import { decodeRecallHandle } from '../../messaging/schedule/recall-handle.ts'
import { transactionOperations } from '../../messaging/transaction/operations.ts'
import type { StaticTopicBase } from './queue-homes.ts'
import { keyOfQueue, staticTopicCommands, TARGETS_PER_ENTRY } from './static-topics.ts'
import { staticTopicOperations } from './operations.ts'
import type { Queue } from '../../foundation/replication/queue-copier.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import {
  DEFERRED,
  type Handler,
  intercept,
  type Interceptor,
  invoke,
  type Operation,
  type ResultOf,
} from '../../foundation/api/operation.ts'
import { callAsync, fail, promised } from '../../foundation/api/broker-api.ts'
import { chunksOf } from '../../../lib/chunks.ts'
import type { QueueRouter, RouteOptions } from './routing.ts'

export interface InterceptorDeps extends StaticTopicBase {
  readonly queueRouter: QueueRouter
}

const RECALL_MS = 1_500

const isAbsent = (error: unknown): boolean => errorCode(error) === 'BROKER_REJECTED'
const always = (): boolean => true

const isStatic = ({ queueHomes }: InterceptorDeps, { topic }: { readonly topic?: string | undefined }): boolean =>
  topic !== undefined && queueHomes.isStatic(topic)

export const staticTopicInterceptors = (deps: InterceptorDeps): Interceptor[] => [
  ...ofProducers(deps),
  ...ofConsumers(deps),
  ...ofAdministrators(deps),
]

function ofProducers(deps: InterceptorDeps): Interceptor[] {
  const { queueHomes, queueRouter: router, staticTopics } = deps
  return [
    intercept(produceOperations.send, (next) => (received, context, done) => {
      if (!isStatic(deps, received)) return next(received, context, done)
      const queues = staticTopics.live(received.topic)?.config.writeQueueNums ?? 1
      const request = received.queueId < 0 ? { ...received, queueId: deps.random.integer(0, queues - 1) } : received
      return router.route([produceOperations.send, next], request, [request, context, done], { isFinal: always })
    }),
    intercept(produceOperations.sendMany, (next) => (request, context, done) => {
      const parts = staticTopics.keys.length === 0 || request.parts.length === 0 ? [] : decodeSendParts(request.parts)
      if (!parts.some((one) => isStatic(deps, one))) return next(request, context, done)
      if (
        router.isHolding ||
        parts.some(({ topic, queueId }) => queueId < 0 || queueHomes.closesQueue(topic, queueId))
      ) {
        return sendEach(deps, request, context)
      }
      invoke(next, request, context, (...outcome) => {
        if (errorCode(outcome[0]) !== 'BROKER_QUEUE_MOVED') return done(...outcome)
        sendEach(deps, request, context).then(
          (result) => done(undefined, result),
          (error: unknown) => fail(done, error),
        )
      })
      return DEFERRED
    }),
    // A recall is applied in every group. A timer message stays in the group that stored it, but its deduplication key
    // moves with its queue, so the two can be in different groups. The group with the key must know of the recall, or
    // it would drop the message as a duplicate when it is sent again.
    intercept(produceOperations.recall, (next) => (request, context, done) => {
      if (!isStatic(deps, request)) return next(request, context, done)
      return promised<ResultOf<typeof produceOperations.recall>>((settle) =>
        invoke(next, request, context, settle),
      ).then(async (result) => {
        const { topic, timestampMs, uniqueKey } = decodeRecallHandle(request.recallHandle)
        const recalled = { topic, dueMs: timestampMs - 1, uniqueKey, owner: ownerOf(context) }
        const told = Promise.all(
          deps.brokerGroups
            .namesIn('active', 'draining')
            .map((name) => deps.otherGroups.call(name, staticTopicOperations.recallStaticMessage, recalled, RECALL_MS)),
        )
        await told.catch((error: unknown) => {
          if (staticTopics.queuesOf(topic).some((queue) => queue?.generation !== 0 || queue.target !== '')) {
            throw brokerError(
              'BROKER_OUTCOME_UNKNOWN',
              `not every group has applied the recall; repeat it: ${errorMessage(error)}`,
            )
          }
        })
        return result
      })
    }),
    inAnyLog(deps, produceOperations.sendBack),
    inAnyLog(deps, transactionOperations.endTransaction),
  ]
}

function ofConsumers(deps: InterceptorDeps): Interceptor[] {
  return [
    ofQueue(deps, consumeOperations.pull, {
      isFinal: ({ outcome }) => outcome === 'found',
      forOthers: (request) => withSubscription(deps, request),
    }),
    ofQueue(deps, consumeOperations.getConsumerOffset),
    ofQueue(deps, consumeOperations.commitOffset),
    ofQueue(deps, consumeOperations.searchOffset),
    ofQueue(deps, consumeOperations.getQueueBounds),
    ofQueue(deps, consumeOperations.getEarliestStoreTime),
    ofQueue(deps, adminOperations.readConsumeQueue),
    ofQueue(deps, popOperations.pop, { isFinal: ({ outcome }) => outcome === 'found' }),
    ofQueue(deps, popOperations.ack),
    ofQueue(deps, popOperations.changeInvisibility),
    intercept(popOperations.ackBatch, (next) => (request, context, done) => {
      if (!request.acks.some((one) => isStatic(deps, one)) || request.acks.length > ACKS_MAX) {
        return next(request, context, done)
      }
      return Promise.all(
        inParts(deps, [popOperations.ackBatch, next], context, request.acks, (acks) => ({ acks })),
      ).then(() => undefined)
    }),
    intercept(consumeOperations.lockQueues, (next) => (request, context, done) => {
      if (!request.queues.some((one) => isStatic(deps, one))) return next(request, context, done)
      const parts = inParts(deps, [consumeOperations.lockQueues, next], context, request.queues, (queues) => ({
        ...request,
        queues,
      }))
      // Return the locks that were granted. One home that is down must not make the client lose its locks in other
      // groups.
      return Promise.allSettled(parts).then((results) =>
        results.some(({ status }) => status === 'fulfilled')
          ? results.flatMap((result) => (result.status === 'fulfilled' ? result.value : []))
          : present(parts[0], 'the request has a queue'),
      )
    }),
    intercept(consumeOperations.unlockQueues, (next) => (request, context, done) => {
      if (!request.queues.some((one) => isStatic(deps, one))) return next(request, context, done)
      const parts = inParts(deps, [consumeOperations.unlockQueues, next], context, request.queues, (queues) => ({
        ...request,
        queues,
      }))
      return Promise.all(parts).then(() => undefined)
    }),
  ]
}

function ofAdministrators(deps: InterceptorDeps): Interceptor[] {
  const { queueHomes, queueRouter: router, staticTopics } = deps
  return [
    // Cancelling a drain also cancels the moves of the group's queues. A queue that has already been released still
    // completes its move.
    intercept(drainOperations.undrainBrokerGroup, (next) => async (request, context) => {
      const { brokerName } = request
      const wasDraining = deps.brokerGroups.namesIn('draining').includes(brokerName)
      await promised((done) => invoke(next, request, context, done))
      const moving = (wasDraining ? staticTopics.byHome.get(brokerName) : []).flatMap((key) => {
        const queue = staticTopics.queue(key, staticTopics.live(keyParts(key)[0])?.id)
        return queue === undefined || queue.target === '' ? [] : [[key, queue.id, brokerName] as const]
      })
      for (const chunk of chunksOf(moving, TARGETS_PER_ENTRY)) {
        await deps.proposals.command(staticTopicCommands.target(chunk))
      }
    }),
    intercept(adminOperations.resetOffsets, (next) => (request, context, done) => {
      const { topic, queueId = -1 } = request
      if (!isStatic(deps, request)) return next(request, context, done)
      if (queueId >= 0) {
        return promised((settle) =>
          router.route([adminOperations.resetOffsets, next], { topic, queueId }, [request, context, settle]),
        )
      }
      // Tools send this to every group, and each resets its own queues. A queue between two groups would be missed by
      // both.
      const moving = staticTopics.queuesOf(topic).findIndex((queue) => queue?.target !== '')
      if (moving >= 0) throw busy(`queue ${moving} of topic ${topic} is moving; reset the offsets when it has arrived`)
      return next(request, context, done)
    }),
    // The log still has the records of a queue that has left this group, and has them twice if it has returned. Both
    // are filtered out, which a page does by itself.
    intercept(adminOperations.queryMessages, (next) => async (request, context) => {
      const found = await promised<ResultOf<typeof adminOperations.queryMessages>>((done) =>
        invoke(next, request, context, done),
      )
      if (!isStatic(deps, request) || request.cursor !== undefined) return found
      const held = found.records.filter((record) => !queueHomes.closesQueue(request.topic, recordQueueId(record, 0)))
      const latest = new Map(
        held.map((record) => [`${recordQueueId(record, 0)} ${recordQueueOffset(record, 0)}`, record]),
      )
      if (latest.size === 0) throw brokerError('BROKER_NOT_FOUND', 'can not find message, maybe time range not correct')
      return { ...found, records: [...latest.values()] }
    }),
    intercept(adminOperations.updateTopics, (next) => async (request, context) => {
      const updates = request.topics.filter(({ topicName }) => queueHomes.isStatic(topicName))
      for (const { topicName: topic, readQueueNums, writeQueueNums } of updates) {
        const queues = staticTopics.live(topic)?.config.readQueueNums
        // Tools send back the configuration that they have read, and a group that hosts no queue of the topic reports 0
        // queues. So 0 is accepted from such a group.
        const hostsNone = !staticTopics.queuesOf(topic).some((queue) => queue?.home === deps.identity.brokerName)
        if (readQueueNums !== writeQueueNums || !(readQueueNums === queues || (readQueueNums === 0 && hostsNone))) {
          throw brokerError(
            'BROKER_INVALID_PARAMETER',
            `${topic} is a static topic with ${queues} queues; keep that number, or add queues with raftmq topic set ${commandWord(topic)} --static --queues COUNT`,
          )
        }
      }
      await promised((done) =>
        invoke(
          next,
          { topics: request.topics.filter(({ topicName }) => !queueHomes.isStatic(topicName)) },
          context,
          done,
        ),
      )
      for (const { topicName: topic, perm, order, attributes } of updates) {
        await deps.cluster.call(staticTopicOperations.changeStaticTopic, { topic, perm, order, attributes })
      }
    }),
    intercept(
      adminOperations.deleteTopic,
      (next) => (request, context, done) =>
        isStatic(deps, request) && staticTopics.live(request.topic) !== undefined
          ? deps.cluster.call(staticTopicOperations.deleteStaticTopic, request)
          : next(request, context, done),
    ),
  ]
}

function ofQueue<Request extends Queue, Result>(
  deps: InterceptorDeps,
  operation: Operation<Request, Result>,
  options?: RouteOptions<Request, Result>,
) {
  const { queueRouter: router } = deps
  return intercept(
    operation,
    (next) => (request, context, done) =>
      isStatic(deps, request) && request.queueId >= 0
        ? router.route([operation, next], request, [request, context, done], options)
        : next(request, context, done),
  )
}

/** Runs one request for each static queue among `items`, and one for all other items. */
function inParts<Item extends Queue, Request, Result>(
  deps: InterceptorDeps,
  route: readonly [Operation<Request, Result>, Handler<Request, Result>],
  context: RequestContext,
  items: readonly Item[],
  requestOf: (items: readonly Item[]) => Request,
): Promise<Result>[] {
  const { queueRouter: router } = deps
  const byQueue = Map.groupBy(items, (item) => (isStatic(deps, item) ? keyOfQueue(item) : ''))
  return Array.from(byQueue, ([key, part]) =>
    promised<Result>((done) => {
      if (key === '') invoke(route[1], requestOf(part), context, done)
      else router.route(route, present(part[0], 'a part has an item'), [requestOf(part), context, done])
    }),
  )
}

/**
 * For a request that locates a message by its CommitLog offset. The client cannot know which group's log that is, so
 * each group is asked until one has that message there.
 */
function inAnyLog<
  Request extends { readonly topic?: string | undefined; readonly messageId?: string | undefined },
  Result,
>(deps: InterceptorDeps, operation: Operation<Request, Result>) {
  const { identity } = deps
  return intercept(operation, (next) => (request, context, done) => {
    const maySearch =
      isStatic(deps, request) && request.messageId !== undefined && context.principal.isPassedOn !== true
    if (!maySearch) return next(request, context, done)
    const ask = (name: string): Promise<Result> =>
      name === identity.brokerName
        ? promised((settle) => invoke(next, request, context, settle))
        : callAsync(deps.otherGroups.onBehalf(name), operation, context, request)
    return ask(identity.brokerName).catch(async (own: unknown) => {
      const others = deps.brokerGroups.namesIn('active', 'draining').filter((name) => name !== identity.brokerName)
      if (!isAbsent(own) || others.length === 0) throw own
      try {
        return await Promise.any(others.map(ask))
      } catch (all) {
        const failure = (all instanceof AggregateError ? all.errors : []).find((error) => !isAbsent(error)) ?? own
        throw errorCode(failure) === 'BROKER_NOT_LEADER' ? busy(errorMessage(failure)) : failure
      }
    })
  })
}

/**
 * Adds the consumer's filter to a pull that is passed on, because the home may not have received that consumer's
 * heartbeat yet.
 */
function withSubscription(deps: InterceptorDeps, request: PullRequest): PullRequest {
  const { group, topic, filter } = request
  const known = filter === undefined ? deps.clients.subscription(group, topic)?.data : undefined
  if (known === undefined || known.classFilterMode || deps.forbidden.isReadForbidden(group, topic)) return request
  if (known.subVersion < (request.subscriptionVersion ?? 0) && request.clientFiltersTags !== true) return request
  const expression = known.subVersion < (request.subscriptionVersion ?? 0) ? '*' : known.subString
  return { ...request, filter: { type: known.expressionType, expression } }
}
