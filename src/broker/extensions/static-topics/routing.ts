/**
 * Lets every group serve every static queue. A request for a queue that lives elsewhere is passed on to its home, and
 * one for a queue that is moving waits. RocketMQ rejects it instead, which stops a stock client until its next route
 * refresh, 30 s later.
 */

import { commandWord } from '../../../lib/command-word.ts'
import { present } from '../../../lib/assert.ts'
import { oncePerTurn } from '../../../lib/clock.ts'
import { errorCode, errorMessage, toError } from '../../../lib/errors.ts'
import { WorkShares } from '../../../lib/fair-shares.ts'
import { isObject } from '../../../lib/guards.ts'
import { RESPONSE_DEADLINE_MS } from '../../../domain/wait-limits.ts'
import { recordQueueId, recordQueueOffset } from '../../../message/record.ts'
import { decodeSendParts } from '../../../message/send-parts.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import { adminOperations } from '../../management/admin/operations.ts'
import type { RequestContext } from '../../foundation/api/context.ts'
import { SenderTerms } from '../../foundation/cluster/sender-terms.ts'
import type { Lifecycle } from '../../foundation/api/feature.ts'
import type { PullRequest } from '../../foundation/api/shapes.ts'
import { consumeOperations } from '../../messaging/consume/operations.ts'
import { drainOperations } from '../drain/operations.ts'
import { Retrier } from '../../foundation/forwarding/retrier.ts'
import { ownerOf } from '../../foundation/limits/owner.ts'
import { keyParts } from '../../foundation/metadata/table-rows.ts'
import type { TopicConfig } from '../../foundation/metadata/topics.ts'
import { ACKS_MAX } from '../../messaging/pop/ack.ts'
import { popOperations } from '../../messaging/pop/operations.ts'
import { produceOperations } from '../../messaging/produce/operations.ts'
import { sendEach } from '../../messaging/produce/send-many.ts'
import { busy, notLeader } from '../../foundation/replication/proposal-outcomes.ts'
import { decodeRecallHandle } from '../../messaging/schedule/recall-handle.ts'
import { transactionOperations } from '../../messaging/transaction/operations.ts'
import { HERE, MOVING, QUEUE_HOMES_TABLE, type QueueHomes } from './queue-homes.ts'
import {
  keyOfQueue,
  STATIC_TOPICS_TABLE,
  staticTopicCommands,
  type StaticTopics,
  TARGETS_PER_ENTRY,
} from './static-topics.ts'
import { staticTopicOperations } from './operations.ts'
import type { Queue } from '../../foundation/replication/queue-copier.ts'
import { brokerError, queueMoved } from '../../foundation/common/errors.ts'
import type { Command } from '../../foundation/common/ports.ts'
import {
  type Callback,
  type CallOutcome,
  DEFERRED,
  dispositionOf,
  type Handler,
  intercept,
  type Interceptor,
  invoke,
  needsLeader,
  type Operation,
  type ResultOf,
} from '../../foundation/api/operation.ts'
import { callAsync, fail, promised } from '../../foundation/api/broker-api.ts'

export interface QueueRouterDeps extends Foundation {
  readonly queueHomes: QueueHomes
}

interface RouteOptions<Request, Result> {
  /**
   * Whether a result is valid even if the queue was closed while the request ran. Otherwise the request is repeated at
   * the next home.
   */
  readonly isFinal?: (result: Result) => boolean
  /** Adapts the request before it is passed on to another group. */
  readonly forOthers?: (request: Request) => Request
}

const HELD_MAX = { count: 65_536, bytes: 128 * 1024 * 1024 }
/**
 * Bounds the requests that are being passed on, because all clients and this group's own calls share one connection to
 * each group.
 */
const PASSED_ON_MAX = { count: 16_384, bytes: 64 * 1024 * 1024 }
/** `Retrier` holds a call that fails with this code. */
const WAIT = notLeader('the queue is moving')

export class QueueRouter implements Lifecycle {
  readonly #deps: QueueRouterDeps
  readonly #retrier: Retrier
  readonly #retry: () => void
  readonly #passedOn = new WorkShares(PASSED_ON_MAX)
  readonly #senders: SenderTerms

  constructor(deps: QueueRouterDeps) {
    this.#deps = deps
    this.#senders = new SenderTerms(deps.clock)
    this.#retrier = new Retrier({ ...deps, holdMs: RESPONSE_DEADLINE_MS, limits: HELD_MAX })
    this.#retry = oncePerTurn(deps.clock, () => this.#retrier.retry())
    deps.cluster.watch(STATIC_TOPICS_TABLE, this.#retry)
  }

  /** Whether a request that arrives now might overtake one that waits. */
  get isHolding(): boolean {
    return this.#retrier.heldCount > 0
  }

  applied({ table }: Command): void {
    if (table === QUEUE_HOMES_TABLE && this.isHolding) this.#retry()
  }

  close(): void {
    this.#retrier.close()
  }

  /** Runs a request that concerns one static queue: with `next` if the queue is here, and otherwise at its home. */
  route<Request, Result>(
    [operation, next]: readonly [Operation<Request, Result>, Handler<Request, Result>],
    queue: Queue,
    [request, context, callback]: Parameters<Handler<Request, Result>>,
    { isFinal, forOthers }: RouteOptions<Request, Result> = {},
  ): typeof DEFERRED {
    const { queueHomes, otherGroups, leadership, identity } = this.#deps
    const { topic, queueId } = queue
    const { runsOn, isOrdered, storesMessages } = operation
    const generation = (): number => queueHomes.holding(keyOfQueue(queue))?.generation ?? 0
    // A waiting request can outlast this node's leadership. It must not run then, because its command would be
    // forwarded to the next leader, which may already have moved the queue.
    const isDeposed = (): boolean => dispositionOf(operation, leadership) === 'forward'
    // The retrier must wait only for moves. Errors of the operation are therefore wrapped as results, which it does not
    // retry.
    const done: Callback<CallOutcome<Result>> = (...[error, outcome]) => {
      if (outcome !== undefined) callback(...outcome)
      else callback(error === WAIT || errorCode(error) === 'BROKER_NOT_LEADER' ? queueMoved(queue) : toError(error))
    }
    this.#retrier.run({ runsOn, isOrdered, storesMessages }, context, request, done, (attempt, current, settle) => {
      const place = queueHomes.placeOf(topic, queueId)
      const before = generation()
      if (isDeposed()) return settle(undefined, [notLeader('leadership changed while the queue was moving')])
      if (this.#senders.isSuperseded(context.principal)) {
        return settle(undefined, [busy('the node that passed the request on is no longer the leader of its group')])
      }
      if (place === MOVING) return settle(WAIT)
      if (place === HERE) {
        return invoke(next, current, attempt, (...outcome) => {
          // If the queue was sealed while the request ran, its effect may be missing from the state that was copied to
          // the next home.
          const hasLeft =
            queueHomes.closesQueue(topic, queueId) ||
            generation() !== before ||
            (outcome[0] === undefined && isDeposed())
          const stands = outcome[0] === undefined ? isFinal?.(outcome[1]) === true : storesMessages === true
          if (errorCode(outcome[0]) === 'BROKER_QUEUE_MOVED' || (hasLeft && !stands)) settle(WAIT)
          else settle(undefined, outcome)
        })
      }
      if (context.principal.isPassedOn === true) return settle(undefined, [queueMoved(queue)])
      const bytes = isObject(current) && Buffer.isBuffer(current['body']) ? current['body'].length : 0
      const release = this.#passedOn.take(ownerOf(context), bytes)
      if (release === undefined) {
        return settle(undefined, [busy(`too many requests are being passed on to ${place}`, 'forwarding')])
      }
      const sender = needsLeader(runsOn) ? { brokerName: identity.brokerName, term: leadership.term } : undefined
      const onOutcome: Callback<Result> = (...outcome) => {
        release()
        const code = errorCode(outcome[0])
        if (code === 'BROKER_QUEUE_MOVED') return settle(WAIT)
        // `BROKER_NOT_LEADER` is replaced, because the caller would conclude that this node, rather than the home, has
        // lost its leadership.
        if (code !== 'BROKER_NOT_LEADER') return settle(undefined, outcome)
        settle(undefined, [
          busy(`${place}, the home of queue ${queueId} of topic ${topic}, has no reachable leader`, 'remote'),
        ])
      }
      const passOn = (isObsolete?: () => boolean): void => {
        const passedOn = { ...attempt, principal: { ...attempt.principal, sender }, isObsolete }
        otherGroups.onBehalf(place).call(operation, passedOn, forOthers?.(current) ?? current, onOutcome)
      }
      // A send needs no check of this node's leadership, because the home recognizes a late copy by its send id.
      if (sender === undefined || storesMessages === true) return passOn()
      // The home forgets the terms of its senders (`SenderTerms`) when it changes its own leader, and could then accept
      // a request from a deposed one. So this node first confirms that it still leads.
      leadership.readBarrier().then(
        () => passOn(() => leadership.term !== sender.term),
        (error: unknown) => {
          release()
          settle(undefined, [toError(error)])
        },
      )
    })
    return DEFERRED
  }
}

export interface InterceptorDeps extends QueueRouterDeps {
  readonly queueHomes: QueueHomes
  readonly staticTopics: StaticTopics
  readonly queueRouter: QueueRouter
}

const RECALL_MS = 1_500

const isAbsent = (error: unknown): boolean => errorCode(error) === 'BROKER_REJECTED'
const always = (): boolean => true

export function staticTopicInterceptors(deps: InterceptorDeps): Interceptor[] {
  const { queueHomes, queueRouter: router, staticTopics, identity } = deps
  const isStatic = ({ topic }: { readonly topic?: string | undefined }): boolean =>
    topic !== undefined && queueHomes.isStatic(topic)
  const isOfStatic = ({ topicName }: TopicConfig): boolean => queueHomes.isStatic(topicName)

  const ofQueue = <Request extends Queue, Result>(
    operation: Operation<Request, Result>,
    options?: RouteOptions<Request, Result>,
  ) =>
    intercept(
      operation,
      (next) => (request, context, done) =>
        isStatic(request) && request.queueId >= 0
          ? router.route([operation, next], request, [request, context, done], options)
          : next(request, context, done),
    )

  /** Runs one request for each static queue among `items`, and one for all other items. */
  function inParts<Item extends Queue, Request, Result>(
    route: readonly [Operation<Request, Result>, Handler<Request, Result>],
    context: RequestContext,
    items: readonly Item[],
    requestOf: (items: readonly Item[]) => Request,
  ): Promise<Result>[] {
    const byQueue = new Map<string, Item[]>()
    for (const item of items) {
      const key = isStatic(item) ? keyOfQueue(item) : ''
      const part = byQueue.get(key) ?? []
      part.push(item)
      byQueue.set(key, part)
    }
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
  const inAnyLog = <
    Request extends { readonly topic?: string | undefined; readonly messageId?: string | undefined },
    Result,
  >(
    operation: Operation<Request, Result>,
  ) =>
    intercept(operation, (next) => (request, context, done) => {
      const maySearch = isStatic(request) && request.messageId !== undefined && context.principal.isPassedOn !== true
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

  /**
   * Adds the consumer's filter to a pull that is passed on, because the home may not have received that consumer's
   * heartbeat yet.
   */
  function withSubscription(request: PullRequest): PullRequest {
    const { group, topic, filter } = request
    const known = filter === undefined ? deps.clients.subscription(group, topic)?.data : undefined
    if (known === undefined || known.classFilterMode || deps.forbidden.isReadForbidden(group, topic)) return request
    if (known.subVersion < (request.subscriptionVersion ?? 0) && request.clientFiltersTags !== true) return request
    const expression = known.subVersion < (request.subscriptionVersion ?? 0) ? '*' : known.subString
    return { ...request, filter: { type: known.expressionType, expression } }
  }

  return [
    intercept(produceOperations.send, (next) => (received, context, done) => {
      if (!isStatic(received)) return next(received, context, done)
      const queues = staticTopics.live(received.topic)?.config.writeQueueNums ?? 1
      const request = received.queueId < 0 ? { ...received, queueId: deps.random.integer(0, queues - 1) } : received
      return router.route([produceOperations.send, next], request, [request, context, done], { isFinal: always })
    }),
    intercept(produceOperations.sendMany, (next) => (request, context, done) => {
      const parts = staticTopics.keys.length === 0 || request.parts.length === 0 ? [] : decodeSendParts(request.parts)
      if (!parts.some(isStatic)) return next(request, context, done)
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
    ofQueue(consumeOperations.pull, { isFinal: ({ outcome }) => outcome === 'found', forOthers: withSubscription }),
    ofQueue(consumeOperations.getConsumerOffset),
    ofQueue(consumeOperations.commitOffset),
    ofQueue(consumeOperations.searchOffset),
    ofQueue(consumeOperations.getQueueBounds),
    ofQueue(consumeOperations.getEarliestStoreTime),
    ofQueue(adminOperations.readConsumeQueue),
    ofQueue(popOperations.pop, { isFinal: ({ outcome }) => outcome === 'found' }),
    ofQueue(popOperations.ack),
    ofQueue(popOperations.changeInvisibility),
    intercept(popOperations.ackBatch, (next) => (request, context, done) => {
      if (!request.acks.some(isStatic) || request.acks.length > ACKS_MAX) return next(request, context, done)
      return Promise.all(inParts([popOperations.ackBatch, next], context, request.acks, (acks) => ({ acks }))).then(
        () => undefined,
      )
    }),
    intercept(consumeOperations.lockQueues, (next) => (request, context, done) => {
      if (!request.queues.some(isStatic)) return next(request, context, done)
      const parts = inParts([consumeOperations.lockQueues, next], context, request.queues, (queues) => ({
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
      if (!request.queues.some(isStatic)) return next(request, context, done)
      const parts = inParts([consumeOperations.unlockQueues, next], context, request.queues, (queues) => ({
        ...request,
        queues,
      }))
      return Promise.all(parts).then(() => undefined)
    }),
    // A recall is applied in every group. A timer message stays in the group that stored it, but its deduplication key
    // moves with its queue, so the two can be in different groups. The group with the key must know of the recall, or
    // it would drop the message as a duplicate when it is sent again.
    intercept(produceOperations.recall, (next) => (request, context, done) => {
      if (!isStatic(request)) return next(request, context, done)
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
      for (let at = 0; at < moving.length; at += TARGETS_PER_ENTRY) {
        await deps.proposals.command(staticTopicCommands.target(moving.slice(at, at + TARGETS_PER_ENTRY)))
      }
    }),
    inAnyLog(produceOperations.sendBack),
    inAnyLog(transactionOperations.endTransaction),

    intercept(adminOperations.resetOffsets, (next) => (request, context, done) => {
      const { topic, queueId = -1 } = request
      if (!isStatic(request)) return next(request, context, done)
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
      if (!isStatic(request) || request.cursor !== undefined) return found
      const held = found.records.filter((record) => !queueHomes.closesQueue(request.topic, recordQueueId(record, 0)))
      const latest = new Map(
        held.map((record) => [`${recordQueueId(record, 0)} ${recordQueueOffset(record, 0)}`, record]),
      )
      if (latest.size === 0) throw brokerError('BROKER_NOT_FOUND', 'can not find message, maybe time range not correct')
      return { ...found, records: [...latest.values()] }
    }),
    intercept(adminOperations.updateTopics, (next) => async (request, context) => {
      const updates = request.topics.filter(isOfStatic)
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
        invoke(next, { topics: request.topics.filter((topic) => !isOfStatic(topic)) }, context, done),
      )
      for (const { topicName: topic, perm, order, attributes } of updates) {
        await deps.cluster.call(staticTopicOperations.changeStaticTopic, { topic, perm, order, attributes })
      }
    }),
    intercept(
      adminOperations.deleteTopic,
      (next) => (request, context, done) =>
        isStatic(request) && staticTopics.live(request.topic) !== undefined
          ? deps.cluster.call(staticTopicOperations.deleteStaticTopic, request)
          : next(request, context, done),
    ),
  ]
}
