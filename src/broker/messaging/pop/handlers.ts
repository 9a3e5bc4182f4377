/** Pop, peek and long polling (RocketMQ PopMessageProcessor, PeekMessageProcessor, NotificationProcessor). */
import { pace } from '../../../lib/pacing.ts'
import {
  EXTRA_POP_QUEUE_IDS,
  POP_MESSAGES_MAX,
  PREFETCH_MESSAGES_MAX,
  STOCK_POP_MESSAGES_MAX,
} from '../../../message/pop-limits.ts'
import { popRetryTopics } from '../../../message/pop-retries.ts'
import { fail } from '../../foundation/api/broker-api.ts'
import { type RequestContext, pollDeadline } from '../../foundation/api/context.ts'
import { type Callback, DEFERRED, type RequestOf, type ResultOf } from '../../foundation/api/operation.ts'
import type { PopResult, PopRequest } from '../../foundation/api/shapes.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import { FilterCache } from '../consume/filter-cache.ts'
import type { LongPoll } from '../delivery/long-polls.ts'
import { ownRetries } from '../consume/retry-topics.ts'
import { consumableTopic } from '../../foundation/metadata/topics.ts'
import { type Subscription, parseSubscription } from '../../foundation/sessions/subscription.ts'
import { checkPopAccess } from './access.ts'
import { checkInvisibleTime } from './ack.ts'
import { LatestAttempts } from './attempts.ts'
import { poppedBatchKey } from './popped-batches.ts'
import { MemberPop, STOPPED_WAIT_MS } from './member-pop.ts'
import type { PopHandlers, popOperations } from './operations.ts'
import type { PopQueue } from './pop-queue.ts'
import { type PopRequest as Selection, type PopResult as Popped, type Pops, retryTopicsOf } from './pops.ts'
import type { PopBase } from './positions.ts'
import { CONSUMER_EVENT, EXTRA_POP_EVENT, NEXT_POP_MS, type Prefetch, type PrefetchingConsumer } from './prefetch.ts'
import { ownerOf, type OwnerSource } from '../../foundation/limits/owner.ts'
import { WaitingConsumers, type WaitingPop } from './waiting-consumers.ts'

export interface PopHandlersDeps extends PopBase {
  readonly pops: Pops
  readonly prefetch: Prefetch
}

/** Immediate retries of a pop that reads messages but finds none to deliver. */
const ROUNDS_MAX = 8
/** RocketMQ popPollingSize. */
const GROUP_POLLS_MAX = 1_024
/** A request visits every queue of its topics, even the empty ones. In the units of `pace`. */
const UNITS_PER_QUEUE = 4
/**
 * Up to this many queues, a request is not paced: visiting them costs no more than the fixed charge for a request or a
 * wake-up.
 */
const FREE_QUEUES_MAX = 64

interface PendingPop {
  readonly selection: Selection
  readonly context: RequestContext
  readonly request: PopRequest
  /** Undefined if the pop is ordered, or reads a single queue. */
  readonly consumer: PrefetchingConsumer | undefined
  readonly deadlineMs: number
  readonly waiting: WaitingPop
  readonly isSuperseded: () => boolean
  readonly done: Callback<PopResult>
}

export function popHandlers(deps: PopHandlersDeps) {
  const { prefetch, polls, identity, clock } = deps
  const filters = new FilterCache()
  const consumers = new WaitingConsumers()
  const attempt = popAttempts(deps, consumers)
  const attempts = new LatestAttempts()

  return {
    pop(request, context, done) {
      const { invisibleMs, waitMs = 0, initMode = 'min' } = request
      const extended = request.ordered === true ? undefined : request.extendedMaxCount
      const maxCount = extended ?? request.maxCount
      const limit = extended === undefined ? STOCK_POP_MESSAGES_MAX : POP_MESSAGES_MAX
      if (maxCount > limit || maxCount < 1) {
        throw brokerError(
          'BROKER_INVALID_PARAMETER',
          `the broker[${identity.ip}] pop message's num is greater than ${limit}`,
        )
      }
      checkInvisibleTime(invisibleMs, 1)
      checkPopAccess(deps, request)
      const subscription = parseFilter(request)
      const { tagsCodes, filter } = subscription
      createGroup(request.group, context)
      const selection = {
        ...unfiltered(request, context),
        maxCount,
        invisibleMs,
        initMode,
        roomBytes: request.roomBytes,
        decompresses: request.decompresses,
        reader: { address: context.session.remoteAddress, subscription },
        tagsCodes,
        accept: filter?.accepts,
        acceptUnits: filter?.units,
        member: request.member && new MemberPop(deps.clients, request, { member: request.member, subscription }),
        // A pop that another group has passed on gets no recipient, because the gateway reports its recipients only to
        // the group that it has called.
        holder: context.principal.isPassedOn === true ? undefined : request.holder,
      }
      const waiting = consumers.add(request, context.session, maxCount)
      const consumer =
        request.ordered === true || request.queueId >= 0 ? undefined : prefetch.consumerOf(request, context)
      attempt(
        {
          selection,
          context,
          request,
          consumer,
          deadlineMs: pollDeadline(context, waitMs, clock.monotonicMs()),
          waiting,
          isSuperseded: attempts.add(request, selection.owner),
          done,
        },
        waitMs > 0,
        0,
      )
      return DEFERRED
    },

    waitForMessages(request, context, done) {
      checkPopAccess(deps, request)
      parseFilter(request)
      createGroup(request.group, context)
      notify(deps, request, context, done)
      return DEFERRED
    },

    countPopWaiters(request) {
      checkPopAccess(deps, request)
      return polls.count(request.topic, request.group, request.queueId)
    },

    peek: (request, context) => peek(deps, request, context),
  } satisfies Partial<PopHandlers>

  function parseFilter({ topic, filter }: Pick<PopRequest, 'topic' | 'filter'>): Subscription {
    return parseSubscription({ topic, expression: filter?.expression, type: filter?.type, version: 0 }, filters.compile)
  }

  /** Creates the group in the background. The request uses the default settings meanwhile. */
  function createGroup(name: string, context: OwnerSource): void {
    const group = deps.autoCreate.group(name, ownerOf(context))
    if (group instanceof Promise) group.catch(() => undefined)
  }
}

/** Returns the function that starts a pop. It takes messages, waits for them or for its consumer, and responds. */
function popAttempts(deps: PopHandlersDeps, consumers: WaitingConsumers) {
  const { pops, prefetch, polls, deliveryThrottle, clock } = deps
  return attempt

  function attempt(pop: PendingPop, mayWait: boolean, round: number): void {
    const { selection, context } = pop
    const turn = turnFor(deps, selection)
    if (turn === undefined) return take(pop, mayWait, round)
    turn
      .then(() => (context.session.closed ? leave(pop) : take(pop, mayWait, round)))
      .catch((error: unknown) => reject(pop, error))
  }

  /** A disconnected client must not take messages, so the next waiter is woken (PopLongPollingService.wakeUp). */
  function leave({ selection, waiting }: PendingPop): void {
    waiting.end(0, 0)
    polls.wake(selection.topic, selection.group)
  }

  function take(pop: PendingPop, mayWait: boolean, round: number): void {
    if (!deps.leadership.isReady) return reject(pop, brokerError('BROKER_NOT_LEADER', 'this node stepped down'))
    if (pop.isSuperseded()) {
      polls.wake(pop.selection.topic, pop.selection.group)
      // Unlike an empty result, this ends the receive in its gateway.
      return complete(pop, 'tooManyWaiters')
    }
    const maxCount = allowedCount(pop)
    if (maxCount === 0) return defer(pop, mayWait)
    const selection = shared(pop, maxCount)
    const grant = deliveryThrottle.grant(selection.group, selection.maxCount)
    const { consumer } = pop
    const release = consumer?.hasExtraPops === true ? prefetch.reserve(consumer, maxCount, isExtra(pop)) : undefined
    let hasPassedOn = false
    const passOn = (count: number, remaining: number): void => {
      hasPassedOn = true
      pop.waiting.end(count, remaining)
      if (remaining === 0) return
      wakeNext(pop)
      // Only a reservation keeps the consumer's other pops within its window.
      if (consumer !== undefined && release !== undefined) prefetch.wake(consumer, 1)
    }
    const granted = grant === undefined ? selection : { ...selection, maxCount: grant.messages, maxBytes: grant.bytes }
    // The pop runs even if the quota allows no messages, because it commits the initial offsets of a new group.
    pops.pop(granted, passOn).then(
      (result) => {
        release?.()
        grant?.settle(result)
        selection.member?.wakeOthers(polls)
        if (result.count > 0) return deliver(pop, result)
        result.loan.end()
        if (result.neededBytes !== undefined) {
          // The gateway pops again once it has room. That may take long, so another waiting pop gets its turn then.
          clock.after(NEXT_POP_MS, () => polls.wake(selection.topic, selection.group))
          return complete(pop, 'empty', result.neededBytes)
        }
        continueEmpty(hasPassedOn ? rejoined(pop) : pop, mayWait, round, grant?.messages !== 0)
      },
      (error: unknown) => {
        release?.()
        grant?.settle()
        reject(pop, error)
      },
    )
  }

  function continueEmpty(pop: PendingPop, mayWait: boolean, round: number, hasQuota: boolean): void {
    if (isExtra(pop)) return defer(pop, mayWait)
    // There is no await between this check and parking, so a new message cannot be missed.
    const hasMore = pops.hasAvailable(pop.selection)
    if (hasMore && hasQuota && round < ROUNDS_MAX && !pop.context.session.closed) {
      return attempt(pop, mayWait, round + 1)
    }
    // An ordered pop whose attempt id has already returned messages gets no new ones, so it wakes the next poll instead
    // of waiting.
    const isServed = pops.isServed(pop.selection)
    if (isServed) polls.wake(pop.selection.topic, pop.selection.group)
    parkOrComplete(pop, mayWait && !isServed, hasMore)
  }

  /** A pop that had stopped competing for messages competes again. */
  function rejoined(pop: PendingPop): PendingPop {
    return { ...pop, waiting: consumers.add(pop.request, pop.context.session, pop.selection.maxCount) }
  }

  function wakeNext({ selection: { topic, group, queueId }, waiting }: PendingPop): void {
    polls.wake(topic, group, waiting.competitors() > 0 ? queueId : -1)
  }

  /** How many messages the pop may take, given what its consumer holds already. */
  function allowedCount(pop: PendingPop): number {
    const { selection, request, consumer, context } = pop
    if (consumer === undefined) return selection.maxCount
    consumer.hasExtraPops ||= isExtra(pop)
    if (consumer.isOverThreshold(clock.monotonicMs(), isExtra(pop))) return 0
    // A message of a higher priority cannot overtake those that a consumer has prefetched.
    const room = pops.hasPriorities(selection.topic) ? 0 : Math.max(0, consumer.room(clock.monotonicMs()))
    // An application that asks for fewer messages than the default wants to hold few, which eight pops would multiply.
    if (isExtra(pop)) return request.maxCount < STOCK_POP_MESSAGES_MAX ? 0 : Math.min(selection.maxCount, room)
    prefetch.polling(consumer, context.session, pop.deadlineMs)
    if (request.prefetchMaxCount === undefined) return selection.maxCount
    if (prefetch.shouldYield(consumer)) return 0
    return Math.max(selection.maxCount, Math.min(room, request.prefetchMaxCount, PREFETCH_MESSAGES_MAX))
  }

  /** Holds a pop until its consumer needs it. Meanwhile it does not compete for messages. */
  function defer(pop: PendingPop, mayWait: boolean): void {
    const { selection, request, consumer, context, deadlineMs } = pop
    const yields = !isExtra(pop)
    // If this pop was woken for a message, another pop must take that message instead.
    if (yields) polls.wake(selection.topic, selection.group)
    if (consumer === undefined || !mayWait || deadlineMs <= clock.monotonicMs()) return complete(pop, 'empty')
    const poll = {
      deadlineMs,
      topics: [yields ? CONSUMER_EVENT : EXTRA_POP_EVENT],
      group: consumer.key,
      // Try again soon, because the consumers to which this pop yields may reach their limits or disconnect.
      retryAtMs: yields ? clock.monotonicMs() + NEXT_POP_MS : undefined,
      resume(mayWaitAgain: boolean): void {
        if (context.session.closed) return
        const resumed = rejoined(pop)
        if (yields || mayWaitAgain) attempt(resumed, mayWaitAgain, 0)
        else complete(resumed, 'empty')
      },
    }
    if (!hold(deps, poll, context, request.filter)) return complete(pop, 'tooManyWaiters')
    consumer.isDeferred ||= yields || consumer.isOverThreshold(clock.monotonicMs(), true)
    pop.waiting.end(0, 0)
  }

  /**
   * Limits the pop so that other waiting consumers get a share. An unordered pop takes a share of the messages. An
   * ordered pop takes a share of the queues, because it blocks every queue that it reads.
   */
  function shared({ selection, waiting }: PendingPop, maxCount: number): Selection {
    const competitors = waiting.competitors()
    if (competitors === 0) return maxCount === selection.maxCount ? selection : { ...selection, maxCount }
    if (!selection.ordered) return { ...selection, maxCount: waiting.shareOf(pops.unread(selection), maxCount) }
    return { ...selection, maxQueues: Math.max(1, Math.ceil(pops.unblockedQueues(selection) / (competitors + 1))) }
  }

  function deliver(pop: PendingPop, result: Popped): void {
    const { selection, context, consumer, waiting, done } = pop
    const { topic, group } = selection
    const { popTimeMs, queues, slices, loan, rest: remaining } = result
    deps.stats.got(topic, group, result, context)
    for (const { topic: source, queueId, start, offsets: popped } of queues) {
      deps.pullOffsets.record({
        topic: source,
        group,
        queueId,
        queueOffset: (popped.at(-1) ?? start) + 1,
        owner: ownerOf(context),
      })
    }
    waiting.end(result.count, remaining)
    // Other pops may have found these queues claimed or full, so the next one is woken.
    if (remaining > 0 || pops.hasPriorities(topic)) wakeNext(pop)
    if (consumer !== undefined) {
      const keys = queues.map((queue) => poppedBatchKey({ group, ...queue }, queue.start, popTimeMs))
      prefetch.delivered(
        consumer,
        keys.flatMap((key) => deps.poppedBatches.get(key) ?? []),
        isExtra(pop),
      )
      if (remaining > 0) prefetch.wake(consumer, 1)
    }
    done(undefined, { outcome: 'found', popTimeMs, queues, slices, loan, remaining })
  }

  function parkOrComplete(pop: PendingPop, mayWait: boolean, hasMore: boolean): void {
    const { selection } = pop
    const stoppedMs = selection.member?.hasStopped === true ? clock.monotonicMs() + STOPPED_WAIT_MS : Infinity
    const deadlineMs = Math.min(pop.deadlineMs, stoppedMs)
    const shouldWait = mayWait && deadlineMs > clock.monotonicMs()
    const isParked =
      shouldWait &&
      hold(
        deps,
        {
          deadlineMs,
          ...awaitedQueues(selection),
          // A match may lie further ahead, so continue after yielding to other requests.
          retryAtMs: hasMore
            ? clock.monotonicMs() + deliveryThrottle.delay(selection.group)
            : unblockedMs(deps, selection),
          resume: (mayWaitAgain) => (pop.context.session.closed ? leave(pop) : attempt(pop, mayWaitAgain, 0)),
        },
        pop.context,
        pop.request.filter,
      )
    if (!isParked) complete(pop, shouldWait ? 'tooManyWaiters' : 'empty')
  }

  function complete({ waiting, done }: PendingPop, outcome: 'tooManyWaiters' | 'empty', neededBytes?: number): void {
    waiting.end(0, 0)
    deps.stats.getMissed()
    done(undefined, { outcome, popTimeMs: clock.nowMs(), queues: [], slices: [], remaining: 0, neededBytes })
  }
}

/** Responds once a pop would find messages, or at the request's deadline. */
function notify(
  deps: PopHandlersDeps,
  request: RequestOf<typeof popOperations.waitForMessages>,
  context: RequestContext,
  done: Callback<ResultOf<typeof popOperations.waitForMessages>>,
): void {
  const { pops, deliveryThrottle, clock } = deps
  const selection = unfiltered(request, context)
  const deadlineMs = pollDeadline(context, request.waitMs, clock.monotonicMs())
  const poll = (mayWait: boolean): void => {
    const turn = turnFor(deps, selection)
    if (turn === undefined) look(mayWait)
    else turn.then(() => look(mayWait)).catch((error: unknown) => fail(done, error))
  }
  const look = (mayWait: boolean): void => {
    if (!deps.leadership.isReady) return done(brokerError('BROKER_NOT_LEADER', 'this node stepped down'))
    const isAvailable = pops.hasAvailable(selection)
    const delayMs = isAvailable ? deliveryThrottle.delay(selection.group) : 0
    const hasMessages = isAvailable && delayMs === 0
    const shouldWait = !hasMessages && mayWait && deadlineMs > clock.monotonicMs()
    if (
      shouldWait &&
      hold(
        deps,
        {
          deadlineMs,
          ...awaitedQueues(selection),
          retryAtMs: delayMs > 0 ? clock.monotonicMs() + delayMs : unblockedMs(deps, selection),
          isNotification: true,
          resume: poll,
        },
        context,
        request.filter,
      )
    ) {
      return
    }
    done(undefined, { hasMessages, tooManyWaiters: shouldWait, unread: hasMessages ? pops.unread(selection) : 0 })
  }
  poll(request.waitMs > 0)
}

async function peek(deps: PopHandlersDeps, request: RequestOf<typeof popOperations.peek>, context: RequestContext) {
  const { offsets, store, clock, options } = deps
  checkPopAccess(deps, request)
  await turnFor(deps, { ...request, owner: ownerOf(context) })
  const { topic, group } = request
  const own = queuesOf(deps, topic).filter(({ queueId }) => request.queueId < 0 || request.queueId === queueId)
  const slices: Buffer[] = []
  let left = Math.min(request.maxCount, STOCK_POP_MESSAGES_MAX)
  let maxBytes = options.maxTransferBytesOnMessageInMemory
  let remaining = 0
  for (const queue of [...own, ...popRetryTopics(topic, group).flatMap((retry) => queuesOf(deps, retry))]) {
    const { min, max } = store.queue(queue.topic, queue.queueId)
    const from = Math.max(min, offsets.get(queue.topic, group, queue.queueId) ?? min)
    remaining += store.queue(queue.topic, queue.queueId).count(from, max)
    if (left <= 0) continue
    const accept = ownRetries(deps.groups, { topic: queue.topic, group })
    const result = await deps.reader.pull(group, { queueOffset: from, maxCount: left, maxBytes, accept, ...queue })
    // As with a pop, the first message is returned whatever its size.
    const fits = result.bytes <= maxBytes || slices.length === 0
    if (fits) slices.push(...result.slices)
    left = fits ? left - result.count : 0
    maxBytes -= result.bytes
  }
  return { slices, remaining, timestampMs: clock.nowMs() }
}

function turnFor(
  { topics, clock }: Foundation,
  { topic, group, owner }: Pick<Selection, 'topic' | 'group' | 'owner'>,
): Promise<void> | undefined {
  let queues = topics.get(topic)?.readQueueNums ?? 0
  for (const retry of popRetryTopics(topic, group)) queues += topics.get(retry)?.readQueueNums ?? 0
  return queues > FREE_QUEUES_MAX ? pace(clock, UNITS_PER_QUEUE * queues, owner) : undefined
}

function hold(
  { polls }: PopHandlersDeps,
  poll: LongPoll & { readonly group: string },
  context: RequestContext,
  filter: PopRequest['filter'],
): boolean {
  return polls.count(poll.topics[0] ?? '', poll.group) < GROUP_POLLS_MAX && polls.hold(poll, context, filter)
}

/** When a queue that an ordered pop blocks becomes available (RocketMQ enableNotifyAfterPopOrderLockRelease). */
function unblockedMs({ pops, clock }: PopHandlersDeps, selection: Selection): number | undefined {
  const inMs = pops.unblocksInMs(selection)
  return inMs === undefined ? undefined : clock.monotonicMs() + inMs
}

function queuesOf(
  { topics, isQueueClosed }: Foundation,
  topic: string,
): { readonly topic: string; readonly queueId: number }[] {
  const all = Array.from({ length: consumableTopic(topics, topic)?.readQueueNums ?? 0 }, (_, queueId) => ({
    topic,
    queueId,
  }))
  return all.filter(({ queueId }) => !isQueueClosed(topic, queueId))
}

const isExtra = ({ request, consumer }: PendingPop): boolean =>
  consumer !== undefined && EXTRA_POP_QUEUE_IDS.includes(request.queueId)

function reject({ waiting, done }: PendingPop, error: unknown): void {
  waiting.end(0, 0)
  fail(done, error)
}

function unfiltered(
  { topic, group, queueId, ordered = false, attemptId }: PopQueue & Pick<PopRequest, 'ordered' | 'attemptId'>,
  context: RequestContext,
): Selection {
  return {
    skipsRetries: context.principal.isPassedOn,
    owner: ownerOf(context),
    topic,
    group,
    queueId,
    ordered,
    attemptId,
    maxCount: STOCK_POP_MESSAGES_MAX,
    invisibleMs: 0,
    initMode: 'min',
    tagsCodes: undefined,
    accept: undefined,
  }
}

function awaitedQueues(selection: Selection) {
  const { topic, group, queueId, member } = selection
  return {
    topics: [topic, ...retryTopicsOf(selection), ...(member === undefined ? [] : [member.event])],
    group,
    queueId,
  }
}
