/** A pop from its first attempt to its response. */
import { EXTRA_POP_QUEUE_IDS, PREFETCH_MESSAGES_MAX, STOCK_POP_MESSAGES_MAX } from '../../../message/pop-limits.ts'
import { fail } from '../../foundation/api/broker-api.ts'
import type { RequestContext } from '../../foundation/api/context.ts'
import type { Callback } from '../../foundation/api/operation.ts'
import type { PopResult, PopRequest } from '../../foundation/api/shapes.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { ownerOf } from '../../foundation/limits/owner.ts'
import { STOPPED_WAIT_MS } from './member-pop.ts'
import { poppedBatchKey } from './popped-batches.ts'
import type { PopRequest as Selection, PopResult as Popped, Pops } from './pops.ts'
import type { PopBase } from './positions.ts'
import { CONSUMER_EVENT, EXTRA_POP_EVENT, NEXT_POP_MS, type Prefetch, type PrefetchingConsumer } from './prefetch.ts'
import type { WaitingConsumers, WaitingPop } from './waiting-consumers.ts'
import { awaitedQueues, hold, turnFor, unblockedMs } from './waiting.ts'

export interface PopHandlersDeps extends PopBase {
  readonly pops: Pops
  readonly prefetch: Prefetch
}

/** Immediate retries of a pop that reads messages but finds none to deliver. */
const ROUNDS_MAX = 8

interface PendingPop {
  readonly selection: Selection
  readonly context: RequestContext
  readonly request: PopRequest
  /** Undefined if the pop is ordered, or reads a single queue. */
  readonly consumer: PrefetchingConsumer | undefined
  readonly deadlineMs: number
  readonly consumers: WaitingConsumers
  readonly waiting: WaitingPop
  readonly isSuperseded: () => boolean
  readonly done: Callback<PopResult>
}

/** Takes messages, waits for them or for the consumer, and responds. */
export function attempt(deps: PopHandlersDeps, pop: PendingPop, mayWait: boolean, round: number): void {
  const { selection, context } = pop
  const turn = turnFor(deps, selection)
  if (turn === undefined) return take(deps, pop, mayWait, round)
  turn
    .then(() => (context.session.closed ? leave(deps, pop) : take(deps, pop, mayWait, round)))
    .catch((error: unknown) => reject(pop, error))
}

/** A disconnected client must not take messages, so the next waiter is woken (PopLongPollingService.wakeUp). */
function leave(deps: PopHandlersDeps, { selection, waiting }: PendingPop): void {
  waiting.end(0, 0)
  deps.polls.wake(selection.topic, selection.group)
}

function take(deps: PopHandlersDeps, pop: PendingPop, mayWait: boolean, round: number): void {
  const { pops, prefetch, polls, deliveryThrottle, clock } = deps
  if (!deps.leadership.isReady) return reject(pop, brokerError('BROKER_NOT_LEADER', 'this node stepped down'))
  if (pop.isSuperseded()) {
    polls.wake(pop.selection.topic, pop.selection.group)
    // Unlike an empty result, this ends the receive in its gateway.
    return complete(deps, pop, 'tooManyWaiters')
  }
  const maxCount = allowedCount(deps, pop)
  if (maxCount === 0) return defer(deps, pop, mayWait)
  const selection = shared(deps, pop, maxCount)
  const grant = deliveryThrottle.grant(selection.group, selection.maxCount)
  const { consumer } = pop
  const release = consumer?.hasExtraPops === true ? prefetch.reserve(consumer, maxCount, isExtra(pop)) : undefined
  let hasPassedOn = false
  const passOn = (count: number, remaining: number): void => {
    hasPassedOn = true
    pop.waiting.end(count, remaining)
    if (remaining === 0) return
    wakeNext(deps, pop)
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
      if (result.count > 0) return deliver(deps, pop, result)
      result.loan.end()
      if (result.neededBytes !== undefined) {
        // The gateway pops again once it has room. That may take long, so another waiting pop gets its turn then.
        clock.after(NEXT_POP_MS, () => polls.wake(selection.topic, selection.group))
        return complete(deps, pop, 'empty', result.neededBytes)
      }
      continueEmpty(deps, hasPassedOn ? rejoined(pop) : pop, mayWait, round, grant?.messages !== 0)
    },
    (error: unknown) => {
      release?.()
      grant?.settle()
      reject(pop, error)
    },
  )
}

function continueEmpty(
  deps: PopHandlersDeps,
  pop: PendingPop,
  mayWait: boolean,
  round: number,
  hasQuota: boolean,
): void {
  const { pops, polls } = deps
  if (isExtra(pop)) return defer(deps, pop, mayWait)
  // There is no await between this check and parking, so a new message cannot be missed.
  const hasMore = pops.hasAvailable(pop.selection)
  if (hasMore && hasQuota && round < ROUNDS_MAX && !pop.context.session.closed) {
    return attempt(deps, pop, mayWait, round + 1)
  }
  // An ordered pop whose attempt id has already returned messages gets no new ones, so it wakes the next poll instead
  // of waiting.
  const isServed = pops.isServed(pop.selection)
  if (isServed) polls.wake(pop.selection.topic, pop.selection.group)
  parkOrComplete(deps, pop, mayWait && !isServed, hasMore)
}

/** A pop that had stopped competing for messages competes again. */
function rejoined(pop: PendingPop): PendingPop {
  return { ...pop, waiting: pop.consumers.add(pop.request, pop.context.session, pop.selection.maxCount) }
}

function wakeNext(deps: PopHandlersDeps, { selection: { topic, group, queueId }, waiting }: PendingPop): void {
  deps.polls.wake(topic, group, waiting.competitors() > 0 ? queueId : -1)
}

/** How many messages the pop may take, given what its consumer holds already. */
function allowedCount(deps: PopHandlersDeps, pop: PendingPop): number {
  const { pops, prefetch, clock } = deps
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
function defer(deps: PopHandlersDeps, pop: PendingPop, mayWait: boolean): void {
  const { polls, clock } = deps
  const { selection, request, consumer, context, deadlineMs } = pop
  const yields = !isExtra(pop)
  // If this pop was woken for a message, another pop must take that message instead.
  if (yields) polls.wake(selection.topic, selection.group)
  if (consumer === undefined || !mayWait || deadlineMs <= clock.monotonicMs()) return complete(deps, pop, 'empty')
  const poll = {
    deadlineMs,
    topics: [yields ? CONSUMER_EVENT : EXTRA_POP_EVENT],
    group: consumer.key,
    // Try again soon, because the consumers to which this pop yields may reach their limits or disconnect.
    retryAtMs: yields ? clock.monotonicMs() + NEXT_POP_MS : undefined,
    resume(mayWaitAgain: boolean): void {
      if (context.session.closed) return
      const resumed = rejoined(pop)
      if (yields || mayWaitAgain) attempt(deps, resumed, mayWaitAgain, 0)
      else complete(deps, resumed, 'empty')
    },
  }
  if (!hold(deps, poll, context, request.filter)) return complete(deps, pop, 'tooManyWaiters')
  consumer.isDeferred ||= yields || consumer.isOverThreshold(clock.monotonicMs(), true)
  pop.waiting.end(0, 0)
}

/**
 * Limits the pop so that other waiting consumers get a share. An unordered pop takes a share of the messages. An
 * ordered pop takes a share of the queues, because it blocks every queue that it reads.
 */
function shared(deps: PopHandlersDeps, { selection, waiting }: PendingPop, maxCount: number): Selection {
  const { pops } = deps
  const competitors = waiting.competitors()
  if (competitors === 0) return maxCount === selection.maxCount ? selection : { ...selection, maxCount }
  if (!selection.ordered) return { ...selection, maxCount: waiting.shareOf(pops.unread(selection), maxCount) }
  return { ...selection, maxQueues: Math.max(1, Math.ceil(pops.unblockedQueues(selection) / (competitors + 1))) }
}

function deliver(deps: PopHandlersDeps, pop: PendingPop, result: Popped): void {
  const { pops, prefetch } = deps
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
  if (remaining > 0 || pops.hasPriorities(topic)) wakeNext(deps, pop)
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

function parkOrComplete(deps: PopHandlersDeps, pop: PendingPop, mayWait: boolean, hasMore: boolean): void {
  const { deliveryThrottle, clock } = deps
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
        resume: (mayWaitAgain) => (pop.context.session.closed ? leave(deps, pop) : attempt(deps, pop, mayWaitAgain, 0)),
      },
      pop.context,
      pop.request.filter,
    )
  if (!isParked) complete(deps, pop, shouldWait ? 'tooManyWaiters' : 'empty')
}

function complete(
  deps: PopHandlersDeps,
  { waiting, done }: PendingPop,
  outcome: 'tooManyWaiters' | 'empty',
  neededBytes?: number,
): void {
  waiting.end(0, 0)
  deps.stats.getMissed()
  deps.polls.missed()
  done(undefined, { outcome, popTimeMs: deps.clock.nowMs(), queues: [], slices: [], remaining: 0, neededBytes })
}

export function reject({ waiting, done }: PendingPop, error: unknown): void {
  waiting.end(0, 0)
  fail(done, error)
}

const isExtra = ({ request, consumer }: PendingPop): boolean =>
  consumer !== undefined && EXTRA_POP_QUEUE_IDS.includes(request.queueId)
